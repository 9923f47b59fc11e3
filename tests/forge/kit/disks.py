"""Loop disks for tests."""

import os
import subprocess
from contextlib import contextmanager

import pytest

needs_loop_devices = pytest.mark.skipif(
    not os.access("/dev/loop-control", os.W_OK), reason="this machine gives this user no loop devices"
)


@contextmanager
def mounted_ext4(folder, features=(), options="defaults"):
    """Mount a new file system without Forge's code, and yield its image."""
    image = folder.with_suffix(".img")
    folder.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-b4096", *features, image, "64M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", f"loop,{options}", image, folder], check=True)
    try:
        yield image
    finally:
        subprocess.run(["umount", folder], check=True)


@contextmanager
def writeback_witness(folder):
    """Leave an unsynced write on a disk of its own, and yield a function that tells if it was written back.

    The kernel writes back to all disks when it reclaims memory, or when any program calls sync.
    """
    mark = os.urandom(16)
    with mounted_ext4(folder) as image:
        (folder / "unsynced").write_bytes(mark)
        yield lambda: mark in image.read_bytes()


def require_ext4(folder):
    found = subprocess.check_output(["findmnt", "-no", "FSTYPE", "-T", folder], text=True).split()[-1]
    if found != "ext4":
        pytest.skip(f"this machine keeps temporary files on {found}, not on ext4")
