"""Call Docker or Podman with timeouts, retries across engine restarts, and batched inspection.

The frequent calls have methods here, which `calls.py` and `socket_calls.py` carry out. Simple ones go through
python-on-whales. Those with input, or with options that it lacks, use `run`, and those that stream (logs,
exec, build, pull, save) are run by forge.host.command.
"""

import atexit
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import cached_property, partial
from ipaddress import ip_address
from itertools import chain
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Literal
from urllib.parse import urlsplit

from forge.errors import ForgeError, OperationFailed, ToolMissing
from forge.host import command
from forge.host.command import CommandOutput
from forge.host.engine import clock, errors, silence
from forge.host.engine.calls import Calls, ClientCalls, Filters, ObjectKind, checked, failure_of
from forge.host.engine.errors import EngineError
from forge.host.engine.models import ContainerExit, ContainerInfo, NetworkInfo, normalize_image_id
from forge.plan.interfaces.progress import Cancel
from forge.spec.images import DEFAULT_PLATFORM_VARIABLE
from forge.threads import IMPORT_LOCK, BatchedCalls, in_background

if TYPE_CHECKING:
    from python_on_whales import DockerClient

_RESTART_S = 10.0
"""Seconds for which a command is retried when an engine that has responded before is unreachable.

A restart of the engine takes a few seconds.
"""

_POLL_S = 0.2
_TIMEOUT_S = 120.0
_PING_S = 10.0
_OWN_ID = re.compile(r"containers/([0-9a-f]{64})/(?:userdata/)?hostname /etc/hostname ")
_INTERRUPTED = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)
_running_clients: set[subprocess.Popen[bytes]] = set()


