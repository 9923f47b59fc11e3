"""Send requests from inside a lab container, because Docker Desktop gives the host no route to the lab."""

import inspect
import itertools
import json
import subprocess
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import IO, cast

from e2e.lab import http_client
from e2e.lab.http_client import Endpoint, HttpResponse

_STARTUP_S = 60.0


class RequestRelay:
    """Sends HTTP requests from a helper process inside a lab container.

    *python* is the command that starts Python there, to run http_client.py. Thread-safe.
    """

    def __init__(self, python: Sequence[str]) -> None:
        self._process = subprocess.Popen(
            [*python, "-c", inspect.getsource(http_client)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
            start_new_session=True,  # restoring the lab after Ctrl-C needs the relay
        )
        self._stdin = cast("IO[str]", self._process.stdin)
        self._numbers = itertools.count()
        self._responses: dict[int, HttpResponse] = {}
        self._changed = threading.Condition()
        self._diagnostics = ""
        self.has_exited = False
        threading.Thread(target=self._read, daemon=True).start()

    def send(
        self, endpoint: Endpoint, method: str, path: str, body: str = "", timeout_s: float = 5.0
    ) -> HttpResponse:
        """Send one request from inside the lab container, on a new connection.

        If the relay process itself fails, the response has status 0, and its `error` gives the reason.
        """
        with self._changed:
            number = next(self._numbers)
            with suppress(OSError, ValueError):  # the reader reports the exit
                self._stdin.write(
                    json.dumps([number, asdict(endpoint), method, path, body, timeout_s]) + "\n"
                )
                self._stdin.flush()
            self._changed.wait_for(
                lambda: number in self._responses or self.has_exited, timeout_s + _STARTUP_S
            )
            why = " ".join(self._diagnostics.split()) or "no response"
            return self._responses.pop(number, HttpResponse(0, error=f"the relay into the lab failed: {why}"))

    def _read(self) -> None:
        with cast("IO[str]", self._process.stdout) as output:
            for line in output:
                with self._changed:
                    try:
                        number, fields = json.loads(line)
                        self._responses[number] = HttpResponse(
                            **fields | {"body": bytes.fromhex(fields["body"])}
                        )
                    except ValueError, TypeError:
                        self._diagnostics = (self._diagnostics + line)[-300:]
                    self._changed.notify_all()
        with self._changed:
            self.has_exited = True
            self._changed.notify_all()

    def close(self) -> None:
        with suppress(OSError):
            self._stdin.close()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(10)
        self._process.kill()
        self._process.wait()
