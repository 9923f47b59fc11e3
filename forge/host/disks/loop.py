"""Create, mount, fill and shut down an ext4 file system in an image file, on a loop device.

Most functions need root, and they report a failure with OSError. This file also runs as a script in a
privileged container, so it imports only the standard library.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PROGRAMS = ("mkfs.ext4", "losetup", "mount", "umount")
MOUNT_OPTIONS = "commit=600"
"""The mount options, which make ext4 commit its journal only every ten minutes.

By default it commits every 5 s, which would hide most missing syncs of a directory.
"""
BALLAST = ".forge-disk-full"
READY = "ready"
WRITTEN = "written"
SHUT_DOWN = "shut down"

_BUSY_S = 3.0
_BLOCK = 4096
_LOOP_MAJOR = 7
_LOOP_GET_STATUS64 = 0x4C05
_LOOP_INFO64_BYTES = 232
_EXT4_IOC_SHUTDOWN = 0x8004587D
_NOLOGFLUSH = 2


class WrongDiskError(OSError):
    """A folder is not a mount of the expected disk image."""


@contextmanager
def open_verified(folder: Path, image: Path) -> Iterator[int]:
    """Open a folder, check that it is a mount of the disk *image*, and yield its file descriptor.

    Raises WrongDiskError if the folder is on another file system. The descriptor pins the mount and its loop
    device, so the result of the check holds until the block ends.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        expected = image.lstat()
        if _backing_file(os.fstat(descriptor).st_dev) != (expected.st_dev, expected.st_ino):
            raise WrongDiskError(f"{folder} is not a mount of {image}")
        yield descriptor
    finally:
        os.close(descriptor)


def _backing_file(device: int) -> tuple[int, int] | None:
    """Return the device and inode of the file behind a loop device, or None for any other device.

    The file's path would not do, because it depends on the mount namespace.
    """
    if os.major(device) != _LOOP_MAJOR:
        return None
    name = Path(f"/sys/dev/block/{_LOOP_MAJOR}:{os.minor(device)}").resolve().name
    with Path("/dev", name).open("rb", buffering=0) as node:
        if os.fstat(node.fileno()).st_rdev != device:
            return None
        status = fcntl.ioctl(node, _LOOP_GET_STATUS64, bytes(_LOOP_INFO64_BYTES))
    file_device, inode = struct.unpack_from("QQ", status)
    return file_device, inode


def shut_down(folder: Path, image: Path) -> None:
    """Stop the file system without flushing its data or journal. It fails all I/O until its next mount."""
    # The ioctl stops whichever file system it is given, including the machine's own.
    with open_verified(folder, image) as descriptor:
        fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, struct.pack("I", _NOLOGFLUSH))


def is_usable(folder: Path) -> bool:
    """Return whether a file system is mounted at *folder* and has not been shut down."""
    try:
        os.getxattr(folder, "user.probe")  # unlike stat, it fails after a shutdown
    except OSError as error:
        if error.errno == errno.EIO:
            return False
    return folder.is_mount()


def create(image: Path, size: int, folder: Path, mode: int) -> None:
    """Create the file *image* with an empty ext4 file system of *size* bytes, whose root has *mode*.

    *folder* serves as a temporary mount point.
    """
    draft = image.with_suffix(".tmp")
    if draft.exists():
        unmount(folder, draft)
    try:
        draft.touch(mode=0o600)
        os.truncate(draft, size)
        _run("mkfs.ext4", "-q", "-F", f"-b{_BLOCK}", "-m0", str(draft))
        mount(folder, draft)
        (folder / "lost+found").rmdir()  # initdb and Docker's copy from the image need an empty folder
        folder.chmod(mode)
    except OSError:
        unmount(folder, draft)
        draft.unlink(missing_ok=True)
        raise
    unmount(folder, draft)
    draft.rename(image)


def mount(folder: Path, image: Path) -> None:
    """Mount a disk image at *folder*, after unmounting it if needed. Mounting replays the ext4 journal."""
    unmount(folder, image)
    folder.mkdir(mode=0o700)
    _run("mount", "-t", "ext4", "-o", f"loop,{MOUNT_OPTIONS}", str(image), str(folder))
    _require_usable(folder)


def _require_usable(folder: Path) -> None:
    if not is_usable(folder):
        raise OSError("its file system was shut down, and another process still uses it")


def unmount(folder: Path, image: Path) -> None:
    """Unmount the disk image if it is mounted, and remove the mount point.

    Raises OSError if another file system is mounted there, or if the mount point has files of its own.
    """
    if folder.is_mount():
        verify(folder, image)
        _run("umount", str(folder))
    if folder.exists():
        folder.rmdir()  # also detaches the copies of the mount in other mount namespaces


def verify(folder: Path, image: Path) -> None:
    with open_verified(folder, image):
        return


def attach(image: Path, link: Path) -> None:
    """Attach the disk image to a loop device unless it has one, and make *link* a symlink to the device."""
    devices = _devices(image) or _run("losetup", "--find", "--show", str(image)).split()
    if link.resolve() != Path(devices[0]):
        link.unlink(missing_ok=True)
        link.symlink_to(devices[0])


