"""The `docker` fixture: a private dockerd per pytest worker, with its own data, socket and bridge.

The engine is a current one with the containerd image store.

It leaves iptables, forwarding and docker0 alone, and cleans up after killed runs. Without root or dockerd,
tests are skipped; under `make test-real` they fail. Mark tests that use it `docker`.
"""

import contextlib
import fcntl
import json
import os
import re
import secrets
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from tests.kind import fetch
from tests.kit.docker_api import DockerApi

PREFIX = "praxis-engine-"
USER = 1
"""The uid and gid of a non-root user who may use the engine. `nobody` is taken by its port proxy."""

_SHIM = Path(__file__).parents[1] / "kind" / "runc-without-sys-resource"
_PROXY = Path(__file__).parents[1] / "real" / "docker-proxy-as-nobody"
_START_S = 60.0
_CAP_SYS_RESOURCE = 24
_SUBNETS = tuple(f"10.{second}.{third}.1/24" for second in (231, 233) for third in range(256))


@dataclass(frozen=True, slots=True)
class EngineHome:
    """A test engine's directory, kept short for the 107-byte limit on socket paths.

    Its `user` file holds the pid and start time of the pytest process that owns it.
    """

    path: Path

    @property
    def socket(self) -> str:
        return str(self.path / "docker.sock")

    @property
    def bridge(self) -> str:
        return "pe" + self.path.name.removeprefix(PREFIX)[:8]

    @property
    def programs(self) -> Path:
        """A link to the current Docker's programs; missing for the installed engine."""
        return self.path / "bin"

    @property
    def engine(self) -> DockerApi:
        return DockerApi(self.socket)

    def is_abandoned(self) -> bool:
        """Whether the process that uses it is dead."""
        try:
            pid, ticks = (self.path / "user").read_text(encoding="ascii").split()
        except OSError, ValueError:
            return False  # still being created
        return _start_ticks(pid) != ticks

    def pid(self) -> int | None:
        """Return dockerd's pid, or None if it is not running."""
        with contextlib.suppress(OSError, ValueError):
            pid = int((self.path / "pid").read_text(encoding="ascii"))
            if b"dockerd" in Path(f"/proc/{pid}/cmdline").read_bytes():
                return pid
        return None


def _start_ticks(pid: str) -> str:
    """Return a process's start time in ticks since boot; empty if it is dead."""
    try:
        state, *fields = Path("/proc", pid, "stat").read_text(encoding="ascii").rpartition(")")[2].split()
    except OSError:
        return ""
    return "" if state in "ZX" else fields[18]


class EngineStartError(Exception):
    """dockerd cannot run on this machine, for example in an unprivileged container."""


@pytest.fixture(scope="session")
def docker() -> Iterator[DockerApi]:
    """The worker's own engine, started when the first test asks for it."""
    why_not = missing()
    if why_not is not None:
        pytest.skip(why_not)
    sweep()
    try:
        home = start(current=True)
    except (EngineStartError, fetch.CannotFetch) as reason:
        pytest.skip(f"cannot start a test engine: {reason}")
    yield home.engine
    end(home)


@pytest.fixture(scope="module")
def installed_docker(docker: DockerApi) -> Iterator[DockerApi]:
    """The installed engine with its classic image store, for a module that imports this fixture."""
    home = start()
    yield home.engine
    end(home)


def missing() -> str | None:
    """Return the reason why this machine cannot run a test engine, if any."""
    if os.geteuid() != 0:
        return "cannot start a test engine: that needs root"
    for program in ("dockerd", "docker", "ip"):
        if shutil.which(program, path=_path()) is None:
            return f"cannot start a test engine: {program} is not installed"
    if subprocess.run(["ip", "route", "show", "default"], capture_output=True, check=True).stdout:
        return "cannot start a test engine: packets could leave the machine; run under tests/real/isolated"
    return None


