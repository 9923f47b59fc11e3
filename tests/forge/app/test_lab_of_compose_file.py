"""Which lab `--compose-file` selects."""

import pytest

from forge.app.lab import LabOptions, find
from forge.spec.compose.project import ComposeRequest


@pytest.mark.parametrize(("labs", "chosen"), [(["dev"], "dev"), ([".", "dev"], "."), ([], ".")])
def test_the_lab_beside_the_file_counts_only_outside_any_other(tmp_path, labs, chosen):
    (tmp_path / "dev").mkdir()
    for folder in labs:
        (tmp_path / folder / "forge.yaml").touch()
    options = LabOptions(compose=ComposeRequest((str(tmp_path / "dev/x.yml"),), (), ()))
    assert find(options, tmp_path).config == tmp_path / chosen / "forge.yaml"
