"""`--help` lists every command under a task, and shows no Python types."""

import re

from forge.cli.main import run
from tests.forge.kit.command_tree import COMMANDS


def test_each_command_is_listed_once(capsys):
    assert run(["--help"]) == 0
    text = capsys.readouterr().out
    rows = re.findall(r"(?m)^  ([a-z]+(?:, [a-z]+)?)  +[A-Z]", text)
    listed = [*", ".join(rows).split(", "), *re.findall(r"Alias:\s+`(\w+)", text)]
    assert "up, apply" in rows
    assert sorted(listed) == sorted(
        name for name, command in COMMANDS[""].commands.items() if not command.hidden
    )


def test_an_argument_is_shown_without_its_type(capsys):
    assert run(["fault", "kill", "--help"]) == 0
    assert re.search(r"(?m)^  NAME +A service", capsys.readouterr().out)
