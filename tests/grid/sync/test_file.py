"""File replacement is atomic and leaves no temporary files."""

import os
import threading
from pathlib import Path

import pytest

from grid.contract.strict_json import MAX_BYTES
from grid.sync import file


def test_a_file_is_replaced_whole(tmp_path: Path) -> None:
    path = tmp_path / "made" / "grid-config.json"
    assert file.read(path) is None
    file.replace(path, b"one")
    file.replace(path, b"two")
    assert file.read(path) == b"two"
    assert [each.name for each in path.parent.iterdir()] == ["grid-config.json"]
    assert path.stat().st_mode & 0o777 == 0o644


def test_a_failed_write_keeps_the_file_and_leaves_no_temporary_files(tmp_path: Path) -> None:
    path = tmp_path / "grid-config.json"
    path.mkdir()
    with pytest.raises(OSError):  # noqa: PT011 (any OSError is the contract)
        file.replace(path, b"one")
    assert [each.name for each in tmp_path.iterdir()] == ["grid-config.json"]


@pytest.mark.parametrize("is_link", [False, True], ids=["a pipe", "a link to one"])
def test_a_non_regular_file_is_neither_read_nor_replaced(tmp_path: Path, *, is_link: bool) -> None:
    """`--output /dev/stdout` would replace the device with a regular file."""
    pipe = path = tmp_path / "pipe"
    os.mkfifo(pipe)
    if is_link:
        path = tmp_path / "link"
        path.symlink_to(pipe)
    with pytest.raises(OSError, match="not a regular file"):
        file.read(path)
    with pytest.raises(OSError, match="not a regular file"):
        file.replace(path, b"one")
    assert pipe.is_fifo()
    assert path.is_symlink() is is_link


def test_temporary_files_of_killed_processes_are_removed(tmp_path: Path) -> None:
    path = tmp_path / "grid-config.json"
    for name, age_s in (
        (".grid-config.json.abcd1234", 3600),
        (".grid-config.json.efgh5678", 1),
        ("else", 3600),
    ):
        (tmp_path / name).write_bytes(b"half")
        os.utime(tmp_path / name, (10_000 - age_s, 10_000 - age_s))
    file.sweep(path, 10_000)
    assert sorted(each.name for each in tmp_path.iterdir()) == [".grid-config.json.efgh5678", "else"]
    file.sweep(tmp_path / "nowhere" / "file", 10_000)


def test_a_large_file_is_read_to_the_bound(tmp_path: Path) -> None:
    path = tmp_path / "large"
    path.write_bytes(b"x" * (MAX_BYTES + 100))
    assert len(file.read(path) or b"") == MAX_BYTES + 1


def test_a_reader_never_sees_a_partial_write(tmp_path: Path) -> None:
    path = tmp_path / "grid-config.json"
    file.replace(path, b"a" * 100_000)
    seen: set[bytes] = set()
    done = threading.Event()

    def look() -> None:
        while not done.is_set():
            seen.add(path.read_bytes())

    reader = threading.Thread(target=look)
    reader.start()
    try:
        for number in range(40):
            file.replace(path, bytes([97 + number % 26]) * 100_000)
    finally:
        done.set()
        reader.join()
    assert all(len(each) == 100_000 and len(set(each)) == 1 for each in seen)


def test_the_file_is_synced_before_the_rename(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Surviving a power cut depends on the order: fsync the file, rename it, fsync the directory."""
    order: list[str] = []
    fsync, rename = os.fsync, Path.rename

    def flushed(descriptor: int) -> None:
        order.append("flush")
        fsync(descriptor)

    def renamed(self: Path, to: Path) -> Path:
        order.append("rename")
        return rename(self, to)

    monkeypatch.setattr(os, "fsync", flushed)
    monkeypatch.setattr(Path, "rename", renamed)
    file.replace(tmp_path / "x", b"one")
    assert order == ["flush", "rename", "flush"]