class Engine:
    """A Docker or Podman engine. Thread-safe. socket: a unix socket path that overrides DOCKER_HOST."""

    def __init__(self, runtime: str = "docker", socket: str | None = None) -> None:
        self.is_podman = runtime == "podman"
        self.runtime: Literal["docker", "podman"] = "podman" if self.is_podman else "docker"
        self._host = f"unix://{socket}" if socket else None
        self._context = ""
        self._has_responded = False
        self._clock_lead_s = 0.0
        self._inspect_together = BatchedCalls(self.inspect_containers)
        self._exit_events_together = BatchedCalls(self._exit_events)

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

    @cached_property
    def is_rootless(self) -> bool:
        if self.is_podman:
            return self.info("{{.Host.Security.Rootless}}") == "true"
        return "name=rootless" in self.info("{{.SecurityOptions}}")

    @cached_property
    def own_container(self) -> ContainerInfo | None:
        """The container of this engine in which Forge itself runs, or None.

        An example is a devcontainer with the host's socket.
        """
        with suppress(OSError, ToolMissing):
            if found := _OWN_ID.search(Path("/proc/self/mountinfo").read_text(errors="replace")):
                return self.container(found[1])
        return None

    @cached_property
    def remote_host(self) -> str | None:
        """The host on which the engine publishes ports, or None if that is this machine's loopback.

        It is the host name of a remote engine, or the network's gateway if Forge itself runs in a container.
        """
        try:
            url = urlsplit(self.endpoint)
        except ValueError as error:
            raise errors.unreachable(self.runtime, self.endpoint, str(error)) from None
        own = self.own_container if url.scheme == "unix" else None
        if own is not None and own.network_mode != "host":
            gateways = (network.gateway for network in own.networks.values() if network.gateway)
            return next(gateways, "host.docker.internal")
        if url.scheme not in ("tcp", "ssh") or url.hostname in (None, "localhost"):
            return None
        with suppress(ValueError):
            if ip_address(url.hostname or "").is_loopback:
                return None
        return url.hostname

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
        timeout_s: float = _TIMEOUT_S,
        skip_missing: bool = False,
    ) -> str:
        """Run a docker or podman subcommand, and return its stdout.

        While the engine restarts, the command is retried. With *skip_missing*, a failure that only reports
        missing objects counts as a success. Raises EngineError, ToolMissing FG0301 or OperationFailed FG0302.
        """

        def run_once() -> str:
            return checked(self._run_client(args, timeout_s, stdin, env), skip_missing=skip_missing)

        return self._outlasting_restart(run_once, timeout_s)

    def call[T](self, call: Callable[[DockerClient], T], timeout_s: float = _TIMEOUT_S) -> T:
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

    def _change(self, call: Callable[[float], None], timeout_s: float = _TIMEOUT_S) -> None:
        """Make a call that takes its timeout, with the retries and errors of `run`."""
        self._outlasting_restart(partial(call, timeout_s), timeout_s)

    def _ask[T](self, what: str, call: Callable[[float], T]) -> T:
        """Make a call that is safe to repeat, and that takes its timeout.

        It is retried once if the connection drops or the call times out. Only Forge errors are raised, and
        *what* completes "cannot ..." in their message.
        """
        timeout_s = _TIMEOUT_S / 2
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

    def start_container(self, container: str) -> None:
        self._change(partial(self._calls.start, container))

    def stop_container(self, container: str, grace_s: int) -> None:
        self._change(partial(self._calls.stop, container, grace_s), grace_s + 60.0)

    def set_restart_policy(self, container: str, policy: str) -> None:
        self._change(partial(self._calls.set_restart_policy, container, policy))

    def remove_container(self, container: str, *, with_volumes: bool) -> None:
        self._change(partial(self._calls.remove_container, container, with_volumes=with_volumes))

    def remove_network(self, network: str) -> None:
        self._change(partial(self._calls.remove_network, network))

    def changed_paths(self, container: str) -> list[str]:
        """List the paths that a container has added or changed in its own layer. Raises EngineError."""
        return self._outlasting_restart(partial(self._calls.changed_paths, container, _TIMEOUT_S), _TIMEOUT_S)

    def exit_code_of(self, container: str, argv: Sequence[str], timeout_s: float) -> int | None:
        """Run a health check's command in a container, and return its exit code, or None after a timeout."""
        try:
            return self._calls.exit_code_of(container, argv, timeout_s)
        except EngineError as error:
            raise self.classify(error) from None

    def _names(self, kind: ObjectKind, filters: Filters = ()) -> list[str]:
        return self._ask(f"list {kind}s", partial(self._calls.names, kind, filters))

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

    def info(self, template: str) -> str:
        """Return the output of `docker info --format` for a Go *template* such as `{{.SystemTime}}`."""
        return self.query("read the engine's settings", "info", "--format", template)

    def measure_clock(self) -> float:
        """Return how many seconds the engine's clock is ahead of this machine's. Always 0 for Podman."""
        if not self.is_podman:
            self._clock_lead_s = clock.lead_s(self.endpoint, partial(self.info, "{{.SystemTime}}"))
        return self._clock_lead_s

    def containers(self, *filters: tuple[str, str], names: Collection[str] = ()) -> list[ContainerInfo]:
        """Inspect the containers that match all (key, value) *filters*, plus those called *names*."""
        listed = self.inspect_containers(self._names("container", filters))
        found = {one.id: one for one in listed}
        known = {one.name for one in listed}
        found |= {one.id: one for one in self.inspect_containers([one for one in names if one not in known])}
        return list(found.values())

    def inspect_containers(self, references: Sequence[str]) -> list[ContainerInfo]:
        unique = {raw["Id"]: raw for raw in self.inspect("container", references)}
        return [ContainerInfo.parse(raw) for raw in unique.values()]

    def container(self, reference: str) -> ContainerInfo | None:
        """Inspect a container by its full id or exact name, and return None if there is none.

        A match by id prefix, which the engines also accept, is ignored.
        """
        return next((c for c in self._inspect_together(reference) if reference in (c.id, c.name)), None)

    def networks(self) -> list[NetworkInfo]:
        return [NetworkInfo.parse(raw) for raw in self.inspect("network", self._names("network"))]

    def volumes(self, label: str, names: Collection[str] = ()) -> dict[str, Mapping[str, str]]:
        """Return the labels of the volumes that have *label* or one of the *names*, by name."""
        listed = self._names("volume", [("label", label)])
        wanted = sorted({*listed, *names})
        # Podman prints nothing if any of several is missing.
        batches = [[name] for name in wanted] if self.is_podman else [wanted]
        inspections = [in_background(partial(self.inspect, "volume", batch)) for batch in batches]
        found = chain.from_iterable(inspection.result() for inspection in inspections)
        return {raw["Name"]: raw.get("Labels") or {} for raw in found if raw["Name"] in wanted}

    def volume(self, name: str) -> Mapping[str, str] | None:
        """Return the labels of the volume with exactly this name, or None if it is missing.

        A match by name prefix, which Podman also accepts, is ignored.
        """
        found = self.inspect("volume", [name])
        return next((raw.get("Labels") or {} for raw in found if raw["Name"] == name), None)

    def image_volumes(self, reference: str) -> list[str]:
        """List the paths of an image's VOLUME instructions."""
        found = self.inspect("image", [reference])
        return [path for raw in found for path in (raw.get("Config") or {}).get("Volumes") or ()]

    def image(self, reference: str) -> Mapping[str, Any] | None:
        """Return an image as `inspect` prints it, or None if it is missing."""
        return next(iter(self.inspect("image", [reference])), None)

    def image_id(self, reference: str) -> str | None:
        return next((normalize_image_id(raw["Id"]) for raw in self.inspect("image", [reference])), None)

    def image_ids(self, references: Sequence[str]) -> dict[str, str]:
        """Return the id of each of these images that exists, by reference."""
        found = self.inspect("image", references)
        if len(found) == len(references):
            return {name: normalize_image_id(raw["Id"]) for name, raw in zip(references, found, strict=True)}
        ids = {}
        for reference in (
            references if len(references) > 1 else ()
        ):  # the output does not say which is missing
            if image_id := self.image_id(reference):
                ids[reference] = image_id
        return ids

    def has_platform(self, reference: str, platform: str) -> bool:
        """Whether the engine can run an image on *platform* without a pull."""
        image = self.image(reference)
        if image is None:
            return False
        if platform == f"{image.get('Os')}/{image.get('Architecture')}":
            return True
        # A store may hold several platforms, and each has many spellings, so the engine is asked.
        flags = (f"--platform={platform}", "--pull=never", "--network=none", "--entrypoint=none")
        try:
            container = self.run("container", "create", *flags, "--", reference)
        except EngineError:
            return False
        self.query("remove a container", "container", "rm", "--volumes", container, skip_missing=True)
        return True

    def manifest_digest(self, reference: str, platform: str) -> str | None:
        """Return the digest of an image's manifest for a platform; None if unknown, as before Docker 28.1."""
        with suppress(EngineError):
            return self.run("image", "inspect", f"--platform={platform}", "--format={{.Id}}", "--", reference)
        return None

    def inspect(self, kind: ObjectKind, references: Sequence[str]) -> list[dict[str, Any]]:
        """Return the parsed `inspect` output for containers, images, networks or volumes, in one call.

        Missing objects are skipped.
        """
        if not references:
            return []
        return self._ask(f"inspect {kind}s", partial(self._calls.inspect, kind, references))

    def exits(self, container_id: str) -> list[ContainerExit]:
        """Return a container's past exits with their times and exit codes, oldest first.

        They are read from the engine's event log, because `inspect` forgets an exit once the container
        restarts. Docker keeps only its last 256 events, so older exits may be missing.
        """
        exits = []
        started_ns = 0
        events = self._exit_events_together(container_id)
        for event in sorted(events, key=lambda one: one.get("timeNano", 0)):
            if (event if self.is_podman else event["Actor"])["ID"] != container_id:
                continue
            at_ns = event.get("timeNano", 0)
            if event.get("Status" if self.is_podman else "Action") == "start":
                started_ns = at_ns
                continue
            if self.is_podman:
                code = event.get("ContainerExitCode", 0)
            else:
                code = int(event["Actor"]["Attributes"]["exitCode"])
            exits.append(ContainerExit(at_ns, code, started_ns))
            started_ns = 0
        return exits

    def _exit_events(self, container_ids: Sequence[str]) -> list[dict[str, Any]]:
        # `docker events --until` blocks until that time has come, so the time must be on the engine's clock.
        now = time.time() + self._clock_lead_s
        bounds = ["--stream=false"] if self.is_podman else ["--since=0", f"--until={now:.6f}"]
        filters = [
            "--filter=event=die",
            "--filter=event=start",
            *(f"--filter=container={one}" for one in container_ids),
        ]
        listed = self.query("read events", "events", "--format={{json .}}", *bounds, *filters)
        return [json.loads(line) for line in listed.splitlines()]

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
