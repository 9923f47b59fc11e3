"""Only processes identified by marker, or by PID, start time and boot ID, are killed."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.embedded.process.kernel import procfs
from forge.embedded.process.kernel.procfs import ProcessIdentity
from tests.forge.kit.processes import STAY, is_gone, python
from tests.kit.eventually import eventually


@pytest.fixture
def scope() -> str:
    return f"test-{os.getpid()}-{os.urandom(4).hex()}"


@pytest.fixture
def started() -> Iterator[list[subprocess.Popen[bytes]]]:
    """Track the test's processes and kill them on teardown."""
    found: list[subprocess.Popen[bytes]] = []
    yield found
    for process in found:
        process.kill()
        process.wait()


def run(started: list[subprocess.Popen[bytes]], marker: str | None) -> int:
    env = dict(os.environ) if marker is None else {**os.environ, procfs.MARKER: marker}
    process = subprocess.Popen(STAY, env=env)
    started.append(process)
    eventually(lambda: python_runs(process.pid))
    return process.pid


def python_runs(pid: int) -> bool:
    """Return whether the process has called exec. Until then it looks like its parent."""
    return b"signal.pause" in Path(f"/proc/{pid}/cmdline").read_bytes()


def test_only_marked_processes_in_the_scope_are_killed(
    scope: str, started: list[subprocess.Popen[bytes]]
) -> None:
    one, two = run(started, f"{scope}/web/1"), run(started, f"{scope}/job/2")
    other, none = run(started, f"{scope}x/web/1"), run(started, None)
    assert set(procfs.find_by_marker(f"{scope}/")) == {one, two}
    assert procfs.kill_all(f"{scope}/") == 2
    assert [is_gone(pid) for pid in (one, two, other, none)] == [True, True, False, False]
    assert procfs.kill_all(f"{scope}/") == 0


def test_the_end_of_a_process_is_awaited_after_it_has_lost_its_marker(scope, started):
    """Freeing this much memory takes a while, and by then the environment cannot be read."""
    script = "import signal; kept = b'x' * 2**28; print(flush=True); signal.pause()"
    env = {**os.environ, procfs.MARKER: f"{scope}/web/1"}
    with subprocess.Popen(python(script), env=env, stdout=subprocess.PIPE) as process:
        started.append(process)
        process.stdout.readline()
        assert procfs.kill_all(f"{scope}/") == 1
        assert is_gone(process.pid)


def test_only_the_selected_instance_is_killed(scope: str, started: list[subprocess.Popen[bytes]]) -> None:
    one, two = run(started, f"{scope}/web/1"), run(started, f"{scope}/web/2")
    assert procfs.kill_marked(procfs.all_pids(), f"{scope}/web/1") == {one}
    eventually(lambda: is_gone(one))
    assert not is_gone(two)


def test_a_recorded_process_is_killed_without_its_marker(
    scope: str, started: list[subprocess.Popen[bytes]]
) -> None:
    pid = run(started, None)
    ticks = procfs.start_ticks(pid)
    assert ticks is not None
    assert procfs.kill_all(f"{scope}/", [ProcessIdentity(pid, ticks, procfs.boot_id())]) == 1
    assert is_gone(pid)


@pytest.mark.parametrize(
    ("later", "boot"),
    [
        pytest.param(1, None, id="its id was given to another process"),
        pytest.param(0, "another-boot", id="the machine was started anew"),
    ],
)
def test_a_process_with_a_reused_pid_is_left_alone(
    scope: str, started: list[subprocess.Popen[bytes]], later: int, boot: str | None
) -> None:
    pid = run(started, None)
    ticks = procfs.start_ticks(pid)
    assert ticks is not None
    assert procfs.kill_all(f"{scope}/", [ProcessIdentity(pid, ticks - later, boot or procfs.boot_id())]) == 0
    assert not is_gone(pid)


def test_a_process_that_has_ended_is_not_alive(started: list[subprocess.Popen[bytes]]) -> None:
    process = subprocess.Popen(python(""))
    started.append(process)
    eventually(lambda: procfs.is_zombie(process.pid))
    assert not procfs.is_alive(
        ProcessIdentity(process.pid, procfs.start_ticks(process.pid) or 0, procfs.boot_id())
    )


def test_an_unknown_process_has_no_start_time() -> None:
    assert procfs.start_ticks(2**22 + 1) is None


def test_a_name_with_brackets_and_spaces_is_read_right(started: list[subprocess.Popen[bytes]]) -> None:
    """The command name is unquoted in /proc/<pid>/stat and may contain `) R 1`."""
    script = "import signal; open('/proc/self/comm','w').write('x) Z 1 (y'); print('ok', flush=True); signal.pause()"
    process = subprocess.Popen(python(script), stdout=subprocess.PIPE)
    started.append(process)
    assert process.stdout is not None
    with process.stdout as said:
        assert said.readline() == b"ok\n"
    mine, its = procfs.start_ticks(os.getpid()), procfs.start_ticks(process.pid)
    assert mine is not None
    assert its is not None
    assert its >= mine
    assert not procfs.is_zombie(process.pid)
