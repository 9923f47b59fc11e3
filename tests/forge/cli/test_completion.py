"""Shell completion of commands, flags and the names in a lab."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from forge.cli.main import run
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.slow

FILE = (
    file("name: web", "name: worker")
    + """\
  clusters: [{name: east, stacks: [base, app]}, {name: west, stacks: [base]}]
  stacks:
    base: {steps: [{type: exec, command: ['true']}]}
    app: {steps: [{type: exec, command: ['true']}]}
"""
)


@pytest.fixture
def complete(tmp_path, monkeypatch, capsys):
    (tmp_path / "forge.yaml").write_text(FILE)
    (tmp_path / "other.yaml").write_text(file("name: db"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))

    def candidates(line: str) -> list[str]:
        monkeypatch.setenv("_PRAXIS_FORGE_COMPLETE", "complete_bash")
        monkeypatch.setenv("COMP_WORDS", f"praxis-forge {line}")
        monkeypatch.setenv("COMP_CWORD", str(len(line.split(" "))))
        assert run([]) == 0
        out, err = capsys.readouterr()
        assert not err
        return out.split()

    return candidates


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("sta", "start status stack"),
        ("up --par", "--parallel"),
        ("up --runtime e", "embedded"),
        ("service logs ", "web worker"),
        ("service stop web wo", "worker"),
        ("service exec we", "web"),
        ("-c other.yaml service start ", "db"),
        ("service start -c other.yaml ", "db"),
        ("service start -c missing.yaml ", ""),
        ("cluster kubectl ", "east west"),
        ("stack apply east ", "app base"),
        ("apply west ", "base"),
        ("fault stop we", "web west"),
    ],
)
def test_candidates(complete, line, expected) -> None:
    assert complete(line) == expected.split()


def test_a_new_service_is_offered_only_to_the_commands_that_create_it(complete, tmp_path) -> None:
    lab = FakeLab(tmp_path)
    lab.write(file("name: api"))
    lab.up()
    lab.write(file("name: api", "name: new"))
    assert complete("service start ") == complete("up ") == ["api", "new"]
    assert complete("logs ") == complete("fault kill ") == ["api"]


def test_names_come_from_the_state_when_the_file_is_broken(complete, tmp_path) -> None:
    lab = FakeLab(tmp_path)
    lab.write(file("name: api"))
    lab.up()
    lab.write("{")
    assert complete("service logs ") == ["api"]


@pytest.mark.parametrize("shell", ["zsh", "fish"])
def test_the_script_is_for_the_named_shell(shell, capsys) -> None:
    assert run(["completion", shell]) == 0
    assert f"_PRAXIS_FORGE_COMPLETE=complete_{shell}" in capsys.readouterr().out


def test_the_script_completes_in_bash(complete) -> None:
    script = """
        eval "$(praxis-forge completion bash)"
        COMP_WORDS=(praxis-forge service logs wo) COMP_CWORD=3
        $(complete -p praxis-forge | sed 's/.*-F //')
        echo "${COMPREPLY[@]}"
    """
    env = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    assert subprocess.check_output(["bash", "-c", script], env=env, text=True) == "worker\n"
