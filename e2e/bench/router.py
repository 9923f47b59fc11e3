"""Run the user's own router (`--router`) on this machine, to compare with the grid and HAProxy."""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import IO

from e2e.lab.grid_lab import LabUnavailable
from e2e.lab.http_client import Endpoint, HttpConnection

_HOST = "127.0.0.1"


class BadCommand(Exception):
    """The `--router` command is not usable, for the reason in the message."""


def parse(command: str) -> tuple[str, ...]:
    """Split a `--router` command as a shell would, and check its program and placeholders.

    Raises BadCommand.
    """
    try:
        words = tuple(shlex.split(command))
    except ValueError as error:
        raise BadCommand(str(error)) from None
    if "{urls}" not in words or "{port}" not in command:
        raise BadCommand("it needs {port} where the router listens, and the word {urls} for its servers")
    if shutil.which(words[0]) is None:
        raise BadCommand(f"{words[0]} is not a program on PATH")
    return words


@dataclass(frozen=True, slots=True)
class Router:
    """The process of the user's own router (`--router`), which serves *model* on *port*."""

    process: subprocess.Popen[bytes]
    log: IO[bytes]
    port: int
    model: str

    @property
    def url(self) -> str:
        return f"http://{_HOST}:{self.port}"

    def is_ready(self) -> bool:
        """Return whether the router answers a one-token request. Raises LabUnavailable if it has exited.

        An open port is not enough, because routers listen before they know their servers.
        """
        if self.process.poll() is not None:
            self.log.seek(0)
            output = self.log.read()[-500:].decode(errors="replace")
            raise LabUnavailable(f"--router exited with {self.process.returncode}: {output}")
        body = {"model": self.model, "messages": [{"role": "user", "content": "ready"}], "max_tokens": 1}
        endpoint = Endpoint(_HOST, self.port, _HOST, None)
        with closing(HttpConnection(endpoint, 5.0)) as connection:
            headers = {"Content-Type": "application/json"}
            response = connection.send("POST", "/v1/chat/completions", json.dumps(body).encode(), headers)
        return response.status == 200

    def kill(self) -> None:
        """Kill the router's whole process group, since the command may be a script with children."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


@contextmanager
def running(words: Sequence[str], model: str, addresses: Sequence[str]) -> Iterator[Router]:
    """Run the user's `--router` command for the servers at *addresses*, each HOST:PORT; kill it on exit."""
    with socket.create_server((_HOST, 0)) as first, socket.create_server((_HOST, 0)) as second:
        port = first.getsockname()[1]
        spare_port = second.getsockname()[1]
    argv: list[str] = []
    for word in words:
        if word == "{urls}":
            argv += [f"http://{address}" for address in addresses]
        else:
            argv.append(word.replace("{port}", str(port)).replace("{spare_port}", str(spare_port)))
    with tempfile.TemporaryFile() as log:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        router = Router(process, log, port, model)
        try:
            yield router
        finally:
            router.kill()
            process.wait()
