"""Which lab `--compose-file` selects."""

import pytest

from forge.app.lab import LabOptions, find
from forge.cli.main import run
from forge.spec.compose.project import ComposeRequest


@pytest.mark.parametrize(("labs", "chosen"), [(["dev"], "dev"), ([".", "dev"], "."), ([], ".")])
def test_the_lab_beside_the_file_counts_only_outside_any_other(tmp_path, labs, chosen):
    (tmp_path / "dev").mkdir()
    for folder in labs:
        (tmp_path / folder / "forge.yaml").touch()
    options = LabOptions(compose=ComposeRequest((str(tmp_path / "dev/x.yml"),), (), ()))
    assert find(options, tmp_path).config == tmp_path / chosen / "forge.yaml"


def test_config_init_includes_the_chosen_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev/x.yml").write_text("services: {db: {image: db}}\n")
    assert run(["--compose-file", "dev/x.yml", "config", "init"]) == 0
    assert "- x.yml" in (tmp_path / "dev/forge.yaml").read_text()
