"""A forked process cannot be told from an executed one, except by its parent."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest

from forge.embedded.process import wire
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import sessions
from forge.embedded.process.kernel import procfs
from forge.embedded.process.spec import ProcessPhase, to_json
from forge.embedded.process.supervisor import Supervisor
from forge.embedded.process.surroundings import follow
from forge.errors import OperationFailed
from tests.forge.kit.processes import DEADLINE_S, is_gone, spec
from tests.kit.eventually import eventually, soon
from tests.kit.release import ROOT

MODULE = """\
import json, multiprocessing, os, random, signal, subprocess, sys
from pathlib import Path
VERSION = 1
OWN, SEEDED = random.Random(), random.Random(7)
MODE, IGNORED = os.environ.get("MODE"), os.environ.get("IGNORED")
def main():
    if sys.argv[1:2] == ["run"]:
        return exec(sys.argv[2])
    print(json.dumps({
        "argv": sys.argv, "orig_argv": sys.orig_argv, "path": sys.path, "env": dict(os.environ), "cwd": os.getcwd(),
        "inherited": subprocess.check_output("env", text=True).count("="), "groups": os.getgroups(),
        "fds": os.listdir("/proc/self/fd"), "leader": os.getsid(0) == os.getpid(), "stdin": sys.stdin.read(),
        "streams": [(s.seekable(), s.write_through, s.encoding) for s in (sys.stdout, sys.stderr)],
        "signals": [line for line in open("/proc/self/status") if line[:6] in ("SigBlk", "SigIgn", "SigCgt")],
        **{name: Path("/proc/self", name).read_text() for name in ("cmdline", "environ", "comm")},
        "random": [random.random(), OWN.random(), multiprocessing.current_process().authkey.hex()],
        "seeded": SEEDED.random(), "version": VERSION, "mode": MODE,
    }))
    signal.pause()
