"""Atomic process records and recovery after a supervisor crash."""

import os
import subprocess
from pathlib import Path

import pytest

from forge.embedded.process.kernel import procfs
from forge.embedded.process.lifecycle import record
from forge.embedded.process.lifecycle.record import ProcessRecord
from forge.embedded.process.spec import ProcessPhase, ProcessStatus
from tests.forge.kit.processes import STAY, is_gone
from tests.kit.eventually import eventually

SCOPE = f"test-{os.getpid()}"


def kept(
    folder: Path, name: str, phase: ProcessPhase, *, scope: str = SCOPE, **fields: object
) -> ProcessRecord:
    """Write a process record to disk."""
    status = ProcessStatus(f"{name}.1", name, phase, **fields)  # type: ignore[arg-type]
    (folder / status.id).mkdir(parents=True)
    it = ProcessRecord(status, f"/lab/{name}/root", scope, procfs.boot_id())
    record.write(folder, it)
    return it


def test_a_record_is_read_as_it_was_written(tmp_path: Path) -> None:
    it = kept(
        tmp_path, "web", ProcessPhase.RUNNING, pid=5, ticks=7, ports=(("127.0.0.1", 8443),), labels={"a": "b"}
    )
    assert list(record.load(tmp_path)) == [it]
    assert (tmp_path / "web.1" / "record.json").stat().st_mode & 0o077 == 0


def test_a_missing_folder_has_no_records(tmp_path: Path) -> None:
    assert list(record.load(tmp_path / "none")) == []


@pytest.mark.parametrize(
    ("phase", "after"),
    [
        pytest.param(ProcessPhase.RUNNING, ProcessPhase.BROKEN, id="what ran is broken"),
        pytest.param(ProcessPhase.STARTING, ProcessPhase.BROKEN, id="what was to start again is broken"),
        pytest.param(ProcessPhase.COMPLETED, ProcessPhase.COMPLETED, id="what was done is done"),
        pytest.param(ProcessPhase.FAILED, ProcessPhase.FAILED, id="what failed has failed"),
        pytest.param(ProcessPhase.STOPPED, ProcessPhase.STOPPED, id="what was stopped is stopped"),
        pytest.param(ProcessPhase.BROKEN, ProcessPhase.BROKEN, id="what never started never did"),
    ],
)
def test_phases_after_a_supervisor_crash(tmp_path: Path, phase: ProcessPhase, after: ProcessPhase) -> None:
    kept(tmp_path, "web", phase, pid=2**22, ticks=7, ports=(("127.0.0.1", 1),))
    (found,) = record.recover(tmp_path, SCOPE)
    assert (found.status.phase, found.status.pid, found.status.ports) == (after, None, ())
    assert list(record.load(tmp_path)) == [found]


def test_a_creation_that_never_began_is_cleared_away(tmp_path: Path) -> None:
    (tmp_path / "web.1").mkdir()
    (tmp_path / "job.1").mkdir()
    (tmp_path / "job.1" / "record.json").write_text('{"status": {"id": "job')
    assert record.recover(tmp_path, SCOPE) == []
    assert list(tmp_path.iterdir()) == []


def test_orphans_of_a_dead_supervisor_are_killed(tmp_path: Path) -> None:
    marked = subprocess.Popen(STAY, env={**os.environ, procfs.MARKER: f"{SCOPE}/web/web.1"})
    renamed = subprocess.Popen(STAY)  # it overwrote its environment
    try:
        eventually(lambda: marked.pid in set(procfs.find_by_marker(f"{SCOPE}/")))
        kept(tmp_path, "web", ProcessPhase.RUNNING, pid=renamed.pid, ticks=procfs.start_ticks(renamed.pid))
        record.recover(tmp_path, SCOPE)
        assert is_gone(marked.pid)
        assert is_gone(renamed.pid)
    finally:
        for process in (marked, renamed):
            process.kill()
            process.wait()


def test_a_copied_directory_kills_no_process_of_the_original(tmp_path: Path) -> None:
    original = subprocess.Popen(STAY, env={**os.environ, procfs.MARKER: f"{SCOPE}-original/web/web.1"})
    try:
        ticks = procfs.start_ticks(original.pid)
        kept(tmp_path, "web", ProcessPhase.RUNNING, scope=f"{SCOPE}-original", pid=original.pid, ticks=ticks)
        (found,) = record.recover(tmp_path, f"{SCOPE}-copy")
        assert found.status.phase is ProcessPhase.BROKEN
        assert not is_gone(original.pid)
    finally:
        original.kill()
        original.wait()
