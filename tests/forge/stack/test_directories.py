"""Directory listings are recursive, sorted and bounded."""

from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.host.files import LabFiles
from forge.stack import directories


@pytest.fixture
def files(tmp_path: Path) -> LabFiles:
    for name in (
        "b.yaml",
        "a/z.yml",
        "a/b/c.json",
        "kustomization.yaml",
        "a/.hidden.yaml",
        "README.md",
        "c.yaml",
    ):
        target = tmp_path / "base" / name
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    (tmp_path / "empty").mkdir()
    return LabFiles(tmp_path, tmp_path / "state")


def test_manifests_of_a_folder(files: LabFiles) -> None:
    assert directories.list_manifests("base", files) == (
        "base/a/b/c.json",
        "base/a/z.yml",
        "base/b.yaml",
        "base/c.yaml",
    )
    assert directories.list_manifests("base/README.md", files) == ("base/README.md",), (
        "a file is taken at its word"
    )
    assert directories.list_manifests("none.yaml", files) == ("none.yaml",), (
        "reading it says that it is not there"
    )


def test_everything_in_a_folder(files: LabFiles) -> None:
    assert len(directories.list_files("base", files)) == 7


def test_a_folder_without_manifests_is_refused(files: LabFiles) -> None:
    with pytest.raises(OperationFailed, match="FG0734"):
        directories.list_manifests("empty", files)


def test_a_symlink_loop_terminates(files: LabFiles, tmp_path: Path) -> None:
    (tmp_path / "empty" / "round").symlink_to(tmp_path / "empty")
    with pytest.raises(OperationFailed, match="directories deep"):
        directories.list_files("empty", files)


def test_a_tree_that_is_too_large_is_refused(files: LabFiles, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(directories, "MAX_FILES", 3)
    with pytest.raises(OperationFailed, match="more than 3 files"):
        directories.list_files("base", files)
