"""Starting, stopping, restarting and removing supervised processes."""

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from forge.embedded.process.kernel import procfs
from forge.embedded.process.relays.relay import open_listener
from forge.embedded.process.spec import (
    Backoff,
    BindMount,
    LogBounds,
    PortForward,
    ProcessPhase,
    ProcessRestartPolicy,
    ProcessStatus,
)
from forge.embedded.process.supervisor import Supervisor
from forge.embedded.process.surroundings import follow
from forge.errors import OperationFailed
from tests.forge.kit.processes import DEADLINE_S, STAY, is_gone, python, spec
from tests.kit.eventually import soon
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

IGNORE = python(
    "import signal; signal.signal(15, signal.SIG_IGN); print('ready', flush=True); signal.pause()"
)


@pytest.fixture
async def supervisor(tmp_path: Path) -> AsyncIterator[Supervisor]:
    it = Supervisor(tmp_path / "records", f"test-{os.getpid()}-{os.urandom(4).hex()}")
    yield it
    await it.close()


def status(supervisor: Supervisor, name: str = "web") -> ProcessStatus:
    found = supervisor.status(name)
    assert found is not None
    return found


def texts(supervisor: Supervisor, name: str = "web") -> list[str]:
    folder = supervisor.log_folder(name)
    assert folder is not None
    return [line.text for line in follow.read(folder)]


async def reaches(supervisor: Supervisor, phase: ProcessPhase, name: str = "web") -> ProcessStatus:
    return await soon(lambda: status(supervisor, name), passes=lambda seen: seen.phase is phase)


async def test_a_process_runs_with_its_mounts_and_environment(supervisor: Supervisor, tmp_path: Path) -> None:
    conf = tmp_path / "conf"
    conf.mkdir()
    (conf / "a").write_text("from a file\n")
    script = 'cat /etc/app/a; echo "$CONF"; pwd; echo "$PRAXIS_FORGE_ID"'
    made = supervisor.create(
        spec(
            tmp_path,
            ("sh", "-c", script),
            env={"PATH": os.environ["PATH"], "CONF": "/etc/app"},
            mounts=(BindMount(str(conf), "/etc/app"),),
        )
    )
    await reaches(supervisor, ProcessPhase.COMPLETED)
    root = tmp_path / "web" / "root"
    said = texts(supervisor)
    assert said[:3] == ["from a file", f"{root}/etc/app", str(root)]
    assert said[3].endswith(f"/web/{made.id}")


