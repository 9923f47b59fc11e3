"""Help text, usage errors and the precedence of global flags."""

import pytest

from forge.cli.main import run
from tests.forge.kit.command_tree import COMMANDS


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_and_flag_has_complete_help(name, capsys, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run([*name.split(), "-h"]) == 0
    text = capsys.readouterr().out
    assert text.startswith(f"Usage: praxis-forge {name}")
    assert "..." not in text.partition("Commands:" if name else "Set up a lab:")[2], "a summary is cut off"
    assert all(part.help for part in (COMMANDS[name], *COMMANDS[name].params))


@pytest.mark.parametrize(
    ("line", "code", "text"),
    [
        ("", 0, "Set up a lab:"),
        ("service", 2, "Commands:"),
        ("--version", 0, "praxis-forge 0."),
        ("stauts", 2, "Did you mean 'status'"),
        ("unpause api", 2, "Use `praxis-forge fault restore SERVICE`"),
        ("-f ci.yaml up", 2, "Use --compose-file FILE"),
        ("up --exit-code-from tests", 2, "praxis-forge test --service"),
        ("run -p 80:80 web", 2, "use --service-ports"),
        ("run -d web", 2, "run `praxis-forge attach`"),
        ("run --env-from-file a web", 2, "Give the service that `env_file`"),
        ("up --no-build --build", 2, "--no-build cannot be combined"),
        ("run --no-build --build web", 2, "--no-build cannot be combined"),
        ("-p shop up", 2, "use --name NAME"),
        ("init", 2, "Did you mean 'config init'?"),
        ("test", 2, "give a command"),
        ("doctor --config no-such.yaml", 2, "FG0100"),
        ("up --paralel 3", 2, "--parallel"),
        ("service stop", 2, "Missing argument"),
    ],
)
def test_usage(line, code, text, capsys) -> None:
    assert run(line.split()) == code
    assert text in capsys.readouterr()[bool(code)]


@pytest.mark.parametrize(
    ("line", "written"),
    [
        ("config init", "variable"),
        ("-c before config init", "before"),
        ("-c before config init -c after", "after"),
    ],
)
def test_the_last_flag_wins_over_the_variable(line, written, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FORGE_CONFIG", "variable")
    assert run(line.split()) == 0
    assert {path.name for path in tmp_path.iterdir()} == {written, "forge.schema.json"}
    assert (tmp_path / written).read_text().startswith("# yaml-language-server: $schema=forge.schema.json\n")


def test_init_includes_all_that_the_flags_choose(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("a.yaml", "b.yaml"):
        (tmp_path / name).write_text("services: {}")
    assert run(["--compose-file=a.yaml", "--compose-file=b.yaml", "--profile=debug", "config", "init"]) == 0
    assert (
        '  - path: ["a.yaml", "b.yaml"]\n    profiles: ["debug"]\n' in (tmp_path / "forge.yaml").read_text()
    )
