"""Call the engine through python-on-whales, with the deadline and the Ctrl-C that the library lacks.

The library is slow to import, so only `Engine.call` imports this module. Of a returned object, read only `id`
or `name`: any other attribute would run `inspect` outside the guard.
"""

import atexit
import os
import secrets
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress

import psutil
from python_on_whales import DockerClient, DockerException

from forge import ctrl_c
from forge.host.command import CommandOutput
from forge.spec.images import DEFAULT_PLATFORM_VARIABLE
from forge.threads import in_background

_MARK = "FORGE_ENGINE_CALL"
"""The variable by which the processes of one call are found, because the library hides them."""
_running: set[str] = set()

os.environ.pop("PYTHON_ON_WHALES_DEBUG", None)  # it would print the environment, secrets included


def guarded[T](
    client: Sequence[str], call: Callable[[DockerClient], T], timeout_s: float
) -> T | CommandOutput:
    """Return the call's result, or the output of its command if that has failed. Raises TimeoutError."""
    mark = f"{os.getpid()}-{secrets.token_hex(8)}"
    docker = DockerClient(
        client_call=["/usr/bin/env", "-u", DEFAULT_PLATFORM_VARIABLE, f"{_MARK}={mark}", *client]
    )
    _running.add(mark)
    future: Future[T] = in_background(lambda: call(docker))
    try:
        with ctrl_c.calling(lambda: _signal(mark, psutil.Process.terminate)):
            return future.result(timeout_s)
    except DockerException as error:
        return CommandOutput(error.return_code, error.stdout or "", error.stderr or "")
    except UnicodeDecodeError as error:  # the library decodes a failure's stderr strictly
        return CommandOutput(1, "", error.object.decode(errors="replace"))
    finally:
        if not future.done():
            _signal(mark, psutil.Process.kill)
        _running.discard(mark)


def _signal(mark: str, send: Callable[[psutil.Process], None]) -> None:
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            if process.environ().get(_MARK) == mark:
                send(process)


@atexit.register
def _kill_abandoned() -> None:
    for mark in _running.copy():
        _signal(mark, psutil.Process.kill)
