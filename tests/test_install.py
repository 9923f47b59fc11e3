"""A built wheel holds every template, and an unprivileged user can follow the first-lab guide with it."""

import re

import pytest

from forge.cli.main import run
from forge.spec.load import load
from hatch_build import _bundled_files
from tests.kit.guides import ROOT, first_lab
from tests.kit.installed import installed

pytestmark = pytest.mark.slow

TEMPLATES = sorted(path.parent.name for path in ROOT.glob("environments/*/forge.yaml"))


@pytest.mark.parametrize("name", TEMPLATES)
def test_a_template_is_complete_and_overwrites_nothing(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert run(["config", "init", "--template", name]) == 0
    said = capsys.readouterr().out
    assert "--config" not in said
    assert all(path.name in said for path in tmp_path.iterdir())
    for mentioned in re.findall(r"\S*README.md", (tmp_path / "forge.yaml").read_text()):
        assert (tmp_path / mentioned).is_file()
    if not (tmp_path / "compose.yaml").exists():  # that needs Compose; tests/forge/sweep runs it
        loaded = load(tmp_path / "forge.yaml")
        assert (loaded.warnings, loaded.environment.spec.root) == ((), ".")
    (tmp_path / "forge.yaml").unlink()
    assert run(["config", "init", "--template", name]) == 2
    assert not (tmp_path / "forge.yaml").exists()


@pytest.mark.parametrize("flags", [[], ["--force"], ["--force", "--template", "minimal"]])
def test_init_below_another_lab_writes_in_the_current_folder(flags, tmp_path, monkeypatch):
    (tmp_path / "forge.yaml").write_text("# the parent's")
    (tmp_path / "second").mkdir()
    monkeypatch.chdir(tmp_path / "second")
    assert run(["config", "init", *flags]) == 0
    assert (tmp_path / "forge.yaml").read_text() == "# the parent's"
    assert load(tmp_path / "second/forge.yaml").warnings == ()


def test_a_running_labs_keys_stay_out_of_the_wheel(tmp_path):
    (tmp_path / "labs/.forge").mkdir(parents=True)
    (tmp_path / "labs/.forge/tls.key").touch()
    (tmp_path / "labs/forge.yaml").touch()
    assert list(_bundled_files(tmp_path, ["labs"]).values()) == ["forge/_project/labs/forge.yaml"]


@pytest.mark.long
@pytest.mark.needs("curl")
def test_the_first_lab_guide():
    """tests/e2e/test_grid_edge_kind.py follows it on KIND."""
    init, tour, remove = first_lab()
    with installed("embedded") as user:
        listed = user("! praxis-forge config init --template unknown 2>&1")
        assert all(name in listed for name in TEMPLATES)
        user(init)
        try:
            assert user(tour).count('"chat.completion"') == 2
        finally:
            user(remove)
        assert (user.lab / "e2e-report/junit.xml").is_file()
        assert not (user.lab / ".forge").exists()
