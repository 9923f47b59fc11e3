"""Simulate a power loss without root: zero the blocks that ext4 has never written to the disk.

FIEMAP marks them as delayed or unwritten, and a sync returns only after it has cleared both marks. So the
disk holds nothing for them, and zeroing them discards no synced byte. Overwritten blocks and metadata carry
no mark, and survive. Files keep their length, because the kernel does not tell an append from a write into
the end of a sparse file whose length was synced.

Nothing may write to the files meanwhile. The functions report a failure with OSError.
"""

import ctypes
import fcntl
import os
import stat
import struct
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

_FS_IOC_FIEMAP: Final = 0xC020660B
_HEADER: Final = struct.Struct("QQIII4x")  # start, length, flags, extents found, room for extents
_EXTENT: Final = struct.Struct("Q8xQ16xI12x")
_BATCH: Final = 512
_END: Final = 2**63 - 1

_DELALLOC: Final = 0x4
_DATA_INLINE: Final = 0x200
_UNWRITTEN: Final = 0x800

_KEEP_SIZE: Final = 0x1
_PUNCH_HOLE: Final = 0x2
_ZERO_RANGE: Final = 0x10

_PROBES: Final = 3
"""How many test files are written to check that the file system delays allocation.

One is not enough, because another program's `sync` may write it back before it is examined.
"""


class Extent(NamedTuple):
    start: int
    length: int
    flags: int


def why_unsupported(folder: Path) -> str:
    """Return why a power loss cannot be simulated on a folder's file system, or "" if it can.

    `discard_unsynced` needs ext4 with delayed allocation, and would be unsafe or useless elsewhere.
    """
    if folder.is_symlink():
        return f"{folder} is a symbolic link"
    file_system = _file_system(folder)
    if file_system != "ext4":
        return f"{folder} is on {file_system}, not on ext4"
    for _ in range(_PROBES):
        with tempfile.TemporaryFile(dir=folder, buffering=0) as probe:
            probe.write(b"?")
            flags = next(_extents(probe.fileno())).flags
        # With inline_data, the synced bytes of a small file move to a delayed block when the file grows.
        # Discarding that block would lose data that a real power loss keeps.
        if flags & _DATA_INLINE:
            return f"{folder} is on ext4 with inline_data"
        if flags & _DELALLOC:
            return ""
    return f"{folder} is on ext4 that is nearly full or mounted without delayed allocation"


def discard_unsynced(folder: Path) -> bool:
    """Simulate a power loss by zeroing the blocks of files below *folder* that never reached the disk.

    A file that also has a hard link outside *folder* is left alone. Returns whether any data was discarded.
    """
    has_lost_data = False
    links: Counter[int] = Counter()
    with _opened(folder) as root:
        for file in _regular_files(root, _mount_id(root)):
            status = os.fstat(file)
            links[status.st_ino] += 1
            # A file is changed only once all of its hard links were found in this folder. With a link
            # elsewhere, it may also be one of the user's own files.
            if links[status.st_ino] == status.st_nlink:
                has_lost_data |= _discard(file)
    return has_lost_data


def _regular_files(entry: int, mount_id: str) -> Iterator[int]:
    """Yield an O_PATH descriptor for each regular file at or below the descriptor *entry*.

    Symbolic links are not followed, and mounts other than *mount_id* are not entered.
    """
    if _mount_id(entry) != mount_id:
        return
    mode = os.fstat(entry).st_mode
    if stat.S_ISREG(mode):
        yield entry
    elif stat.S_ISDIR(mode):
        for path in _path_of(entry).iterdir():
            with _opened(path) as child:
                yield from _regular_files(child, mount_id)


def _discard(file: int) -> bool:
    has_lost_data = False
    descriptor = _reopen_for_writing(file)
    try:
        for extent in list(_extents(descriptor)):
            # A preallocated range is zeroed instead of punched out, so that it stays preallocated.
            if extent.flags & _UNWRITTEN:
                has_lost_data |= _has_cached_data(descriptor, extent)
                _fallocate(descriptor, _ZERO_RANGE, extent)
            elif extent.flags & _DELALLOC:
                has_lost_data = True
                _fallocate(descriptor, _PUNCH_HOLE, extent)
    finally:
        os.close(descriptor)
    return has_lost_data


def _has_cached_data(descriptor: int, extent: Extent) -> bool:
    """Return whether the page cache holds unsynced data within a preallocated extent.

    Preallocated space counts as a hole until the page cache holds some of it.
    """
    try:
        return os.lseek(descriptor, extent.start, os.SEEK_DATA) < extent.start + extent.length
    except OSError:  # there is no more data
        return False


def _reopen_for_writing(file: int) -> int:
    """Open an O_PATH descriptor's file for writing, even if it is read-only like a Git object."""
    path = _path_of(file)
    mode = os.fstat(file).st_mode
    if mode & stat.S_IWUSR:
        return os.open(path, os.O_WRONLY)
    path.chmod(mode | stat.S_IWUSR)
    try:
        return os.open(path, os.O_WRONLY)
    finally:
        path.chmod(mode)


def _extents(descriptor: int) -> Iterator[Extent]:
    start = 0
    found = _BATCH
    while found == _BATCH:
        request = bytearray(_HEADER.pack(start, _END - start, 0, 0, _BATCH) + bytes(_EXTENT.size * _BATCH))
        fcntl.ioctl(descriptor, _FS_IOC_FIEMAP, request)
        _, _, _, found, _ = _HEADER.unpack_from(request)
        for index in range(found):
            extent = Extent(*_EXTENT.unpack_from(request, _HEADER.size + index * _EXTENT.size))
            start = extent.start + extent.length
            yield extent


def _fallocate(descriptor: int, mode: int, extent: Extent) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    fallocate = getattr(libc, "fallocate64", libc.fallocate)  # musl's offsets always have 64 bits
    if fallocate(descriptor, mode | _KEEP_SIZE, ctypes.c_int64(extent.start), ctypes.c_int64(extent.length)):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _file_system(folder: Path) -> str:
    with _opened(folder) as descriptor:
        mount_id = _mount_id(descriptor)
    for line in Path("/proc/self/mountinfo").read_text(errors="replace").splitlines():
        if line.startswith(f"{mount_id} "):
            return line.partition(" - ")[2].split()[0]
    return "an unknown file system"


def _mount_id(descriptor: int) -> str:
    words = Path(f"/proc/self/fdinfo/{descriptor}").read_text().split()
    return words[words.index("mnt_id:") + 1]


def _path_of(descriptor: int) -> Path:
    return Path(f"/proc/self/fd/{descriptor}")


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