def require_mountable(folder: Path, device: Path) -> None:
    """Raise OSError if a loop *device* cannot be mounted again after a simulated power loss.

    While another process holds the old mount, a new mount would reuse the file system that was shut down, and
    fail all I/O. If the device is in use, this is tested with a temporary mount at *folder*.
    """
    if not _is_in_use(str(device)):
        return
    folder.mkdir()
    _run("mount", "-t", "ext4", "-o", MOUNT_OPTIONS, str(device), str(folder))
    try:
        _require_usable(folder)
    finally:
        _run("umount", str(folder))


def detach(image: Path, link: Path) -> None:
    """Free the disk image's loop device, and delete the symlink *link* to that device.

    Raises OSError if the device is still mounted after a few seconds.
    """
    devices = _devices(image)
    for device in devices:
        _await_unused(device)
    # The link goes first. Once the device is free, any program may get it, and the link would lead to that
    # program's disk.
    link.unlink(missing_ok=True)
    for device in devices:
        _run("losetup", "--detach", device)


def _await_unused(device: str) -> None:
    """Wait briefly until nothing uses a loop device, or raise OSError with EBUSY.

    The kernel releases a device a moment after its last container has gone.
    """
    deadline = time.monotonic() + _BUSY_S
    while _is_in_use(device):
        if time.monotonic() > deadline:
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY), device)
        time.sleep(0.05)


def _is_in_use(device: str) -> bool:
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return True
    return False


def _devices(image: Path) -> list[str]:
    # For a missing file, losetup compares paths instead of inodes. Every helper container uses the same path,
    # so it would list the devices of other volumes.
    if not image.exists():
        return []
    return _run("losetup", "--noheadings", "--output=NAME", "--associated", str(image)).split()


def fill(folder: Path, image: Path) -> None:
    """Fill the disk mounted at *folder*, by allocating all of its free blocks to a ballast file.

    The blocks are never written, so the image file does not grow.
    """
    with open_verified(folder, image) as root, _keeping_times(root):
        ballast = os.open(BALLAST, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644, dir_fd=root)
    try:
        blocks = max(1, os.fstatvfs(ballast).f_bavail)
        while blocks:
            try:
                os.posix_fallocate(ballast, os.fstat(ballast).st_size, blocks * _BLOCK)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                blocks //= 2
        os.fsync(ballast)  # the disk stays full across a power loss
    finally:
        os.close(ballast)


def free(folder: Path, image: Path) -> None:
    """Delete the ballast file that `fill` created, if it exists."""
    with open_verified(folder, image) as root:
        if BALLAST in os.listdir(root):  # noqa: PTH208 - only the descriptor is verified
            with _keeping_times(root):
                os.unlink(BALLAST, dir_fd=root)
            os.fsync(root)


@contextmanager
def _keeping_times(folder: int) -> Iterator[None]:
    """Restore a folder's access and modification times after the block.

    This hides a change of the ballast file from `was_written`, which is about the service's own writes.
    """
    before = os.fstat(folder)
    yield
    os.utime(folder, ns=(before.st_atime_ns, before.st_mtime_ns))


def was_written(folder: Path, since: float) -> bool:
    """Return whether anything below *folder* was written, created or deleted since a Unix time.

    It compares modification times, and skips unreadable folders and the file that fills the disk in a
    disk-full fault. It works on any folder and needs no root.
    """
    unvisited = [folder]
    while unvisited:
        path = unvisited.pop()
        try:
            status = path.lstat()
            if status.st_mtime >= since:
                return True
            if stat.S_ISDIR(status.st_mode):
                unvisited += [child for child in path.iterdir() if child.name != BALLAST]
        except FileNotFoundError:  # the service has just deleted it
            return True
        except PermissionError:
            continue
    return False


def search_path() -> str:
    return os.pathsep.join((os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"))


def _run(*argv: str) -> str:
    environ = {**os.environ, "PATH": search_path()}
    done = subprocess.run(argv, env=environ, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(done.stderr.strip() or f"{argv[0]} exited with {done.returncode}")
    return done.stdout


def _shut_down_on_request(folder: Path, image: Path) -> None:
    """Simulate a power loss on the disk mounted at *folder*, once Forge sends `shut down` on stdin.

    It prints `ready` before it waits. If Forge dies before it sends the request, the disk stays as it is.
    """
    verify(folder, image)
    sys.stdout.write(f"{READY}\n")
    sys.stdout.flush()
    if sys.stdin.readline().strip() == SHUT_DOWN:
        shut_down(folder, image)


def main(arguments: list[str]) -> None:
    """Run the disk operation that *arguments* name, such as `create` or `fill`, in the helper container.

    The disk image file is /image/disk.img there, and its mount point is /disk.
    """
    image = Path("/image/disk.img")
    folder = Path("/disk")
    # Services that share a volume start at the same time.
    fcntl.flock(os.open(image.parent, os.O_RDONLY), fcntl.LOCK_EX)
    match arguments:
        case ["create", link, size]:
            detach(image, Path(link))
            create(image, int(size), folder, 0o755)
        case ["attach", link]:
            attach(image, Path(link))
            require_mountable(folder, Path(link))
        case ["detach", link]:
            detach(image, Path(link))
        case ["fill"]:
            fill(folder, image)
        case ["free"]:
            free(folder, image)
        case ["was-written", since]:
            sys.stdout.write(WRITTEN if was_written(folder, float(since)) else "")
        case ["shut-down"]:
            _shut_down_on_request(folder, image)
        case _:
            raise OSError(f"unknown operation {arguments}")


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except OSError as failure:
        sys.exit(str(failure))
