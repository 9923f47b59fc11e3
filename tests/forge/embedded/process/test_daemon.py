"""The supervisor daemon: detaching, the socket protocol and cleanup."""

import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.process import client as client_module
from forge.embedded.process import wire
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.kernel import procfs
from forge.embedded.process.spec import ProcessPhase, ProcessSpec, ProcessStatus
from forge.errors import NotOurs, OperationFailed
from tests.forge.kit.processes import DEADLINE_S, STAY, is_gone, python, spec
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

SCOPE = "0011223344556677"


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    """A daemon directory. Teardown stops any daemon still running in it."""
    place = tmp_path / ".supervisor"
    yield place
    if (pid := daemon_pid(place)) is not None:
        os.kill(pid, signal.SIGTERM)
        eventually(lambda: is_gone(pid))


@pytest.fixture
def client(folder: Path) -> SupervisorClient:
    return SupervisorClient(folder)


def daemon_pid(folder: Path) -> int | None:
    """Find the PID of a directory's daemon by its command line."""
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                words = (entry / "cmdline").read_bytes().split(b"\0")
            except OSError:
                continue
            if b"forge.embedded.process" in words and str(folder).encode() in words:
                return int(entry.name)
    return None


def pid_of(folder: Path) -> int:
    pid = daemon_pid(folder)
    assert pid is not None
    return pid


def web(tmp_path: Path, argv: tuple[str, ...] = STAY, **fields: Any) -> ProcessSpec:
    return spec(tmp_path, argv, labels={"owner": SCOPE}, **fields)


def look(client: SupervisorClient) -> ProcessStatus:
    found = client.status("web")
    assert found is not None
    return found


def raw(folder: Path, *lines: bytes) -> list[dict[str, Any]]:
    """Send raw lines on one connection and collect responses until all arrive or the daemon closes it."""
    peer = wire.connect(wire.SupervisorPaths(folder), DEADLINE_S)
    assert peer is not None
    with peer, peer.makefile("rb") as answers:
        for line in lines:
            peer.sendall(line)
        peer.shutdown(socket.SHUT_WR)
        return [json.loads(line) for line in answers]


def test_a_query_does_not_start_the_daemon(client: SupervisorClient, folder: Path) -> None:
    assert client.statuses() == []
    assert client.status("web") is None
    assert client.command("web", ["true"]) is None
    client.remove("web", "web.1", SCOPE, 1)
    assert client.end()
    assert not folder.exists()


