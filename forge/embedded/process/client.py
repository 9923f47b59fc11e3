"""A blocking client for the supervisor daemon, using one connection per call.

Calls that create, start, stop or remove a process or reserve a subnet start the daemon if needed; others
never do. Operations are idempotent, so a call is retried on a new daemon if the old one dies.
"""

import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import forge
from forge.embedded.process import wire
from forge.embedded.process.kernel import linux
from forge.embedded.process.kernel.procfs import MARKER
from forge.embedded.process.lifecycle import record
from forge.embedded.process.spec import ProcessSpec, ProcessStatus, to_json
from forge.errors import OperationFailed

_ATTEMPTS = 3
_RESPONSE_S = 30.0
"""Seconds to wait for the supervisor's response, in addition to any grace period in the request."""

_START_S = 60.0


class SupervisorClient:
    """A client for the supervisor daemon that runs a lab's services and keeps its state in *folder*.

    Methods that may have to start the daemon take a *scope*: the id with which the daemon labels its
    processes.
    """

    def __init__(self, folder: Path) -> None:
        self._files = wire.SupervisorPaths(folder)

    def statuses(self) -> list[ProcessStatus]:
        """List all processes, reading the on-disk records if no daemon is running."""
        raw = self._request({"op": "list"})
        if raw is None:
            return self._recorded_statuses()
        return [ProcessStatus.parse(one) for one in raw["ok"]]

    def _recorded_statuses(self) -> list[ProcessStatus]:
        if not self._files.services.is_dir():
            return []
        return [record.orphaned_status(one.status) for one in record.load(self._files.services)]

    def status(self, name: str) -> ProcessStatus | None:
        return next((s for s in self.statuses() if s.name == name), None)

    def log_folder(self, identity: str) -> Path:
        return self._files.services / identity

    def create(self, spec: ProcessSpec, scope: str, grace_s: float) -> ProcessStatus:
        """Create and start a process, replacing any process with the same name and `owner` label.

        *grace_s* is how long the replaced process gets to exit. Raises NotOurs if the name belongs to another
        owner, and OperationFailed for other failures.
        """
        request = {"op": "create", "name": spec.name, "spec": to_json(spec), "grace_s": grace_s}
        return ProcessStatus.parse(self._change(request, scope, grace_s))

    def start(self, spec: ProcessSpec, scope: str) -> ProcessStatus:
        return ProcessStatus.parse(
            self._change({"op": "start", "name": spec.name, "spec": to_json(spec)}, scope)
        )

    def reserve(self, subnet: str, scope: str) -> bool:
        """Reserve an address range for as long as the daemon runs.

        Returns False if another lab's daemon has reserved it.
        """
        return bool(self._change({"op": "reserve", "name": subnet}, scope))

    def expect(
        self, services: Mapping[str, Mapping[str, object]], declared: Sequence[str], scope: str
    ) -> None:
        """Name the services that this command will start, each with the first fields of a `Guarded`."""
        with _unless_unknown():
            self._change({"op": "expect", "name": "*", "services": services, "declared": declared}, scope)

    def abandon(self, names: Sequence[str]) -> None:
        """Say that this command will not start these expected services, unless it has done so already."""
        with _unless_unknown():
            self._request({"op": "abandon", "name": "*", "names": names})

    def start_again(self, name: str, scope: str) -> None:
        """Start a stopped process with the command and environment of its last run.

        Raises OperationFailed if the supervisor has restarted since, because it keeps those only in memory.
        """
        self._change({"op": "start-again", "name": name}, scope)

    def stop(self, name: str, scope: str, grace_s: float) -> None:
        self._change({"op": "stop", "name": name, "grace_s": grace_s}, scope, grace_s)

    def remove(self, name: str, identity: str, scope: str, grace_s: float) -> None:
        """Stop the process *name* and delete its record and logs, if its instance id is *identity*.

        Does nothing if no process has that name. If the process has another id, it keeps running, and only
        leftover files of *identity* are deleted.
        """
        if self.status(name) is not None:
            request = {"op": "remove", "name": name, "id": identity, "grace_s": grace_s}
            self._change(request, scope, grace_s)
            # If the lab's folder has moved, the daemon cannot reach the record under its old path, so the
            # client deletes it.
            if identity:
                shutil.rmtree(self.log_folder(identity), ignore_errors=True)

    def command(self, name: str, argv: list[str]) -> dict[str, Any] | None:
        """Return the argv, env and cwd with which to run *argv* in the environment of process *name*.

        Returns None if no supervisor is running.
        """
        raw = self._request({"op": "command", "name": name, "argv": argv})
        return None if raw is None else dict(raw["ok"])

    def probe(self, name: str, argv: list[str], timeout_s: float) -> tuple[int | None, str]:
        """Run a health check command in a process's environment, and return its exit code and output.

        The code is None on a timeout. Raises OperationFailed if no supervisor is running.
        """
        request = {"op": "probe", "name": name, "argv": argv, "timeout_s": timeout_s, "with_output": True}
        raw = self._request(request, timeout_s)
        if raw is None:
            raise _unreachable("it is not running")
        if not isinstance(raw["ok"], dict):  # an earlier release started the supervisor
            return raw["ok"], ""
        return raw["ok"]["code"], raw["ok"]["output"]

    def links(self, *, reload: bool = False) -> dict[str, Any] | None:
        """Return the daemon's report on the network delays, loss and cuts between services.

        With *reload*, the daemon first rereads the file that lists them. See `Switch.report` for the content.
        Returns None if no daemon is running.
        """
        raw = self._request({"op": "links", "reload": reload})
        return None if raw is None else dict(raw["ok"])

    def host_survey(self, name: str, *, is_cut: bool) -> dict[str, Any] | None:
        """Return the traffic between a service and this machine that a network fault would not affect.

        *is_cut* means a partition, as opposed to a delay or loss. See `Switch.host_survey` for the content.
        Returns None if no daemon is running.
        """
        raw = self._request({"op": "host_survey", "name": name, "is_cut": is_cut})
        return None if raw is None else dict(raw["ok"])

    def calls(self) -> dict[str, Any] | None:
        """Return `Switch.calls`, with the daemon's `pid` and each service's bound `ports` added.

        Returns None if no daemon runs.
        """
        raw = self._request({"op": "calls"})
        return None if raw is None else dict(raw["ok"])

    def export(self, name: str, addresses: Sequence[tuple[str, int]]) -> None:
        """Have the daemon relay this machine's connections to a service's addresses."""
        self._request({"op": "export", "name": name, "addresses": addresses})

    def bindings(self, name: str, *, offers_ports: bool = False) -> dict[str, Any] | None:
        """Return the daemon's data on which TCP ports a service has bound, to tell where it listens.

        See `Network.bindings` for the content. Returns None if no daemon runs, the service is not running,
        or the daemon cannot see all of the service's sockets.

        With *offers_ports*, the daemon first makes the service's ports reachable on the machine's localhost,
        where those port numbers have become free.
        """
        raw = self._request({"op": "bindings", "name": name, "offers_ports": offers_ports})
        return dict(raw["ok"]) if raw and raw["ok"] else None

    def halt(self) -> None:
        """Shut the daemon down with any processes that it still runs, keeping their records and logs."""
        if not self._files.folder.is_dir() or (pid := wire.listener_pid(self._files)) is None:
            return
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
        until = time.monotonic() + _RESPONSE_S
        with self._files.lock.open("rb") as lock:
            while not _try_lock(lock.fileno()):
                if time.monotonic() > until:
                    raise _unreachable("it did not shut down in time")
                time.sleep(0.01)

    def end(self) -> bool:
        """Shut the supervisor daemon down, remove its directory and return True.

        If it still has processes, even stopped ones, this does neither and returns False.
        """
        if not self._files.folder.is_dir():
            return True
        lock = os.open(self._files.lock, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if not self._take_from_daemon(lock) or self._recorded_statuses():
                return False
            shutil.rmtree(self._files.folder, ignore_errors=True)
        finally:
            os.close(lock)
        return True

    def _take_from_daemon(self, lock: int) -> bool:
        """Ask the daemon to shut down, and wait until its directory lock can be taken.

        Returns False if it refuses because it still has processes. The request is repeated because a daemon
        that is starting misses the first one.
        """
        until = time.monotonic() + _RESPONSE_S
        while (raw := self._request({"op": "end"})) is None or raw["ok"]:
            if _try_lock(lock):
                return True
            if time.monotonic() > until:
                raise _unreachable("it did not shut down in time")
            time.sleep(0.01)
        return False

    def _change(self, request: dict[str, Any], scope: str, wait_s: float = 0.0) -> Any:
        """Send a request that changes state, starting the daemon if none answers, and return the result."""
        for _ in range(_ATTEMPTS):
            raw = self._request(request, wait_s)
            if raw is not None:
                return raw["ok"]
            self._start_daemon(scope)
        raise _unreachable("it keeps exiting; see " + str(self._files.log))

    def _request(self, request: dict[str, Any], wait_s: float = 0.0) -> dict[str, Any] | None:
        """Send a request to the supervisor daemon, and return its response.

        Returns None if no daemon is listening, or it closes the connection without responding. Raises
        OperationFailed on a timeout, and the daemon's own error if the request fails.
        """
        raw = self._send(request, wait_s)
        if raw is not None and "error" in raw:
            raise wire.decode_error(raw["error"])
        return raw

    def _send(self, request: dict[str, Any], wait_s: float = 0.0) -> dict[str, Any] | None:
        try:
            return self._exchange({"protocol": wire.PROTOCOL, **request}, wait_s)
        except TimeoutError as error:
            pid = wire.listener_pid(self._files)
            why = f"process {pid or '?'} did not respond within {wait_s + _RESPONSE_S:g} s"
            raise _unreachable(why) from error
        except ConnectionError, FileNotFoundError:
            return None
        except OSError as error:
            raise _unreachable(str(error)) from error

    def _exchange(self, request: dict[str, Any], wait_s: float) -> dict[str, Any] | None:
        peer = wire.connect(self._files, wait_s + _RESPONSE_S)
        if peer is None:
            return None
        with peer, peer.makefile("rb") as answers:
            peer.sendall(json.dumps(request).encode() + b"\n")
            line = answers.readline()
        return dict(json.loads(line)) if line.endswith(b"\n") else None

    def _start_daemon(self, scope: str) -> None:
        linux.require()
        argv = [sys.executable, "-P", "-m", "forge.embedded.process"]
        argv += ["--dir", str(self._files.folder), "--scope", scope, "--parent", str(os.getpid())]
        try:
            done = subprocess.run(
                argv,
                env=_daemon_environment(),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                timeout=_START_S,
                check=False,
                # A process group of its own keeps the terminal's Ctrl-C away from the launcher. A session of
                # its own would make predecessor.py take the launcher for a stale daemon.
                process_group=0,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise _unreachable(str(error)) from error
        if done.returncode:
            lines = tuple(done.stderr.decode("utf-8", "replace").splitlines()[-20:])
            raise _unreachable(lines[-1] if lines else f"it exited with {done.returncode}", lines)


@contextmanager
def _unless_unknown() -> Iterator[None]:
    """Ignore that a supervisor which an earlier release started does not know a request."""
    try:
        yield
    except OperationFailed as error:
        if error.code != "FG0506":
            raise


def _try_lock(lock: int) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _daemon_environment() -> dict[str, str]:
    """Return the environment variables with which the supervisor daemon is started.

    PYTHONPATH selects this copy of Forge. PRAXIS_FORGE_ID is removed: if the caller is itself a process of a
    lab, that lab would otherwise take the daemon for one of its own processes.
    """
    packages = str(Path(forge.__file__).parent.parent)
    path = os.pathsep.join(filter(None, (packages, os.environ.get("PYTHONPATH"))))
    outer = {name: value for name, value in os.environ.items() if name != MARKER}
    return {**outer, "PYTHONPATH": path}


def _unreachable(why: str, detail: tuple[str, ...] = ()) -> OperationFailed:
    return OperationFailed(
        "FG0505",
        "cannot reach the embedded runtime's supervisor",
        why=why,
        hint="see .forge/runtime/.supervisor/log; `praxis-forge up` restarts the supervisor if it has exited",
        detail=detail,
    )
