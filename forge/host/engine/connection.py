"""Call Docker or Podman with timeouts, and with retries across engine restarts.

`calls.py` and `socket_calls.py` carry out the frequent calls of `client.py`. Other simple ones go through
python-on-whales. Those with input, or with options that it lacks, use `run`, and those that stream (logs,
exec, build, pull, save) are run by forge.host.command.
"""

import atexit
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import cached_property, partial
from typing import IO, TYPE_CHECKING, Literal

from forge.errors import ForgeError, OperationFailed, ToolMissing
from forge.host import command
from forge.host.command import CommandOutput
from forge.host.engine import errors, silence
from forge.host.engine.calls import Calls, ClientCalls, checked, failure_of
from forge.host.engine.errors import EngineError
from forge.plan.interfaces.progress import Cancel
from forge.spec.images import DEFAULT_PLATFORM_VARIABLE
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from python_on_whales import DockerClient

_RESTART_S = 10.0
"""Seconds for which a command is retried when an engine that has responded before is unreachable.

A restart of the engine takes a few seconds.
"""

_POLL_S = 0.2
TIMEOUT_S = 120.0
_PING_S = 10.0
_INTERRUPTED = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)
_running_clients: set[subprocess.Popen[bytes]] = set()


class Connection:
    """The connection to a Docker or Podman engine. Thread-safe.

    Args:
        socket: A unix socket path that overrides DOCKER_HOST.
    """

    def __init__(self, runtime: str = "docker", socket: str | None = None) -> None:
        self.is_podman = runtime == "podman"
        self.runtime: Literal["docker", "podman"] = "podman" if self.is_podman else "docker"
        self._host = f"unix://{socket}" if socket else None
        self._context = ""
        self._has_responded = False

    @cached_property
    def _calls(self) -> Calls:
        """The transport of the frequent calls: Docker's socket if this user may, or else the command."""
        path = self.endpoint.removeprefix("unix://")
        if not self.is_podman and self.endpoint.startswith("unix://") and os.access(path, os.W_OK):
            with IMPORT_LOCK:
                from forge.host.engine.socket_calls import SocketCalls

            return SocketCalls(path)
        return ClientCalls(self._run_client, self.exec)

    @cached_property
    def _client(self) -> tuple[str, ...]:
        """The engine's command with its address. Raises ToolMissing FG0309 if it is not installed."""
        program = shutil.which(self.runtime)
        if program is None:
            raise ToolMissing(
                "FG0309",
                f"the {self.runtime} command is missing",
                why=f"there is no {self.runtime} on PATH",
                hint="install it, or choose another --runtime",
                changed=False,
            )
        return (program, "--host", self._host) if self._host else (program,)

    @cached_property
    def endpoint(self) -> str:
        """The container engine's address, such as `unix:///var/run/docker.sock`.

        For Podman without CONTAINER_HOST, it is the text "podman's default connection". If the address
        comes from Docker's current context, later commands name that context, so that `docker context use`
        cannot send them to another engine than the socket calls.
        """
        if self.is_podman:
            return os.environ.get("CONTAINER_HOST") or "podman's default connection"
        if address := self._host or os.environ.get("DOCKER_HOST"):
            return address if "://" in address else f"tcp://{address}"
        template = "{{.Endpoints.docker.Host}}\n{{.Name}}"
        try:
            output = self._run_once(("context", "inspect", f"--format={template}"), _PING_S)
        except subprocess.TimeoutExpired:
            output = CommandOutput(None, "", f"no response within {_PING_S:g} s")
        if output.code != 0:
            raise errors.unreachable(
                self.runtime, "the current docker context", EngineError(output.err).reason
            )
        address, _, self._context = output.out.partition("\n")
        return address

    def argv(self, *args: str) -> list[str]:
        context = ("--context", self._context) if self._context else ()
        return [*self._client, *context, *args]

    def environ(self) -> dict[str, str]:
        """Return the variables that another program, such as kind, needs in order to use this engine.

        That is DOCKER_HOST for an explicit socket, or DOCKER_CONTEXT if a context chose the engine.
        """
        if self._context:
            return {"DOCKER_CONTEXT": self._context}
        return {"DOCKER_HOST": self._host} if self._host else {}

    def client_environ(self) -> dict[str, str]:
        """Return the environment for the docker or podman command: Forge's, without DOCKER_DEFAULT_PLATFORM.

        The plan sets the platform of each of the lab's images. KIND nodes and Forge's helper containers need
        the engine's native platform.
        """
        return {name: value for name, value in os.environ.items() if name != DEFAULT_PLATFORM_VARIABLE}

    def own_builder(self) -> dict[str, str]:
        """Return the variable that selects this engine's own builder, which is named after its context.

        Another builder keeps its result in a cache, and the engine would go on with an older image.
        """
        if self.is_podman or not self.endpoint:  # reading the endpoint also finds the context
            return {}
        return {"BUILDX_BUILDER": self._context or "default"}

    def run(
        self,
        *args: str,
        stdin: bytes = b"",
        env: Mapping[str, str | None] | None = None,
        timeout_s: float = TIMEOUT_S,
        skip_missing: bool = False,
    ) -> str:
        """Run a docker or podman subcommand, and return its stdout.

        While the engine restarts, the command is retried. With *skip_missing*, a failure that only reports
        missing objects counts as a success. Raises EngineError, ToolMissing FG0301 or OperationFailed FG0302.
        """

        def run_once() -> str:
            return checked(self._run_client(args, timeout_s, stdin, env), skip_missing=skip_missing)

        return self._outlasting_restart(run_once, timeout_s)

    def call[T](self, call: Callable[[DockerClient], T], timeout_s: float = TIMEOUT_S) -> T:
        """Make a call of python-on-whales, with the retries and errors of `run`. `down` must not use it."""
        return self._outlasting_restart(partial(self._call_library, call, timeout_s), timeout_s)

    def ask[T](self, what: str, call: Callable[[DockerClient], T]) -> T:
        """Make a call of python-on-whales that is safe to repeat, with the retries and errors of `query`."""
        return self._ask(what, partial(self._call_library, call))

    def _call_library[T](self, call: Callable[[DockerClient], T], timeout_s: float) -> T:
        with IMPORT_LOCK:
            from forge.host.engine.library_calls import guarded

        result = guarded(self.argv(), call, timeout_s)
        if isinstance(result, CommandOutput):
            self._reject_interrupted(result)
            raise failure_of(result)
        return result

    def _outlasting_restart[T](self, call: Callable[[], T], timeout_s: float) -> T:
        """Make a call, and repeat it while an engine that has responded before is unreachable."""
        self._require_supported_endpoint()
        deadline = time.monotonic() + (_RESTART_S if self._has_responded else 0.0)
        while True:
            try:
                with self._announcing_silence():
                    result = call()
            except TimeoutError, subprocess.TimeoutExpired:
                raise errors.connection_lost(self.endpoint, f"no response within {timeout_s:g} s") from None
            except EngineError as error:
                if not error.unreachable or time.monotonic() >= deadline:
                    raise self.classify(error) from None
                time.sleep(_POLL_S)
            else:
                self._has_responded = True
                return result

    def _announcing_silence(self) -> AbstractContextManager[None]:
        # Once the engine has responded, a long call is its work, which the progress shows.
        return nullcontext() if self._has_responded else silence.announced(self.runtime, self.endpoint)

    def _change(self, call: Callable[[float], None], timeout_s: float = TIMEOUT_S) -> None:
        """Make a call that takes its timeout, with the retries and errors of `run`."""
        self._outlasting_restart(partial(call, timeout_s), timeout_s)

    def _ask[T](self, what: str, call: Callable[[float], T]) -> T:
        """Make a call that is safe to repeat, and that takes its timeout.

        It is retried once if the connection drops or the call times out. Only Forge errors are raised, and
        *what* completes "cannot ..." in their message.
        """
        timeout_s = TIMEOUT_S / 2
        try:
            with suppress(OperationFailed):
                return self._outlasting_restart(partial(call, timeout_s), timeout_s)
            return self._outlasting_restart(partial(call, timeout_s), timeout_s)
        except EngineError as error:
            raise errors.operation_failed(f"cannot {what}", error) from None

    def _run_client(
        self,
        args: Sequence[str],
        timeout_s: float,
        stdin: bytes = b"",
        env: Mapping[str, str | None] | None = None,
    ) -> CommandOutput:
        output = self._run_once(args, timeout_s, stdin, env)
        self._reject_interrupted(output)
        return output

    def _reject_interrupted(self, output: CommandOutput) -> None:
        # Ctrl-C reaches the whole foreground process group, the client included.
        is_cancelled = output.code != 0 and EngineError(output.err).message.endswith("context canceled")
        if output.code in _INTERRUPTED or is_cancelled:
            raise errors.interrupted(self.runtime)

    def _run_once(
        self,
        args: Sequence[str],
        timeout_s: float,
        stdin: bytes = b"",
        env: Mapping[str, str | None] | None = None,
    ) -> CommandOutput:
        """Run the engine's client once, without retries, and return its output.

        On timeout, it kills the client and any plugin that it started, and raises TimeoutExpired.
        """
        pipe = subprocess.PIPE
        merged = {**self.client_environ(), **(env or {})}
        environ = {name: value for name, value in merged.items() if value is not None}  # None removes one
        with subprocess.Popen(self.argv(*args), stdin=pipe, stdout=pipe, stderr=pipe, env=environ) as client:
            _running_clients.add(client)
            try:
                out, err = client.communicate(stdin, timeout_s)
            except BaseException:
                _kill_with_children(client.pid)
                raise
            finally:
                _running_clients.discard(client)
        text = out.decode(errors="replace").removesuffix("\n")
        return CommandOutput(client.returncode, text, err.decode(errors="replace"))

    def classify(self, error: EngineError) -> Exception:
        """Return a Forge error if *error* means that the engine is unreachable or dropped the connection.

        Any other error is returned unchanged.
        """
        if error.unreachable or (error.connection_lost and not self._has_responded):
            return errors.unreachable(self.runtime, self.endpoint, error.reason)
        return errors.connection_lost(self.endpoint, error.reason) if error.connection_lost else error

    def _require_supported_endpoint(self) -> None:
        if self.endpoint.startswith("ssh://") and not self.is_podman:
            why = "Forge supports unix:// and tcp:// endpoints, not ssh://"
            hint = "unset DOCKER_HOST, choose another docker context, or run Forge on that machine"
            raise errors.needs_local_engine("Forge", self.endpoint, why, hint)

    def query(self, what: str, *args: str, skip_missing: bool = False) -> str:
        """Run a docker or podman subcommand that is safe to repeat, as `_ask` does, and return its stdout."""
        return self._ask(
            what, lambda limit_s: checked(self._run_client(args, limit_s), skip_missing=skip_missing)
        )

    def describe(self) -> str:
        """Return the engine's name, version and endpoint as one line.

        Raises ToolMissing if it is unreachable.
        """
        self._require_supported_endpoint()
        if self.is_podman:
            argv = self.argv("info", "--format=Podman {{.Version.Version}}")
        else:
            name = '{{or .Server.Platform.Name "Docker Engine"}}'
            argv = self.argv(
                "version", "--format", name + " {{.Server.Version}} (API {{.Server.APIVersion}})"
            )
        with command.start(argv) as running, self._announcing_silence():
            output = running.output(timeout_s=_PING_S)
        if output.code != 0:
            why = EngineError(output.err).reason or f"no response within {_PING_S:g} s"
            raise errors.unreachable(self.runtime, self.endpoint, why)
        return f"{output.out.strip()} at {self.endpoint}"

    def is_reachable(self) -> bool:
        try:
            self.describe()
        except ForgeError:
            return False
        return True

    def exec(
        self,
        container: str,
        argv: Sequence[str],
        timeout_s: float = 60.0,
        *,
        stdin: IO[bytes] | None = None,
        cancel: Cancel | None = None,
    ) -> CommandOutput:
        """Run a command in a container with `docker exec`, and return its exit code and output.

        After a timeout the command may keep running, because engines cannot stop it.

        Args:
            stdin: A file whose whole content is the command's input. Several calls may share it.
        """
        flags = () if stdin is None else ("--interactive",)
        full_argv = self.argv("exec", *flags, container, *argv)
        with _pipe_from(stdin) as pipe, command.start(full_argv, stdin=pipe) as running:
            output = running.output(cancel, timeout_s)
        if output.code and isinstance(error := self.classify(EngineError(output.err)), ForgeError):
            raise error
        return output


@atexit.register
def _kill_abandoned_clients() -> None:
    """Kill the engine clients that background threads are still running when Forge exits.

    With a hung engine, they would otherwise run for ever.
    """
    for client in _running_clients.copy():
        client.kill()


def _kill_with_children(pid: int) -> None:
    import psutil

    with suppress(psutil.NoSuchProcess):
        parent = psutil.Process(pid)
        for process in (*parent.children(recursive=True), parent):
            with suppress(psutil.Error):
                process.kill()


@contextmanager
def _pipe_from(file: IO[bytes] | None) -> Iterator[int]:
    """Yield the reading end of a pipe that delivers all of *file*, or DEVNULL if *file* is None.

    The file's position is not moved, so several commands can read it at the same time.
    """
    if file is None:
        yield subprocess.DEVNULL
        return
    reader, writer = os.pipe()

    def copy() -> None:
        offset = 0
        with suppress(BrokenPipeError), os.fdopen(writer, "wb") as pipe:
            while chunk := os.pread(file.fileno(), 1024 * 1024, offset):
                offset += pipe.write(chunk)

    thread = threading.Thread(target=copy, daemon=True)
    thread.start()
    try:
        yield reader
    finally:
        os.close(reader)
        thread.join()
