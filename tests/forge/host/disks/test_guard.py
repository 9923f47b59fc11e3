"""The guard of the shutdown ioctl. No test here may issue that call: it could stop this machine's disk."""

import ast
import os
from pathlib import Path

import pytest

from forge.host.disks import loop
from tests.forge.kit.disks import mounted_ext4, needs_loop_devices


@pytest.fixture
def disk(tmp_path):
    with mounted_ext4(tmp_path / "disk") as image:
        yield tmp_path / "disk", image


def assert_refused(folder, image, error=loop.WrongDiskError):
    with pytest.raises(error), loop.open_verified(folder, image):
        pass


def test_a_plain_folder_is_refused(tmp_path):
    (tmp_path / "disk.img").touch()
    assert_refused(tmp_path, tmp_path / "disk.img")


@needs_loop_devices
def test_the_images_own_mount_is_accepted(disk):
    folder, image = disk
    with loop.open_verified(folder, image) as descriptor:
        assert os.path.samestat(os.fstat(descriptor), folder.stat())


@needs_loop_devices
def test_another_disk_is_refused_also_behind_a_link(disk, tmp_path):
    folder, image = disk
    with mounted_ext4(tmp_path / "other"):
        assert_refused(tmp_path / "other", image)
    (tmp_path / "link.img").symlink_to(image)
    assert_refused(folder, tmp_path / "link.img")
    (tmp_path / "link").symlink_to(folder)
    assert_refused(tmp_path / "link", image, NotADirectoryError)


@needs_loop_devices
def test_a_new_file_at_the_images_path_is_refused(disk):
    folder, image = disk
    image.unlink()
    image.touch()
    assert_refused(folder, image)


def test_the_only_shutdown_call_gets_the_verified_descriptor():
    source = Path(loop.__file__).read_text()
    blocks = [ast.unparse(node) for node in ast.walk(ast.parse(source)) if isinstance(node, ast.With)]
    guarded = (
        "with open_verified(folder, image) as descriptor:\n    fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN"
    )
    assert any(block.startswith(guarded) for block in blocks)
    assert source.count("_EXT4_IOC_SHUTDOWN") == 2
