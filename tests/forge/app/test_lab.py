"""Lab discovery for commands run without `--config`."""

from pathlib import Path

import pytest

from forge.app.lab import LabOptions, find
from forge.errors import UsageError


@pytest.mark.parametrize(
    ("files", "of"),
    [
        pytest.param(("forge.yaml",), "forge.yaml", id="this folder's file"),
        pytest.param(("../forge.yaml",), "../forge.yaml", id="else the nearest above"),
        pytest.param(
            ("../forge.yaml", ".forge/state.json"),
            "forge.yaml",
            id="a lab whose file is gone is still itself",
        ),
        pytest.param((), "forge.yaml", id="nothing anywhere: this folder's"),
    ],
)
def test_the_nearest_lab(tmp_path: Path, files: tuple[str, ...], of: str) -> None:
    here = tmp_path / "project" / "lab"
    here.mkdir(parents=True)
    for name in files:
        (here / name).parent.mkdir(exist_ok=True)
        (here / name).touch()
    assert find(LabOptions(), here).config == (here / of).resolve()


def test_lab_discovery_from_a_deleted_directory_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone = tmp_path / "gone"
    gone.mkdir()
    monkeypatch.chdir(gone)
    gone.rmdir()
    with pytest.raises(UsageError, match="FG0419"):
        find(LabOptions())
    assert find(LabOptions(config=tmp_path / "forge.yaml")).root == tmp_path