@contextlib.contextmanager
def _machine_lock() -> Iterator[None]:
    """Hold a machine-wide lock."""
    with (Path(tempfile.gettempdir()) / f"{PREFIX}lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def sweep() -> None:
    """Remove the test engines whose pytest process has died."""
    with _machine_lock():
        for path in Path(tempfile.gettempdir()).glob(f"{PREFIX}*/"):
            if EngineHome(path).is_abandoned():
                end(EngineHome(path))


def start(*flags: str, current: bool = False) -> EngineHome:
    """Start the installed or the current engine in a new directory. flags: extra dockerd arguments."""
    home = EngineHome(Path(tempfile.mkdtemp(prefix=PREFIX)))
    pid = str(os.getpid())
    (home.path / "user").write_text(f"{pid} {_start_ticks(pid)}", encoding="ascii")
    try:
        if current:
            home.programs.symlink_to(fetch.docker())
        with _machine_lock():
            _make_bridge(home.bridge)
        launch(home, *flags)
    except BaseException:
        end(home)
        raise
    version = home.engine.get("/version")
    client = subprocess.run(["docker", "--version"], capture_output=True, text=True, check=True).stdout
    engine = f"{version['Version']} (API {version['ApiVersion']})"
    print(f"engine of the tests: {engine}; client: {client.strip()}")  # noqa: T201 - shown with -s and on failure
    return home


def launch(home: EngineHome, *flags: str) -> None:
    """Start dockerd and wait for it. It is detached, so that it leaves no zombie when another run stops it."""
    for file in ("pid", "exec/containerd/containerd.pid"):  # stale pid files look like a live daemon
        (home.path / file).unlink(missing_ok=True)
    _make_bridge(home.bridge)
    log = home.path / "log"
    argv = ["sh", "-c", '"$@" </dev/null >>"$0" 2>&1 & echo $!', str(log), *_command(home), *flags]
    env = os.environ | {"PATH": f"{home.programs}{os.pathsep}{_path()}"}
    started = subprocess.run(argv, check=True, stdout=subprocess.PIPE, start_new_session=True, env=env)
    until = time.monotonic() + _START_S
    while True:
        with contextlib.suppress(OSError, httpx.HTTPError), socket.socket(socket.AF_UNIX) as probe:
            probe.connect(home.socket)  # httpx leaks the socket of a failed connection
            home.engine.get("/version")
            return
        if time.monotonic() > until or not Path("/proc", started.stdout.decode().strip()).exists():
            tail = log.read_text(encoding="utf-8", errors="replace")[-2000:]
            raise EngineStartError(f"dockerd ended, and said:\n{tail}")
        time.sleep(0.05)


def _command(home: EngineHome) -> list[str]:
    """Build dockerd's argv. iptables is off because two engines would fight over the same chains."""
    store = {"features": {"containerd-snapshotter": True}} if home.programs.exists() else {}
    (home.path / "daemon.json").write_text(json.dumps(_settings() | store), encoding="utf-8")
    own = {"data-root": "data", "exec-root": "exec", "pidfile": "pid", "config-file": "daemon.json"}
    return [
        "dockerd",
        f"--host=unix://{home.socket}",
        f"--group={USER}",
        f"--bridge={home.bridge}",
        f"--userland-proxy-path={_PROXY}",
        *(f"--{name}={home.path / file}" for name, file in own.items()),
        *("--iptables=false", "--ip6tables=false", "--ip-forward=false", "--ip-masq=false"),
        # The machine's name servers are out of reach, so a name from outside a lab must fail without a wait.
        *("--dns=127.0.0.1", "--dns-search=."),
    ]


def _settings() -> dict[str, object]:
    if _may_have_sys_resource():
        return {}
    return {"runtimes": {"lab": {"path": str(_SHIM)}}, "default-runtime": "lab"}


def _may_have_sys_resource() -> bool:
    """Whether CAP_SYS_RESOURCE, which privileged containers request, is in the bounding set."""
    for line in Path("/proc/self/status").read_text(encoding="ascii").splitlines():
        if line.startswith("CapBnd:"):
            return bool(int(line.split()[1], 16) >> _CAP_SYS_RESOURCE & 1)
    return True


def _has_interface(name: str) -> bool:
    """Ask the kernel: /sys/class/net shows the network namespace that mounted it, not ours."""
    return any(found == name for _, found in socket.if_nameindex())


def _make_bridge(name: str) -> None:
    """Create the engine's default bridge on the first unrouted subnet."""
    if _has_interface(name):
        return
    routes = subprocess.run(["ip", "-4", "route"], capture_output=True, text=True, check=True).stdout
    address = next(a for a in _SUBNETS if a.rpartition(".")[0] + "." not in routes)
    _ip("link", "add", name, "type", "bridge")
    _ip("address", "add", address, "dev", name)
    _ip("link", "set", name, "up")


def end(home: EngineHome) -> None:
    """Stop the engine and remove its containers, bridges, mounts and files, even after a crash."""
    if home.pid() is not None:
        with contextlib.suppress(httpx.HTTPError):  # best effort; cleanup continues
            empty(home.engine)
    halt(home)
    _kill_leftovers(home)
    bridges = {home.bridge, *_bridges(home)}
    for mount in reversed(_mounts(home.path)):
        subprocess.run(["umount", "--lazy", mount], check=False, capture_output=True)
    for bridge in bridges:
        if _has_interface(bridge):
            _ip("link", "delete", bridge)
    shutil.rmtree(home.path, ignore_errors=True)


def _kill_leftovers(home: EngineHome) -> None:
    """Kill the containers and shims that outlived this engine."""
    name = f"{home.path}/".encode()
    found: list[int] = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if name in (process / "cmdline").read_bytes():
                found += [*_children(process), int(process.name)]
    for pid in found:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _children(process: Path) -> list[int]:
    with contextlib.suppress(OSError):
        text = (process / "task" / process.name / "children").read_text(encoding="ascii")
        return [int(pid) for pid in text.split()]
    return []


def _bridges(home: EngineHome) -> set[str]:
    """Read bridge names from the engine's network database; a killed engine leaves them behind."""
    with contextlib.suppress(OSError):
        database = (home.path / "data" / "network" / "files" / "local-kv.db").read_bytes()
        return {name.decode() for name in re.findall(rb"br-[0-9a-f]{12}", database)}
    return set()


def halt(home: EngineHome) -> None:
    """Stop dockerd with SIGTERM, and SIGKILL after 30 s."""
    pid = home.pid()
    if pid is None:
        return
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGTERM)
    until = time.monotonic() + 30.0
    while home.pid() is not None:
        if time.monotonic() > until:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.02)


