"""The state lock is exclusive, names its holder, times out and is released by a crash."""

import errno
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from forge.errors import LockHeld, OperationFailed
from forge.state.lock import host_directory, locked, remove_if_unused
from tests.kit import release

pytestmark = pytest.mark.slow

HOLD = """
import sys
from pathlib import Path
from forge.state.lock import locked
with locked(Path(sys.argv[1]), "lab", "praxis-forge up", timeout_s=5, on_wait=print):
    print("held", flush=True)
    sys.stdin.read()
"""


@pytest.fixture(autouse=True)
def _own_host_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))


@contextmanager
def holder(directory: Path, source: Path = release.ROOT) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen(
        [sys.executable, "-c", HOLD, str(directory)],
        cwd=source,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "held\n"
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


@pytest.mark.parametrize("where", ["same", "other"])
def test_a_second_command_names_the_first_and_gives_up(tmp_path: Path, where: str) -> None:
    """Applies to the same state directory and to another checkout with the same lab name."""
    told: list[str] = []
    with (
        holder(tmp_path / "same") as process,
        pytest.raises(LockHeld) as raised,
        locked(tmp_path / where, "lab", "praxis-forge down", timeout_s=0.2, on_wait=told.append),
    ):
        pytest.fail("two commands hold one lock")
    assert raised.value.exit_code == 5
    assert f"process {process.pid} (praxis-forge up" in raised.value.why
    assert len(told) == 1


@pytest.mark.parametrize("shared", ["state directory", "name"])
@pytest.mark.parametrize("first", ["released", "current"])
def test_the_lock_excludes_the_last_release_both_ways(tmp_path: Path, first: str, shared: str) -> None:
    sources = [release.source("0.1.0"), release.ROOT]
    holding, waiting = sources if first == "released" else reversed(sources)
    directory, name = ("a", "other") if shared == "state directory" else ("b", "lab")
    script = HOLD.replace('"lab"', repr(name)).replace("timeout_s=5", "timeout_s=0")
    argv = [sys.executable, "-c", script, str(tmp_path / directory)]

    def attempt() -> subprocess.CompletedProcess[str]:
        return subprocess.run(argv, cwd=waiting, input="", capture_output=True, text=True, check=False)

    with holder(tmp_path / "a", holding) as process:
        refused = attempt()
    assert f"held by process {process.pid} (praxis-forge up" in refused.stderr
    assert str(waiting / "forge/state/lock.py") in refused.stderr
    assert attempt().stdout == "held\n"


def test_differently_named_environments_do_not_block_each_other(tmp_path: Path) -> None:
    with holder(tmp_path / "a"), locked(tmp_path / "b", "another", "up", timeout_s=0, on_wait=pytest.fail):
        pass


def test_killing_the_holder_releases_the_lock(tmp_path: Path) -> None:
    with holder(tmp_path / "a") as process:
        process.kill()
        process.wait()
        with locked(tmp_path / "a", "lab", "up", timeout_s=5, on_wait=lambda _: None):
            pass


def test_waiters_acquire_the_lock_in_turn(tmp_path: Path) -> None:
    """Ten threads with separate file descriptors simulate ten commands."""
    inside, most, errors = 0, 0, []
    guard = threading.Lock()

    def work() -> None:
        nonlocal inside, most
        try:
            with locked(tmp_path / "a", "lab", "up", timeout_s=30, on_wait=lambda _: None):
                with guard:
                    inside += 1
                    most = max(most, inside)
                with guard:
                    inside -= 1
        except BaseException as error:  # noqa: BLE001 - shown by the assertion
            errors.append(error)

    threads = [threading.Thread(target=work) for _ in range(10)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert (most, errors) == (1, [])


@pytest.mark.parametrize("race", ["while creating it", "after creating it"])
def test_the_lock_is_taken_when_another_command_sweeps_the_directory(tmp_path, monkeypatch, race):
    directory, mkdir, pending = tmp_path / "a", os.mkdir, [True] * 3

    def swept(path, *args, **options):
        mkdir(path, *args, **options)
        if Path(path) == directory and pending:
            pending.pop()
            remove_if_unused(directory)
            if race == "while creating it":
                raise FileExistsError(errno.EEXIST, "File exists")

    monkeypatch.setattr(os, "mkdir", swept)
    with locked(directory, "lab", "up", timeout_s=0, on_wait=pytest.fail):
        assert (directory / "lock").exists()
    assert not pending


@pytest.mark.parametrize("obstacle", [Path.touch, lambda path: path.symlink_to("missing")])
def test_a_file_in_place_of_the_directory_is_an_error(tmp_path, obstacle):
    obstacle(tmp_path / "a")
    with (
        pytest.raises(OperationFailed, match=r"FG0205.*File exists"),
        locked(tmp_path / "a", "lab", "up", timeout_s=30, on_wait=pytest.fail),
    ):
        pytest.fail("locked without a lock file")


def test_release_leaves_no_files(tmp_path: Path) -> None:
    with locked(tmp_path / "a", "lab", "up", timeout_s=0, on_wait=pytest.fail):
        assert (tmp_path / "a" / "lock").exists()
    assert not (tmp_path / "a").exists()
    assert list((host_directory() / "locks").iterdir()) == []


def test_a_directory_that_was_there_stays(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    with locked(tmp_path / "a", "lab", "up", timeout_s=0, on_wait=pytest.fail):
        pass
    assert list((tmp_path / "a").iterdir()) == []


@pytest.mark.parametrize(
    ("names", "left"),
    [
        pytest.param((), None, id="an empty one goes"),
        pytest.param(("lock",), None, id="one with the lock of a killed command goes"),
        pytest.param(("lock", "mine"), {"lock", "mine"}, id="one with something else stays as it is"),
    ],
)
def test_cleanup_removes_only_forge_files(
    tmp_path: Path, names: tuple[str, ...], left: set[str] | None
) -> None:
    directory = tmp_path / "a"
    directory.mkdir()
    for name in names:
        (directory / name).touch()
    remove_if_unused(directory)
    assert (None if not directory.exists() else {path.name for path in directory.iterdir()}) == left


def test_cleanup_keeps_a_held_lock(tmp_path: Path) -> None:
    with holder(tmp_path / "a"):
        remove_if_unused(tmp_path / "a")
        assert (tmp_path / "a" / "lock").exists()


def test_the_lock_works_when_holder_info_cannot_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "pwrite", full)
    told: list[str] = []
    with (
        locked(tmp_path, "lab", "up", timeout_s=0, on_wait=pytest.fail),
        pytest.raises(LockHeld, match="another process"),
        locked(tmp_path, "lab", "up", timeout_s=0, on_wait=told.append),
    ):
        pytest.fail("two commands hold one lock")


def test_a_cancelled_waiter_stops(tmp_path: Path) -> None:
    with (
        holder(tmp_path / "a"),
        pytest.raises(LockHeld),
        locked(tmp_path / "a", "lab", "up", timeout_s=60, on_wait=lambda _: None, is_cancelled=lambda: True),
    ):
        pytest.fail("two commands hold one lock")