"""


class Lab:
    """A package with the script `web-app`, which has opted in, and supervisors that share a scope."""

    def __init__(self, folder):
        self.folder, self.scope, self.supervisors = folder, f"test-{os.urandom(6).hex()}", []
        self.module, self.script = folder / "web_app.py", folder / "web-app"
        self.module.write_text(MODULE)
        self.script.write_text(f"#!{sys.executable}\nimport web_app\nweb_app.main()\n")
        self.script.chmod(0o755)
        (folder / "web-1.dist-info").mkdir()
        (folder / "web-1.dist-info/METADATA").write_text("Name: web\nVersion: 1\n")
        declared = "[praxis_forge.preload.web_app]\nmain = web_app [IGNORED]\n"
        (folder / "web-1.dist-info/entry_points.txt").write_text(declared)
        self.supervisor = self.another_supervisor()

    def another_supervisor(self):
        name = str(len(self.supervisors))
        self.supervisors.append(Supervisor(self.folder / name, f"{self.scope}/{name}"))
        return self.supervisors[-1]

    def spec(self, name, *arguments, env=None, **fields):
        env = {"PATH": os.defpath, "PYTHONUNBUFFERED": "1", **(env or {})}
        return spec(self.folder, (str(self.script), *arguments), name, env=env, **fields)

    async def start(self, name, *arguments, on=None, **fields):
        wanted, supervisor = self.spec(name, *arguments, **fields), on or self.supervisor
        if loading := supervisor.preload(wanted):
            await loading
        return supervisor.create(wanted).pid

    def lines(self, name):
        return [line.text for line in follow.read(self.supervisor.log_folder(name))]

    async def report(self, name):
        return json.loads((await soon(lambda: self.lines(name)))[-1])

    async def exit_code(self, name):
        return (await soon(lambda: self.supervisor.status(name), passes=lambda s: s.pid is None)).exit_code


@pytest.fixture
async def lab(tmp_path, monkeypatch):
    made = Lab(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv(procfs.MARKER, f"{made.scope}/cluster/1")
    yield made
    for supervisor in made.supervisors:
        await supervisor.close()
    await soon(lambda: not running(made.script))


def running(script):
    return subprocess.run(["pgrep", "-f", str(script)], capture_output=True, check=False).stdout.split()


def parent(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


pytestmark = [pytest.mark.needs("pgrep"), pytest.mark.slow]


@pytest.mark.parametrize("env", [{}, {"LANG": "C.UTF-8", "WORD": "naïve"}], ids=["no locale", "UTF-8"])
async def test_a_fork_sees_what_an_executed_process_sees(lab, env):
    fields = {"env": env, "groups": (54321,)}
    assert parent(await lab.start("web", "two words", "", **fields)) != os.getpid()
    forked = await lab.report("web")
    await lab.supervisor.stop("web", 0)
    assert parent(lab.supervisor.start("web").pid) == os.getpid()
    await soon(lambda: len(lab.lines("web")) == 2)
    assert forked | {"random": 0} == await lab.report("web") | {"random": 0}


async def test_supervisors_share_a_server_that_ends_with_its_last_process(lab):
    other = lab.another_supervisor()
    first, second = await asyncio.gather(lab.start("a"), lab.start("b", on=other))
    server = parent(first)
    assert parent(second) == server != os.getpid()
    await lab.supervisor.close()
    assert (is_gone(first), is_gone(second)) == (True, False)
    await other.close()
    assert running(lab.script) == []


async def test_forks_share_neither_secrets_nor_random_numbers(lab):
    secret = os.urandom(16).hex()
    first = await lab.start("a", secret, env={"TOKEN": secret, "IGNORED": secret})
    second = await lab.start("b")
    assert parent(first) == parent(second) != os.getpid()
    assert set((await lab.report("a"))["random"]).isdisjoint((await lab.report("b"))["random"])
    assert [holds(pid, secret) for pid in (first, second, parent(first))] == [True, False, False]


def holds(pid, text):
    """Search the writable memory of a descendant."""
    rows = (line.split() for line in Path(f"/proc/{pid}/maps").read_text().splitlines())
    with Path(f"/proc/{pid}/mem").open("rb", buffering=0) as memory:
        spans = ([int(end, 16) for end in row[0].split("-")] for row in rows if row[1].startswith("rw"))
        return any(text.encode() in os.pread(memory.fileno(), end - start, start) for start, end in spans)


@pytest.mark.parametrize(
    ("code", "exit_code", "last_line"),
    [
        ("import atexit; atexit.register(print, 'bye')", 0, "bye"),
        ("print('failed', file=sys.stderr); sys.exit(3)", 3, "failed"),
        ("1 / 0", 1, "ZeroDivisionError: division by zero"),
        ("print('up'); os.kill(os.getpid(), 15)", 143, "up"),
    ],
)
async def test_exit_codes_and_logs(lab, code, exit_code, last_line):
    assert parent(await lab.start("web", "run", code)) != os.getpid()
    assert (await lab.exit_code("web"), lab.lines("web")[-1]) == (exit_code, last_line)


async def test_faults_hit_one_process(lab):
    first, second = await lab.start("a"), await lab.start("b")
    status = lab.supervisor.status("a")
    assert list(procfs.find_by_marker(f"{lab.scope}/0/a/")) == [first]
    sessions.pause(status)
    await soon(lambda: sessions.is_paused(status))
    assert parent(await lab.start("c")) == parent(first)
    assert not sessions.is_paused(lab.supervisor.status("b"))
    os.kill(first, signal.SIGKILL)
    assert (await lab.exit_code("a"), is_gone(second)) == (137, False)


async def test_processes_die_with_their_server_and_get_a_new_one(lab):
    server = parent(await lab.start("a"))
    assert server != os.getpid()
    os.kill(server, signal.SIGKILL)
    assert await lab.exit_code("a") == 137
    assert parent(await lab.start("b")) != os.getpid()


async def test_changed_source_is_picked_up(lab):
    old = await lab.start("a")
    lab.module.write_text(MODULE.replace("VERSION = 1", "VERSION = 22"))
    await lab.start("b")
    assert parent(await lab.start("c")) not in (parent(old), os.getpid())
    assert [(await lab.report(name))["version"] for name in "abc"] == [1, 22, 22]


@pytest.mark.parametrize(
    ("env", "import_does"),
    [
        pytest.param({"PYTHONHASHSEED": "random"}, "", id="an interpreter setting"),
        pytest.param({"MODE": "own"}, "", id="a variable read at import"),
        pytest.param({}, "print('importing')", id="an import that prints"),
        pytest.param({}, "held = open(__file__)", id="an import that keeps a file"),
        pytest.param({}, "os.environ['SET'] = '1'", id="an import that sets a variable"),
        pytest.param({}, "import _thread, time; _thread.start_new_thread(time.sleep, (99,))", id="a thread"),
    ],
)
async def test_anything_unusual_is_executed(lab, env, import_does):
    lab.module.write_text(MODULE + import_does)
    assert parent(await lab.start("web", env=env)) == os.getpid()
    await soon(lambda: any(line.startswith("{") for line in lab.lines("web")))
    assert (await lab.report("web"))["mode"] == env.get("MODE")


@pytest.mark.parametrize("change", ["another interpreter", "interpreter flags", "not declared"])
async def test_other_scripts_get_no_server(lab, change):
    if change == "not declared":
        lab.script = lab.script.rename(lab.folder / "other")
    else:
        line = "/bin/sh" if change == "another interpreter" else f"{sys.executable} -O"
        lab.script.write_text(f"#!{line}\n")
    assert lab.supervisor.preload(lab.spec("web")) is None


@pytest.mark.parametrize("fields", [{"cwd": "/nowhere"}, {"env": {"A": "\0"}}, {"env": {"A=": "b"}}])
async def test_a_start_that_fails_is_reported(lab, fields):
    with pytest.raises(OperationFailed, match="FG0503"):
        await lab.start("web", **fields)


async def test_a_killed_supervisor_leaves_nothing(lab, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(lab.folder))
    client = SupervisorClient(lab.folder / "daemon")
    status = client.create(lab.spec("web"), lab.scope, 0)
    server = parent(status.pid)
    daemon = wire.listener_pid(wire.SupervisorPaths(lab.folder / "daemon"))
    os.kill(daemon, signal.SIGKILL)
    assert server != daemon
    eventually(lambda: is_gone(status.pid) and is_gone(server))
    assert [each.phase for each in client.statuses()] == [ProcessPhase.BROKEN]


async def test_a_start_is_dropped_if_its_client_leaves_during_the_imports(lab, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(lab.folder))
    os.mkfifo(gate := lab.folder / "gate")
    lab.module.write_text(f"{MODULE}Path({str(gate)!r}).read_text()")
    client = SupervisorClient(lab.folder / "daemon")
    idle = client.create(spec(lab.folder, name="idle"), lab.scope, 0)
    request = {"protocol": wire.PROTOCOL, "op": "create", "spec": to_json(lab.spec("web")), "grace_s": 0}
    try:
        with wire.connect(wire.SupervisorPaths(lab.folder / "daemon"), DEADLINE_S) as peer:
            peer.sendall(json.dumps(request).encode() + b"\n")
        with gate.open("w"):
            client.statuses()  # a round trip, by which the daemon has seen the other client leave
        client.remove("web", "another instance", lab.scope, 0)  # waits for the name's lock
        assert client.statuses() == [idle]
    finally:
        for status in client.statuses():
            client.remove(status.name, status.id, lab.scope, 0)
        client.end()


def test_the_project_declares_its_own_scripts_and_modules():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    groups = {f"praxis_forge.preload.{name.replace('-', '_')}" for name in project["scripts"]}
    for group, entries in project["entry-points"].items():
        assert group in {*groups, "pytest11"}
        assert all(find_spec(value.split()[0]) for value in entries.values())
