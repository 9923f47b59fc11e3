"""Keep a shell open in a container, and run one script after another in it.

Starting a container or a `docker exec` takes far longer than a short script does. The shell ends when its
input closes, so it does not outlive Forge, even if Forge is killed.
"""

import os
import secrets
import selectors
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Self

from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError

_TIMEOUT_S: Final = 120.0
_EXIT_S: Final = 30.0


class Shell:
    """A running `sh` in a container. Not thread-safe.

    Args:
        arguments: The engine's subcommand that starts the shell with its input attached.
        at_exit: A script that the shell runs when it ends.
    """

    def __init__(self, engine: Engine, arguments: Sequence[str], at_exit: str = "") -> None:
        self._end_mark = secrets.token_hex(8).encode()
        self._unsent = f"at_exit() {{ {at_exit or ':'}\n}}; trap at_exit EXIT; trap exit TERM PIPE\n"
        # In a session of its own, the client survives Ctrl-C, and lets the shell clean up.
        self._client = subprocess.Popen(
            engine.argv(*arguments),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=engine.client_environ(),
            start_new_session=True,
        )

    def run(self, script: str) -> str:
        """Run a script up to its first failing command, and return its output. Raises EngineError."""
        assert self._client.stdin is not None  # noqa: S101 - it is a pipe
        text = f'{self._unsent}(set -e\n{script}\n) </dev/null 2>&1; echo " $? {self._end_mark.decode()}"\n'
        self._unsent = ""
        with suppress(BrokenPipeError):  # the client's output says why it has ended
            self._client.stdin.write(text.encode())
            self._client.stdin.flush()
        output, _, code = self._read_answer().rpartition(" ")
        if code != "0":
            raise EngineError(output.strip() or f"a script exited with {code}")
        return output

    def _read_answer(self) -> str:
        assert self._client.stdout is not None  # noqa: S101 - it is a pipe
        ending = b" " + self._end_mark + b"\n"
        answer = bytearray()
        deadline = time.monotonic() + _TIMEOUT_S
        with selectors.DefaultSelector() as selector:
            selector.register(self._client.stdout, selectors.EVENT_READ)
            while not answer.endswith(ending):
                if not selector.select(deadline - time.monotonic()):
                    self._client.kill()
                    raise EngineError(f"a helper container did not answer within {_TIMEOUT_S:g} s")
                chunk = os.read(self._client.stdout.fileno(), 1 << 20)
                if not chunk:
                    raise EngineError(
                        answer.decode(errors="replace").strip() or "a helper container has ended"
                    )
                answer += chunk
        return answer.removesuffix(ending).decode(errors="replace")

    def close(self) -> None:
        """End the shell, and wait until it has cleaned up."""
        try:
            self._client.communicate(timeout=_EXIT_S)
        except subprocess.TimeoutExpired:
            self._client.kill()
            self._client.communicate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
