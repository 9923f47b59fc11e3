"""The rootless power loss, on real file systems."""

import mmap
import os
import subprocess
import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from forge.host.disks import extents
from tests.forge.kit.disks import mounted_ext4, needs_loop_devices, require_ext4

BLOCK = 4096
WRITES = ("write", "append", "O_SYNC", "O_DSYNC", "mmap", "msync")
OTHERS = ("fsync", "fdatasync", "grow", "fallocate", "start writeback", "power loss")
positions = st.integers(0, 12 * BLOCK) | st.integers(0, 12).map(BLOCK.__mul__)
programs = st.lists(
    st.tuples(st.sampled_from(WRITES + OTHERS), positions, positions.filter(bool)), max_size=14
)

LAYOUTS = {
    "a journal": ((), "defaults"),
    "no journal": (("-O^has_journal",), "defaults"),
    "1 KiB blocks": (("-b1024",), "defaults"),
    "bigalloc": (("-Obigalloc", "-C16384"), "defaults"),
    "fast_commit": (("-Ofast_commit",), "defaults"),
    "data=writeback": ((), "data=writeback"),
    "dioread_lock": ((), "dioread_lock"),
}


@pytest.fixture(
    scope="module",
    params=["tmp", *(pytest.param(name, marks=[pytest.mark.long, needs_loop_devices]) for name in LAYOUTS)],
)
def ext4(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("extents")
    if request.param == "tmp":
        require_ext4(folder)
        yield folder
        return
    with mounted_ext4(folder / "disk", *LAYOUTS[request.param]):
        yield folder / "disk"


@pytest.fixture
def volume(ext4):
    with tempfile.TemporaryDirectory(dir=ext4) as folder:
        yield Path(folder)


class ModelledFile:
    """A real file, with what was last written to it and what was last synced."""

    def __init__(self, path):
        self.path = path
        self.written = bytearray()
        self.synced = bytearray()
        path.touch()

    def run(self, operation, start, data):
        if operation == "power loss":
            self.lose_power()
            return
        if operation == "append":
            start = len(self.written)
        end = start + len(data)
        descriptor = os.open(self.path, os.O_RDWR | (getattr(os, operation) if "O_" in operation else 0))
        self._call(operation, descriptor, start, data)
        os.close(descriptor)
        size = self.path.stat().st_size
        self.written = self.written.ljust(size, b"\0")
        self.synced = self.synced.ljust(size, b"\0")
        if operation in WRITES:
            self.written[start:end] = data
        if operation in ("O_SYNC", "O_DSYNC", "msync"):
            self.synced[start:end] = data
        if operation in ("fsync", "fdatasync"):
            self.synced[:] = self.written

    def _call(self, operation, descriptor, start, data):
        end = start + len(data)
        if operation in ("grow", "mmap", "msync") and end > len(self.written):
            os.ftruncate(descriptor, end)
        if operation in ("mmap", "msync"):
            with mmap.mmap(descriptor, 0) as memory:
                memory[start:end] = data
                if operation == "msync":
                    page = start - start % mmap.PAGESIZE
                    memory.flush(page, end - page)
        elif operation in WRITES:
            os.pwrite(descriptor, data, start)
        elif operation in ("fsync", "fdatasync"):
            getattr(os, operation)(descriptor)
        elif operation == "fallocate":
            os.posix_fallocate(descriptor, start, len(data))
        elif operation == "start writeback":
            os.posix_fadvise(descriptor, start, len(data), os.POSIX_FADV_DONTNEED)

    def lose_power(self):
        extents.discard_unsynced(self.path.parent)
        found = self.path.read_bytes()
        assert len(found) == len(self.written)
        for byte, synced, written in set(zip(found, self.synced, self.written, strict=True)):
            assert byte in (synced, written)
        self.written[:] = found


@pytest.mark.slow
@given(programs)
@example([("grow", 0, 2 * BLOCK), ("fsync", 0, 1), ("write", BLOCK, 10)])
@example([("fallocate", 0, 8 * BLOCK), ("O_DSYNC", BLOCK, 10), ("mmap", BLOCK + 10, 3 * BLOCK)])
@example([("O_SYNC", 0, 10), ("append", 0, 3 * BLOCK), ("msync", 5 * BLOCK, 1)])
def test_no_synced_byte_is_discarded(ext4, program):
    with tempfile.TemporaryDirectory(dir=ext4) as folder:
        file = ModelledFile(Path(folder, "file"))
        for number, (operation, start, length) in enumerate(program, 1):
            file.run(operation, start, bytes([number]) * length)
        file.lose_power()


@pytest.mark.parametrize("preallocated", [False, True])
def test_unsynced_blocks_are_zeroed_however_many_extents_they_make(volume, preallocated):
    assert extents.why_unsupported(volume) == ""
    for attempt in range(10):  # any program on this machine may call sync meanwhile
        path = volume / str(attempt) / "read-only"
        path.parent.mkdir()
        with path.open("wb", buffering=0) as file:
            if preallocated:
                os.posix_fallocate(file.fileno(), 0, 1200 * BLOCK)
            for block in range(0, 1200, 2):
                os.pwrite(file.fileno(), b"x", block * BLOCK)
        path.chmod(0o444)
        has_lost_data = extents.discard_unsynced(volume)
        if b"x" not in path.read_bytes():
            break
    assert path.read_bytes().count(b"x") == 0
    assert path.stat().st_mode & 0o777 == 0o444
    assert has_lost_data


def test_it_tells_when_there_was_nothing_to_discard(volume):
    with (volume / "log").open("wb", buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, 8 * BLOCK)
        file.write(b"synced")
        os.fsync(file)
        file.write(b"in the same block")
    assert not extents.discard_unsynced(volume)


def test_links_to_the_users_files_are_left_alone(volume):
    (volume / "data").mkdir()
    for name in ("soft", "hard"):
        (volume / name).write_text("unsynced")
    (volume / "data/soft").symlink_to(volume / "soft")
    (volume / "data/hard").hardlink_to(volume / "hard")
    (volume / "data/parent").symlink_to(volume)
    os.mkfifo(volume / "data/pipe")
    extents.discard_unsynced(volume / "data")
    assert (volume / "soft").read_text() == (volume / "hard").read_text() == "unsynced"
    assert "symbolic link" in extents.why_unsupported(volume / "data/parent")


@needs_loop_devices
def test_a_folder_mounted_inside_is_left_alone(volume):
    (volume / "data/inside").mkdir(parents=True)
    subprocess.run(["mount", "--bind", volume, volume / "data/inside"], check=True)
    try:
        (volume / "file").write_text("unsynced")
        extents.discard_unsynced(volume / "data")
    finally:
        subprocess.run(["umount", volume / "data/inside"], check=True)
    assert (volume / "file").read_text() == "unsynced"


@needs_loop_devices
@pytest.mark.parametrize(
    ("features", "options", "reason"),
    [
        (("-Oinline_data", "-I256"), "defaults", "inline_data"),
        ((), "nodelalloc", "without delayed allocation"),
        ((), "data=journal", "without delayed allocation"),
        (("-text3",), "defaults", "on ext3, not on ext4"),
    ],
)
def test_other_file_systems_are_refused(tmp_path, features, options, reason):
    with mounted_ext4(tmp_path / "disk", features, options):
        assert reason in extents.why_unsupported(tmp_path / "disk")