async def test_the_working_directory_is_rewritten_for_mounts(supervisor: Supervisor, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    binds = (BindMount(str(tmp_path / "data"), "/data"),)
    supervisor.create(spec(tmp_path, ("sh", "-c", "pwd -P"), cwd="/data", mounts=binds))
    await reaches(supervisor, ProcessPhase.COMPLETED)
    assert texts(supervisor) == [str(tmp_path / "data")]


async def test_the_base_environment_is_not_rewritten_for_mounts(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    (tmp_path / "data").mkdir()
    mounts = (BindMount(str(tmp_path / "data"), "/data"),)
    told = {"PATH": os.environ["PATH"], "OWN": "/data/x", "BOTH": "base"}
    script = ("sh", "-c", 'echo "$OWN $TOLD $BOTH"')
    env = {"TOLD": "/data/x", "BOTH": "env"}
    supervisor.create(spec(tmp_path, script, env=env, base=told, mounts=mounts))
    await reaches(supervisor, ProcessPhase.COMPLETED)
    assert texts(supervisor) == [f"/data/x {tmp_path}/web/root/data/x env"]


async def test_start_takes_new_settings_only_when_the_process_is_not_running(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    supervisor.create(spec(tmp_path, STAY))
    other = spec(tmp_path, ("sh", "-c", "echo other"))
    assert supervisor.start("web", other).run == 1
    await supervisor.stop("web", 0.0)
    assert supervisor.start("web", other).run == 2
    await reaches(supervisor, ProcessPhase.COMPLETED)
    assert texts(supervisor)[-1] == "other"


@pytest.mark.parametrize(("ending", "expected"), [("exec /bin/sleep 600", "/first"), ("exit 1", "/second")])
async def test_a_stopped_process_keeps_its_path_and_a_crashed_one_takes_the_callers(
    supervisor, tmp_path, ending, expected
):
    argv = ("/bin/sh", "-c", f"echo $PATH; {ending}")
    supervisor.create(spec(tmp_path, argv, env={"PATH": "/first"}))
    await soon(lambda: texts(supervisor) == ["/first"])
    if ending == "exit 1":
        await reaches(supervisor, ProcessPhase.FAILED)
    await supervisor.stop("web", 0.0)
    supervisor.start("web", spec(tmp_path, argv, env={"PATH": "/second"}))
    await soon(lambda: len(texts(supervisor)) == 2)
    assert texts(supervisor) == ["/first", expected]


async def test_watchers_see_each_change_until_they_unsubscribe(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    seen: list[tuple[ProcessPhase, int]] = []
    leave = supervisor.subscribe(lambda s: seen.append((s.phase, s.run)))
    supervisor.create(spec(tmp_path, python("raise SystemExit(1)"), restart=ProcessRestartPolicy.ON_FAILURE))
    await soon(lambda: len(seen) >= 4)
    assert seen[:4] == [
        (ProcessPhase.RUNNING, 1),
        (ProcessPhase.STARTING, 1),
        (ProcessPhase.RUNNING, 2),
        (ProcessPhase.STARTING, 2),
    ]
    leave()
    await supervisor.stop("web", 1)
    assert ProcessPhase.STOPPED not in [phase for phase, _ in seen]


async def test_a_failing_watcher_is_isolated(supervisor: Supervisor, tmp_path: Path) -> None:
    told: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: told.append(context["exception"]))

    def fail(_: ProcessStatus) -> None:
        raise RuntimeError("watcher")

    seen: list[ProcessPhase] = []
    supervisor.subscribe(fail)
    supervisor.subscribe(lambda s: seen.append(s.phase))
    supervisor.create(spec(tmp_path, ("true",)))
    await soon(lambda: seen == [ProcessPhase.RUNNING, ProcessPhase.COMPLETED])
    assert [str(error) for error in told] == ["watcher", "watcher"]


async def test_a_disk_error_is_reported_and_leaves_nothing(supervisor: Supervisor, tmp_path: Path) -> None:
    records = tmp_path / "records"
    records.rmdir()
    records.write_text("in the way")
    with pytest.raises(OSError, match="Not a directory"):
        supervisor.create(spec(tmp_path))
    assert supervisor.statuses() == []


async def test_restart_backoff_is_reported_and_grows(supervisor: Supervisor, tmp_path: Path) -> None:
    details: list[str] = []
    supervisor.subscribe(lambda s: details.append(s.detail) if s.phase is ProcessPhase.STARTING else None)
    failing = python("raise SystemExit(2)")
    backoff = Backoff(first_s=0.01, cap_s=0.04)
    supervisor.create(spec(tmp_path, failing, restart=ProcessRestartPolicy.ALWAYS, backoff=backoff))
    await soon(lambda: len(details) >= 4)
    waits = ("0.01", "0.02", "0.04", "0.04")
    assert details[:4] == [f"exited with 2, restarting in {wait} s" for wait in waits]


async def test_a_failed_creation_leaves_nothing(supervisor: Supervisor, tmp_path: Path) -> None:
    with pytest.raises(OperationFailed, match="no-such"):
        supervisor.create(
            spec(tmp_path, ("no-such",), mounts=(BindMount(str(tmp_path / "d"), "/d", create=True),))
        )
    assert supervisor.statuses() == []
    assert list((tmp_path / "records").iterdir()) == []
    assert not (tmp_path / "web").exists()


async def test_a_taken_port_stops_the_creation_before_the_program_runs(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    free, taken = free_port(), free_port()
    ports = (PortForward(free, 80, ("127.0.0.1",)), PortForward(taken, 81, ("127.0.0.1",)))
    with open_listener("127.0.0.1", taken), pytest.raises(OperationFailed) as failure:
        supervisor.create(spec(tmp_path, ("touch", str(tmp_path / "ran")), publish=ports))
    assert failure.value.code == "FG0504"
    assert failure.value.why == f"127.0.0.1:{taken}: Address already in use"
    open_listener("127.0.0.1", free).close()
    assert not (tmp_path / "ran").exists()


async def test_a_port_is_open_exactly_while_the_process_runs(supervisor: Supervisor, tmp_path: Path) -> None:
    port = free_port()
    it = spec(tmp_path, restart=ProcessRestartPolicy.ALWAYS, publish=(PortForward(port, 80, ("127.0.0.1",)),))
    assert supervisor.create(it).ports == (("127.0.0.1", port),)
    await supervisor.stop("web", 1)
    assert status(supervisor).ports == ()
    open_listener("127.0.0.1", port).close()
    assert supervisor.start("web").ports == (("127.0.0.1", port),)


async def test_a_port_lost_during_backoff_is_reported_and_reclaimed(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    """The process still restarts, because it is reachable on its own address."""
    port = free_port()
    slow = Backoff(first_s=0.3, cap_s=0.3)
    it = spec(
        tmp_path,
        restart=ProcessRestartPolicy.ALWAYS,
        backoff=slow,
        publish=(PortForward(port, 80, ("127.0.0.1",)),),
    )
    first = supervisor.create(it)
    assert first.pid
    os.kill(first.pid, 9)
    await reaches(supervisor, ProcessPhase.STARTING)
    with open_listener("127.0.0.1", port):
        seen = await reaches(supervisor, ProcessPhase.RUNNING)
        assert (seen.detail, seen.ports) == (f"not published: 127.0.0.1:{port}: Address already in use", ())
    seen = await soon(lambda: status(supervisor), passes=lambda seen: bool(seen.ports))
    assert (seen.detail, seen.pid) == ("", status(supervisor).pid)


async def test_descendants_die_with_the_process(supervisor: Supervisor, tmp_path: Path) -> None:
    """Covers children in the process group, and one in its own session that only its marker identifies."""
    script = (
        "import os, signal, subprocess, sys; stay = [sys.executable, '-S', '-c', 'import signal; signal.pause()'];"
        "print(subprocess.Popen(stay).pid, subprocess.Popen(stay, start_new_session=True).pid, flush=True);"
        "signal.pause()"
    )
    made = supervisor.create(spec(tmp_path, python(script)))
    await soon(lambda: texts(supervisor))
    inner, outer = (int(word) for word in texts(supervisor)[0].split())
    assert made.pid
    assert not any(is_gone(pid) for pid in (made.pid, inner, outer))
    await supervisor.stop("web", 5)
    assert [is_gone(pid) for pid in (made.pid, inner, outer)] == [True, True, True]


async def test_a_process_that_ignores_sigterm_is_killed(supervisor: Supervisor, tmp_path: Path) -> None:
    supervisor.create(spec(tmp_path, IGNORE))
    await soon(lambda: texts(supervisor) == ["ready"])
    await supervisor.stop("web", 0.05)
    seen = status(supervisor)
    assert (seen.phase, seen.exit_code) == (ProcessPhase.STOPPED, 137)


async def test_a_frozen_process_is_killed(supervisor: Supervisor, tmp_path: Path) -> None:
    made = supervisor.create(spec(tmp_path))
    assert made.pid
    os.kill(made.pid, 19)
    await supervisor.stop("web", 0.05)
    assert is_gone(made.pid)


async def test_concurrent_stops_succeed(supervisor: Supervisor, tmp_path: Path) -> None:
    supervisor.create(spec(tmp_path, IGNORE))
    await soon(lambda: texts(supervisor) == ["ready"])
    await asyncio.gather(supervisor.stop("web", 30), supervisor.stop("web", 0.05))
    assert status(supervisor).phase is ProcessPhase.STOPPED


async def test_stopping_an_exited_process_keeps_its_exit_status(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    supervisor.create(spec(tmp_path, python("raise SystemExit(4)")))
    failed = await reaches(supervisor, ProcessPhase.FAILED)
    await supervisor.stop("web", 1)
    assert status(supervisor) == failed


async def test_removal_keeps_only_foreign_files(supervisor: Supervisor, tmp_path: Path) -> None:
    source = tmp_path / "conf"
    source.mkdir()
    made = supervisor.create(spec(tmp_path, mounts=(BindMount(str(source), "/etc/app"),)))
    (tmp_path / "web" / "neighbour").write_text("somebody else's")
    await supervisor.remove("web", 1)
    assert supervisor.statuses() == []
    assert list((tmp_path / "records").iterdir()) == []
    assert [p.name for p in (tmp_path / "web").iterdir()] == ["neighbour"]
    assert source.is_dir()
    assert made.pid
    assert is_gone(made.pid)
    await supervisor.remove("web", 1)


async def test_a_name_in_use_is_refused(supervisor: Supervisor, tmp_path: Path) -> None:
    supervisor.create(spec(tmp_path))
    with pytest.raises(ValueError, match="exists"):
        supervisor.create(spec(tmp_path))


async def test_an_unknown_process_is_rejected(supervisor: Supervisor) -> None:
    for call in (lambda: supervisor.start("web"), lambda: supervisor.command("web", ["true"])):
        with pytest.raises(OperationFailed, match="FG0510"):
            call()
    with pytest.raises(OperationFailed, match="FG0510"):
        await supervisor.stop("web", 1)
    assert supervisor.status("web") is None
    assert supervisor.log_folder("web") is None


async def test_exec_uses_the_mounts_and_working_directory_of_the_process(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    (tmp_path / "conf").mkdir()
    supervisor.create(spec(tmp_path, mounts=(BindMount(str(tmp_path / "conf"), "/etc/app"),)))
    beside = supervisor.command("web", ["cat", "/etc/app/a"])
    root = str(tmp_path / "web" / "root")
    assert (beside.argv, beside.cwd) == (("cat", f"{root}/etc/app/a"), root)
    assert procfs.MARKER not in beside.env


async def test_an_output_flood_is_bounded_and_isolated(supervisor: Supervisor, tmp_path: Path) -> None:
    bounds = LogBounds(max_bytes=100_000, max_line=200)
    flood = python(
        "import sys\nwhile True: sys.stdout.write('x' * 150 + '\\n'); sys.stderr.write('y' * 99999)"
    )
    supervisor.create(spec(tmp_path, flood, name="flood", log=bounds))
    folder = supervisor.log_folder("flood")
    assert folder is not None
    await soon(lambda: (folder / "00000020.log").exists() or len(list(folder.glob("*.log"))) > 1)
    supervisor.create(spec(tmp_path, ("echo", "hello")))
    await reaches(supervisor, ProcessPhase.COMPLETED)
    assert texts(supervisor) == ["hello"]
    sizes = [file.stat().st_size for file in folder.glob("*.log")]
    assert len(sizes) <= 3
    assert max(sizes) < 300_000
    await supervisor.remove("flood", 0.1)


async def test_output_buffered_at_exit_is_logged(supervisor: Supervisor, tmp_path: Path) -> None:
    """Output buffered at exit is logged, even with full pipes and an unterminated last line."""
    script = "import os; os.write(1, b'x\\n' * 30000); os.write(2, b'the end'); os._exit(1)"
    supervisor.create(spec(tmp_path, python(script)))
    await reaches(supervisor, ProcessPhase.FAILED)
    assert texts(supervisor).count("x") == 30_000
    assert texts(supervisor).count("the end") == 1


async def test_a_new_supervisor_recovers_the_previous_state(tmp_path: Path) -> None:
    scope = f"test-{os.getpid()}-{os.urandom(4).hex()}"
    first = Supervisor(tmp_path / "records", scope)
    ran = first.create(spec(tmp_path, python("import signal; print('old', flush=True); signal.pause()")))
    first.create(spec(tmp_path, ("true",), name="job"))
    await reaches(first, ProcessPhase.COMPLETED, "job")
    await soon(lambda: texts(first) == ["old"])

    second = Supervisor(tmp_path / "records", scope)  # simulate a crash: the first one is never used again
    assert [(s.name, s.phase) for s in second.statuses()] == [
        ("job", ProcessPhase.COMPLETED),
        ("web", ProcessPhase.BROKEN),
    ]
    assert ran.pid
    assert is_gone(ran.pid)
    with pytest.raises(OperationFailed, match="FG0510"):
        second.start("web")
    again = second.start("web", spec(tmp_path, STAY))
    assert (again.id, again.phase, again.run) == (ran.id, ProcessPhase.RUNNING, 2)
    assert texts(second) == ["old"]
    await second.remove("job", 1)
    await second.remove("web", 1)
    assert list((tmp_path / "records").iterdir()) == []
    await soon(lambda: status(first).pid is None)
    await first.close()


async def test_closing_stops_all_processes_concurrently(tmp_path: Path) -> None:
    it = Supervisor(tmp_path / "records", f"test-{os.getpid()}-{os.urandom(4).hex()}")
    made = [it.create(spec(tmp_path, IGNORE, name=f"web{n}", grace_s=0.3)) for n in range(5)]
    for one in made:
        await soon(lambda name=one.name: texts(it, name) == ["ready"])  # type: ignore[misc]
    async with asyncio.timeout(DEADLINE_S):
        await it.close()
    assert all(is_gone(one.pid or 0) for one in made)


@pytest.mark.parametrize(("suffix", "is_kept"), [("", False), ("-moved", True)], ids=["own", "foreign"])
async def test_removal_deletes_only_a_root_of_the_same_scope(
    tmp_path: Path, suffix: str, is_kept: bool
) -> None:
    scope = f"test-{os.getpid()}-{os.urandom(4).hex()}"
    first = Supervisor(tmp_path / "records", scope)
    first.create(spec(tmp_path, ("touch", "data")))
    await reaches(first, ProcessPhase.COMPLETED)
    await first.close()

    await Supervisor(tmp_path / "records", scope + suffix).close()  # this rewrites the record's scope
    await Supervisor(tmp_path / "records", scope + suffix).remove("web", 1)
    assert (tmp_path / "web/root/data").exists() == is_kept
    assert list((tmp_path / "records").iterdir()) == []
