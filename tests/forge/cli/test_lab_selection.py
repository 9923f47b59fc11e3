"""Read-only commands find a running lab, changing ones never guess, and hints work when pasted."""

import json
import shlex
import sys

import pytest

from forge.cli.main import run
from tests.forge.kit.fake_lab import FakeLab, file
from tests.forge.kit.forked_forge import ForkedForge

FILE = file("name: idle, args: [sleep, '600']") + "  images: [{name: 'app:1', process: []}]\n"


@pytest.fixture
def forge(tmp_path, monkeypatch, capsys):
    """Run a command line in a directory without a lab, and return its output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")

    def call(line: str, code: int = 0) -> str:
        result = run(shlex.split(line))
        out, err = capsys.readouterr()
        assert result == code, out + err
        return err if code else out

    return call


@pytest.fixture
def started(forge, tmp_path):
    """A running lab that needs three flags to select."""
    FakeLab(tmp_path / "my lab").write(FILE)
    command, flags = ForkedForge(tmp_path), ("-c", "my lab", "--state-dir", "state", "--runtime", "embedded")
    command(*flags, "up")
    yield
    run([*flags, "down"])


@pytest.mark.slow
def test_printed_hints_reach_the_lab(forge, started, tmp_path) -> None:
    save_mark = forge("evidence diff", 2).partition("with: praxis-forge ")[2].splitlines()[0]
    assert "marked 1" in forge(save_mark)
    forge(save_mark.partition(" evidence ")[0] + " down")
    assert not (tmp_path / "state").exists()


@pytest.mark.slow
def test_only_read_only_commands_find_the_lab(forge, started, tmp_path) -> None:
    assert "not up" in forge("--non-interactive down --force")
    for line in ("service stop idle", "fault kill idle", "service exec idle true", "service list -c other"):
        assert "FG0401" in forge(line, 2)
    assert "remove" in forge("--dry-run --state-dir state down")
    assert "--dry-run" in forge("--dry-run --state-dir state service stop idle", 2)
    assert "running" in forge("service list --dry-run --non-interactive")
    assert json.loads(forge("status --json"))["data"]["ok"]

    other = FakeLab(tmp_path / "other")
    other.write(file("name: db", name="other"))
    other.up()
    forge("service logs idle")
    assert f"--config {other.lab.config}\n" in forge("service list", 2)

    (tmp_path / "forge.yaml").write_text(FILE)
    assert "the lab is not up" in forge("service logs idle", 2)


def test_hints_use_the_program_path_when_it_is_not_on_path(forge, monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(sys, "argv", [".venv/bin/praxis-forge"])
    assert "`.venv/bin/praxis-forge explain FG0401`" in forge("service list", 2)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("up --name ../up", "lowercase letters"),
        ("up --set canary", "INPUT=VALUE"),
        ("--set COLOUR=canary up --set COLOR=red", 'did you mean "COLOR"'),
        ("up --watch --dry-run", "cannot be combined"),
        ("export logs .", "is not empty"),
    ],
)
def test_bad_arguments_change_nothing(forge, tmp_path, line, message) -> None:
    (tmp_path / "forge.yaml").write_text(FILE + "  inputs: [{name: COLOR}]\n")
    error = forge(line, 2)
    assert message in error
    assert "canary" not in error
    assert not (tmp_path / ".forge").exists()
