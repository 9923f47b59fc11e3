"""Path confinement and atomic writes of lab files."""

import os
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.host.files import LabFiles


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """environments/lab below tmp_path, with a file in each folder."""
    folder = tmp_path / "environments" / "lab"
    folder.mkdir(parents=True)
    (folder / "own.yaml").write_text("own")
    (tmp_path / "shared.yaml").write_text("shared")
    (tmp_path / "state").mkdir()
    return folder


@pytest.fixture
def files(folder: Path, tmp_path: Path) -> LabFiles:
    return LabFiles(folder, tmp_path / "state")


def test_paths_are_relative_to_the_config_and_dot_forge_is_the_state_directory(
    files: LabFiles, folder: Path, tmp_path: Path
) -> None:
    assert files.read("own.yaml") == b"own"
    assert files.path(".forge/runtime/x") == tmp_path / "state" / "runtime" / "x"
    assert files.config_dir == folder


@pytest.mark.parametrize(
    "path", ["../../shared.yaml", "/etc/passwd", ".forge/../own.yaml", "../lab2/x", "a\x00b"]
)
def test_paths_outside_the_root_are_not_read(files: LabFiles, tmp_path: Path, path: str) -> None:
    with pytest.raises(OperationFailed, match="FG0731"):
        files.read(path)
    with pytest.raises(OperationFailed, match=r"FG0731|FG0756"):
        files.write(path, b"x")
    assert not (tmp_path / "environments" / "lab2").exists()


def test_a_wider_root_allows_more_paths(files: LabFiles) -> None:
    assert files.within("../..").read("../../shared.yaml") == b"shared"
    with pytest.raises(OperationFailed, match="FG0731"):
        files.within("..").read("../../shared.yaml")


def test_a_symlink_out_of_the_root_is_not_followed(files: LabFiles, folder: Path, tmp_path: Path) -> None:
    (folder / "link.yaml").symlink_to(tmp_path / "shared.yaml")
    (folder / "out").symlink_to(tmp_path)
    (folder / "in.yaml").symlink_to("own.yaml")
    (folder / "round").symlink_to("round")
    for path in ("link.yaml", "out/shared.yaml", "round"):
        with pytest.raises(OperationFailed, match="FG0731"):
            files.read(path)
    with pytest.raises(OperationFailed, match="FG0731"):
        files.write("out/new.yaml", b"x")
    assert files.read("in.yaml") == b"own"
    assert not (tmp_path / "new.yaml").exists()


def test_an_unreadable_file_is_reported(files: LabFiles, folder: Path) -> None:
    with pytest.raises(OperationFailed, match=r"FG0732: cannot read 'none\.yaml': No such file"):
        files.read("none.yaml")
    with pytest.raises(OperationFailed, match="FG0732"):
        files.read(".")
    assert not files.exists("none.yaml")
    assert not files.exists("../../shared.yaml")


def test_a_folder_is_listed_by_name(files: LabFiles, folder: Path) -> None:
    (folder / "b").touch()
    (folder / "a").touch()
    assert files.folder(".") == ("a", "b", "own.yaml")
    assert files.folder("own.yaml") is None
    assert files.folder("none") is None


def test_a_file_is_replaced_atomically(files: LabFiles, tmp_path: Path) -> None:
    files.write(".forge/runtime/east/config", b"one", 0o600)
    target = tmp_path / "state" / "runtime" / "east" / "config"
    before = target.stat().st_ino
    files.write(".forge/runtime/east/config", b"two", 0o600)
    assert target.read_bytes() == b"two"
    assert stat.S_IMODE(target.stat().st_mode) == 0o600
    assert target.stat().st_ino != before
    assert os.listdir(target.parent) == ["config"]  # noqa: PTH208 - names are enough


def test_a_link_in_place_of_the_target_is_replaced_and_not_followed(
    files: LabFiles, folder: Path, tmp_path: Path
) -> None:
    (folder / "t").symlink_to(tmp_path / "shared.yaml")
    files.write("t", b"new")
    assert (folder / "t").read_bytes() == b"new"
    assert (tmp_path / "shared.yaml").read_text() == "shared"


def test_a_file_in_place_of_a_directory_is_reported(files: LabFiles) -> None:
    with pytest.raises(OperationFailed, match="FG0756"):
        files.write("own.yaml/below", b"x")


def test_removing_leaves_no_empty_folders_of_the_state(files: LabFiles, folder: Path, tmp_path: Path) -> None:
    files.write(".forge/runtime/east/deep/config", b"x")
    files.remove(".forge/runtime/east/deep/config")
    assert os.listdir(tmp_path / "state") == ["runtime"]  # noqa: PTH208 - names are enough
    assert list((tmp_path / "state" / "runtime").iterdir()) == []
    files.remove(".forge/runtime/east/deep/config")
    files.remove("own.yaml")
    assert list(folder.iterdir()) == []


_LIST_AS_A_USER = """
import os, pathlib, sys
from forge.host.files import LabFiles
from forge.plan.build_context.ignore import DockerIgnore
if os.getuid() == 0:
    os.setresuid(1, 1, 1)
folder = pathlib.Path(sys.argv[1])
print(*[name for name, _ in LabFiles(folder, folder / ".forge").tree(".", DockerIgnore())])
"""


def test_a_tree_has_exactly_the_files_that_can_be_read() -> None:
    with tempfile.TemporaryDirectory() as name:  # another user cannot reach tmp_path
        folder = Path(name)
        for path in ("closed/a", "open/b", "open/secret", "unsearchable/c", "z"):
            (folder / path).parent.mkdir(exist_ok=True)
            (folder / path).touch()
            (folder / path).chmod(0o644)
        modes = {".": 0o755, "open": 0o755, "closed": 0, "open/secret": 0, "unsearchable": 0o444}
        for path, mode in modes.items():
            (folder / path).chmod(mode)
        os.mkfifo(folder / "pipe")
        listed = subprocess.check_output([sys.executable, "-c", _LIST_AS_A_USER, name], text=True)
    assert listed.split() == ["open/b", "z"]