def empty(engine: DockerApi) -> None:
    """Removes all containers and networks: an engine leaves its networks' bridges behind when it ends."""
    containers = [f"/containers/{c['Id']}" for c in engine.get("/containers/json", {"all": True})]
    networks = [n for n in engine.get("/networks") if n["Name"] not in ("bridge", "host", "none")]
    for thing in (*containers, *(f"/networks/{n['Id']}" for n in networks)):
        with contextlib.suppress(httpx.HTTPError):  # best effort; cleanup continues
            engine.delete(thing, {"force": True, "v": True})


def new_name() -> str:
    """A name that no other test of the run has."""
    return f"t{secrets.token_hex(4)}"


def _mounts(path: Path) -> list[str]:
    lines = Path("/proc/self/mounts").read_text(encoding="utf-8").splitlines()
    return [target for line in lines if (target := line.split()[1]).startswith(f"{path}/")]


def _ip(*words: str) -> None:
    done = subprocess.run(["ip", *words], check=False, capture_output=True, text=True)
    if done.returncode:
        raise EngineStartError(f"ip {' '.join(words)}: {done.stderr.strip()}")


def _path() -> str:
    return os.pathsep.join((os.environ.get("PATH", ""), "/usr/local/sbin", "/usr/sbin", "/sbin"))
