"""Run each port forward as a detached process, with its files in <state_dir>/runtime/.forwards/<name>/.

    forward.json  its owner, fingerprint, address and target
    lock          its PID; locked for as long as it lives, so neither a reboot nor a reused PID misleads
    log           failed connections

The embedded runtime's supervisor is not used, because it needs Linux.
"""

import fcntl
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import asdict
from ipaddress import ip_address
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, cast

import forge
from forge import atomic
from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import FORBIDDEN
from forge.plan.resources import ForwardResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.probes.result import ProbeResult
from forge.retry import Deadline, poll_until
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.host.forwards.relay import ServiceRelay

RECORD: Final = "forward.json"
LOCK: Final = "lock"
LOG: Final = "log"
_EXIT_S: Final = 30.0


class ForwardProcesses:
    """Starts, observes and stops the background processes that forward local ports to a lab's Services.

    Thread-safe.
    """

    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir.absolute() / "runtime" / ".forwards"
        self._lock = threading.RLock()

    def observe(self) -> dict[Key, Observed]:
        found = (self._observe_one(name, record) for name, record in self._records())
        return {one.key: one for one in found}

    def _records(self) -> Iterator[tuple[str, dict[str, Any]]]:
        for path in sorted(self._folder.glob(f"*/{RECORD}")):
            with suppress(OSError, ValueError):
                yield path.parent.name, json.loads(path.read_bytes())

    def _observe_one(self, name: str, record: dict[str, Any]) -> Observed:
        phase, pid = Phase.STOPPED, None
        with suppress(FileNotFoundError), (self._folder / name / LOCK).open("rb") as lock:
            if _is_held(lock):
                phase, pid = Phase.RUNNING, int(lock.read() or 0) or None
        return Observed(
            Key("forward", name),
            Owner(**record["owner"]),
            record["fingerprint"],
            phase,
            id=name,
            pid=pid,
            started_at=record["startedAt"],
            address=record["address"],
        )

    def start(
        self,
        wanted: ForwardResource,
        access: ClusterAccess,
        owner: Owner,
        fingerprint: str,
    ) -> None:
        with IMPORT_LOCK:
            from forge.host.forwards.relay import listen

        self.try_connection(wanted, access)  # for its errors
        record = {
            "owner": asdict(owner),
            "fingerprint": fingerprint,
            "startedAt": time.time(),
            "address": wanted.endpoint,
            "bind": wanted.bind,
            "port": wanted.port,
            "target": asdict(wanted.target),
            "kubeconfig": str(access.kubeconfig),
        }
        folder = self._folder / wanted.name
        with self._changing(wanted.name):
            # forge.yaml cannot give one port to two forwards, so another forward that holds this port was
            # renamed or moved, and is stopped too.
            for name in (wanted.name, *(n for n, other in self._records() if _overlaps(other, wanted))):
                self.stop(name)
            with listen(wanted.bind, wanted.port) as listener:
                folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                atomic.write(folder / RECORD, json.dumps(record).encode())
                process = _spawn(folder, listener)
        with cast("IO[bytes]", process.stdout) as ready:
            if not ready.readline():
                raise _process_error(wanted.name, f"its process exited with {process.wait()}", folder)

    def try_connection(self, wanted: ForwardResource, access: ClusterAccess) -> str:
        try:
            with _relay(wanted, access) as relay:
                relay.try_connection()
        except OperationFailed as error:
            if error.code in ("FG0872", FORBIDDEN):
                raise
            return error.why or error.what
        except OSError as error:
            return str(error) or type(error).__name__
        return ""

    def probe(self, wanted: ForwardResource, access: ClusterAccess) -> ProbeResult:
        try:
            with _relay(wanted, access) as relay:
                if not relay.find_pod():
                    return ProbeResult(ok=False, detail=f"{wanted.target} has no ready pod")
            reason = self.try_connection(wanted, access)
        except ForgeError as error:
            reason = error.why or error.what
        return ProbeResult(ok=not reason, detail=reason)

    def stop(self, name: str) -> None:
        path = self._folder / name / LOCK
        with self._changing(name), suppress(FileNotFoundError), path.open("rb") as lock:
            # The process exits when its lock file is gone. That ends it even if its PID was never written.
            path.unlink()
            if _is_held(lock) and (pid := int(lock.read() or 0)):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            deadline = Deadline(threading.Event(), _EXIT_S)
            if why := poll_until(lambda: "its process does not exit" if _is_held(lock) else "", deadline):
                raise _process_error(name, why, path.parent)

    def remove(self, name: str) -> None:
        with self._changing(name):
            self.stop(name)
            shutil.rmtree(self._folder / name, ignore_errors=True)
            with suppress(OSError):  # it holds other forwards
                self._folder.rmdir()

    @contextmanager
    def _changing(self, name: str) -> Iterator[None]:
        try:
            with self._lock:
                yield
        except OSError as error:
            raise _process_error(name, str(error), self._folder / name) from error


def _relay(wanted: ForwardResource, access: ClusterAccess) -> closing[ServiceRelay]:
    with IMPORT_LOCK:
        from forge.host.forwards.relay import ServiceRelay  # aiohttp is slow to import, and `plan` needs none
        from forge.host.kube.session import ApiSession

    session = ApiSession(wanted.target.cluster, access.kubeconfig, access.context)
    return closing(ServiceRelay(session, wanted.target))


def _spawn(folder: Path, listener: socket.socket) -> subprocess.Popen[bytes]:
    """Start a forward's detached process, and write its PID to the lock file.

    The process inherits the lock and the listener, so it holds both from the moment it starts.
    """
    packages = filter(None, (str(Path(forge.__file__).parent.parent), os.environ.get("PYTHONPATH")))
    with (folder / LOCK).open("wb") as lock, (folder / LOG).open("ab") as log:
        fcntl.flock(lock, fcntl.LOCK_EX)
        inherited = (listener.fileno(), lock.fileno())
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", "forge.host.forwards", str(folder), *map(str, inherited)],
            env={**os.environ, "PYTHONPATH": os.pathsep.join(packages)},  # credential plugins need the rest
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            pass_fds=inherited,
            start_new_session=True,
        )
        lock.write(b"%d" % process.pid)
    # A long-running `up --watch` would otherwise collect a zombie for each forward that ends.
    threading.Thread(target=process.wait, daemon=True).start()
    return process


def _is_held(lock: IO[bytes]) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def _overlaps(record: dict[str, Any], wanted: ForwardResource) -> bool:
    held, asked = ip_address(record["bind"]), ip_address(wanted.bind)
    is_covered = held.version == asked.version and (held.is_unspecified or asked.is_unspecified)
    return record["port"] == wanted.port and (held == asked or is_covered)


def _process_error(name: str, why: str, folder: Path) -> OperationFailed:
    return OperationFailed("FG0873", f"cannot manage forward/{name}", why=why, hint=f"see {folder / LOG}")