def test_the_daemon_detaches_from_its_parent_and_terminal(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    client.create(web(tmp_path), SCOPE, 1)
    pid = pid_of(folder)
    stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    assert int(stat[1]) != os.getpid()
    assert int(stat[3]) == pid
    assert int(stat[4]) == 0  # no terminal
    assert Path(f"/proc/{pid}/cwd").readlink() == Path("/")
    for number in (0, 1, 2):
        assert str(Path(f"/proc/{pid}/fd/{number}").readlink()) in ("/dev/null", str(folder / "log"))


def test_files_are_owner_only_and_hold_no_env_values(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    env = {"PATH": os.environ["PATH"], "TOKEN": "hunter2-hunter2"}
    client.create(web(tmp_path, env=env), SCOPE, 1)
    assert folder.stat().st_mode & 0o077 == 0
    files = [p for p in folder.rglob("*") if p.is_file()]
    assert files
    assert all(b"hunter2" not in p.read_bytes() for p in files)
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            assert b"hunter2" not in command.read_bytes()
        except OSError:
            continue


def test_long_paths_work(tmp_path: Path) -> None:
    deep = tmp_path / ("d" * 100) / ("e" * 100) / ".supervisor"
    client = SupervisorClient(deep)
    client.create(web(tmp_path), SCOPE, 1)
    assert look(client).phase is ProcessPhase.RUNNING
    client.remove("web", look(client).id, SCOPE, 1)
    assert client.end()
    assert not deep.exists()


def test_shutdown_requires_an_empty_daemon(client: SupervisorClient, folder: Path, tmp_path: Path) -> None:
    made = client.create(web(tmp_path), SCOPE, 1)
    assert not client.end()
    assert look(client).pid == made.pid
    client.remove("web", made.id, SCOPE, 1)
    pid = pid_of(folder)
    assert client.end()
    eventually(lambda: is_gone(pid))
    assert not folder.exists()


def test_a_daemon_whose_command_was_killed_does_not_start(folder):
    argv = [sys.executable, "-m", "forge.embedded.process", "--dir", folder, "--scope", "s"]
    done = subprocess.run([*argv, "--parent", str(os.getppid())], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "the command that started the supervisor has exited\n")
    assert not folder.exists()


def test_shutdown_reaches_a_daemon_that_was_still_starting(client, folder):
    late = "import sys, time; from forge.embedded.process import __main__ as m, predecessor as p; "
    late += "p.end = lambda *_: (print(flush=True), time.sleep(0.5)); sys.exit(m.main())"
    argv = [sys.executable, "-c", late, "--dir", folder, "--scope", "s"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as starting:
        starting.stdout.readline()  # it holds the lock and is not listening
        assert client.end()
    assert not folder.exists()


def test_an_older_instance_is_not_mistaken_for_the_present_one(
    client: SupervisorClient, tmp_path: Path
) -> None:
    old = client.create(web(tmp_path), SCOPE, 1)
    new = client.create(web(tmp_path), SCOPE, 1)
    client.remove("web", old.id, SCOPE, 1)
    assert look(client).id == new.id


def test_an_error_comes_back_as_it_was_raised(client: SupervisorClient, tmp_path: Path) -> None:
    with pytest.raises(OperationFailed) as failure:
        client.create(web(tmp_path, ("no-such",)), SCOPE, 1)
    assert (failure.value.code, failure.value.changed) == ("FG0503", False)
    client.create(web(tmp_path), SCOPE, 1)
    with pytest.raises(NotOurs):
        client.create(spec(tmp_path, labels={"owner": "else"}), SCOPE, 1)


def test_the_daemon_has_enough_descriptors_for_connections(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    client.create(web(tmp_path), SCOPE, 1)
    soft, hard = resource.prlimit(pid_of(folder), resource.RLIMIT_NOFILE)
    assert soft >= (min(hard, 65_536) if hard != resource.RLIM_INFINITY else 65_536)


def test_a_hung_daemon_is_reported(
    client: SupervisorClient, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.create(web(tmp_path), SCOPE, 1)
    monkeypatch.setattr(client_module, "_RESPONSE_S", 0.2)
    pid = pid_of(folder)
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(OperationFailed) as failure:
            client.statuses()
    finally:
        os.kill(pid, signal.SIGCONT)
    assert failure.value.code == "FG0505"
    assert failure.value.why == f"process {pid} did not respond within 0.2 s"


@pytest.mark.long
def test_many_clients_at_once_share_one_daemon(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    failures: list[Exception] = []

    def create(n: int) -> None:
        try:
            SupervisorClient(folder).create(web(tmp_path, name=f"web{n}"), SCOPE, 1)
        except Exception as error:  # noqa: BLE001 - told by the assertion below
            failures.append(error)

    threads = [threading.Thread(target=create, args=(n,)) for n in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(DEADLINE_S)
    assert failures == []
    assert [s.name for s in client.statuses()] == [f"web{n}" for n in range(6)]


def test_processes_die_with_a_killed_daemon_and_the_next_one_recovers(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    """Children die with the daemon. The next daemon kills grandchildren that have their own session."""
    script = (
        "import signal, subprocess, sys;"
        "stay = [sys.executable, '-S', '-c', 'import signal; signal.pause()'];"
        "print(subprocess.Popen(stay, start_new_session=True).pid, flush=True); signal.pause()"
    )
    made = client.create(web(tmp_path, python(script)), SCOPE, 1)
    log = client.log_folder(made.id) / "00000001.log"
    grandchild = int(eventually(log.read_bytes).split()[3])
    os.kill(pid_of(folder), signal.SIGKILL)
    eventually(lambda: is_gone(made.pid or 0))

    seen = look(client)
    assert (seen.phase, seen.id, seen.pid) == (ProcessPhase.BROKEN, made.id, None)
    assert daemon_pid(folder) is None  # the query did not start a daemon
    again = client.create(web(tmp_path), SCOPE, 1)
    assert again.id != made.id
    assert is_gone(grandchild)
    assert [p.name for p in (folder / "services").iterdir()] == [again.id]


def test_a_killed_daemons_leftovers_can_be_removed(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    made = client.create(web(tmp_path), SCOPE, 1)
    os.kill(pid_of(folder), signal.SIGKILL)
    client.remove("web", made.id, SCOPE, 1)
    assert client.statuses() == []
    assert client.end()
    assert not folder.exists()
    assert not (tmp_path / "web").exists()


def test_a_terminated_daemon_stops_its_processes_first(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    made = client.create(web(tmp_path), SCOPE, 1)
    pid = pid_of(folder)
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: is_gone(pid))
    assert is_gone(made.pid or 0)
    assert look(client).phase is ProcessPhase.STOPPED


def test_a_call_is_retried_when_the_daemon_dies(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    """The daemon is killed while a stop call waits for a process that ignores the signal.

    The next daemon finds the process gone, and the caller sees no error.
    """
    script = (
        "import signal; signal.pthread_sigmask(signal.SIG_BLOCK, {15}); print('ready', flush=True);"
        "signal.sigwait({15}); print('told', flush=True); signal.pause()"
    )
    made = client.create(web(tmp_path, python(script)), SCOPE, 1)
    log = client.log_folder(made.id) / "00000001.log"
    eventually(log.read_bytes)
    stopping = threading.Thread(target=client.stop, args=("web", SCOPE, 500.0))
    stopping.start()
    killed = pid_of(folder)
    eventually(lambda: b"told" in log.read_bytes())
    os.kill(killed, signal.SIGKILL)
    stopping.join(DEADLINE_S)
    assert not stopping.is_alive()
    assert look(client).phase is ProcessPhase.STOPPED


def test_a_client_that_dies_in_mid_request_harms_nothing(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    client.create(web(tmp_path), SCOPE, 1)
    for part in (b"", b'{"protocol": 1, "op": "li', b'{"protocol": 1, "op": "list"}\n'):
        peer = wire.connect(wire.SupervisorPaths(folder), DEADLINE_S)
        assert peer is not None
        peer.sendall(part)
        peer.close()
    assert look(client).phase is ProcessPhase.RUNNING


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(b"\n", id="an empty line"),
        pytest.param(b"not json\n", id="no JSON"),
        pytest.param(b"[]\n", id="no object"),
        pytest.param(b'{"op": "list"}\n', id="no protocol"),
        pytest.param(b'{"protocol": 99, "op": "list"}\n', id="another protocol"),
        pytest.param(b'{"protocol": 1, "op": "dance", "name": "web"}\n', id="an unknown operation"),
        pytest.param(b'{"protocol": 1, "op": "stop", "name": "web"}\n', id="a missing argument"),
        pytest.param(
            b'{"protocol": 1, "op": "create", "spec": {"name": "x"}, "grace_s": 1}\n', id="half a spec"
        ),
    ],
)
def test_an_invalid_request_gets_an_error_response(
    client: SupervisorClient, folder: Path, tmp_path: Path, line: bytes
) -> None:
    client.create(web(tmp_path), SCOPE, 1)
    bad, good = raw(folder, line, b'{"protocol": 1, "op": "list"}\n')
    assert bad["error"]["code"] == "FG0506"
    assert len(good["ok"]) == 1


def test_a_stale_socket_and_a_foreign_lock_file_are_no_obstacle(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    folder.mkdir()
    wire.listen(wire.SupervisorPaths(folder)).close()
    (folder / "lock").write_text("4711")
    assert client.statuses() == []
    assert client.create(web(tmp_path), SCOPE, 1).phase is ProcessPhase.RUNNING


def test_a_daemon_that_cannot_start_says_why(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("in the way")
    with pytest.raises(OperationFailed) as failure:
        SupervisorClient(tmp_path / "file").create(web(tmp_path), SCOPE, 1)
    assert failure.value.code == "FG0505"
    assert "exists" in f"{failure.value.why}{failure.value.detail}".lower()


def test_a_second_daemon_leaves_the_first_alone(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    made = client.create(web(tmp_path), SCOPE, 1)
    argv = [sys.executable, "-m", "forge.embedded.process", "--dir", str(folder), "--scope", SCOPE]
    assert subprocess.run(argv, timeout=DEADLINE_S, check=False).returncode == 0
    assert look(client).pid == made.pid


def test_the_marker_of_a_surrounding_lab_does_not_reach_the_daemon(
    client: SupervisorClient, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(procfs.MARKER, "other/web/1")
    client.create(web(tmp_path), SCOPE, 1)
    assert pid_of(folder) not in set(procfs.find_by_marker("other/"))


def test_a_daemon_whose_folder_was_deleted_ends_its_processes(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    made = client.create(web(tmp_path), SCOPE, 1)
    pid = pid_of(folder)
    folder.rename(tmp_path / "elsewhere")
    eventually(lambda: is_gone(pid))
    assert is_gone(made.pid or 0)


def test_a_recreated_directory_gets_a_new_daemon_immediately(
    client: SupervisorClient, folder: Path, tmp_path: Path
) -> None:
    """Simulate `rm -rf .forge`, then `up`.

    The old daemon's processes still hold the ports, and its shutdown must not affect the new daemon.
    """
    earlier = client.create(web(tmp_path), SCOPE, 1)
    pid = pid_of(folder)
    shutil.rmtree(folder)
    client.create(web(tmp_path), SCOPE, 1)
    assert is_gone(earlier.pid or 0)
    assert is_gone(pid)
    assert look(client).phase is ProcessPhase.RUNNING
