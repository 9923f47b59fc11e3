"""Exit codes and timeouts of commands in embedded services."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.host.embedded import commands
from forge.host.embedded.commands import ServiceCommand
from tests.forge.kit.processes import is_gone
from tests.kit.eventually import eventually


def command(*argv: str, **env: str) -> ServiceCommand:
    return ServiceCommand(argv, {"PATH": os.environ["PATH"], **env}, "/")


@pytest.mark.parametrize(
    ("argv", "ok", "detail"),
    [
        pytest.param(("true",), True, "exit code 0", id="a success passes"),
        pytest.param(("sh", "-c", "exit 3"), False, "exit code 3", id="a failure"),
        pytest.param(("sh", "-c", "kill -9 $$"), False, "exit code 137", id="a signal"),
    ],
)
def test_a_check_is_judged_by_its_exit_code(argv: tuple[str, ...], ok: bool, detail: str) -> None:
    result = commands.probe(command(*argv), 60)
    assert (result.ok, result.detail) == (ok, detail)


def test_a_check_with_a_missing_program_returns_a_result() -> None:
    result = commands.probe(command("nothing-there"), 60)
    assert not result.ok
    assert "nothing-there" in result.detail


@pytest.mark.slow
def test_a_hung_check_is_killed_with_its_process_group(tmp_path: Path) -> None:
    script = f"sleep 600 & echo $! > {tmp_path}/pid; sleep 600"
    result = commands.probe(command("sh", "-c", script), 2)
    assert (result.ok, result.detail) == (False, "did not exit within 2 s")
    pid = int((tmp_path / "pid").read_text())
    eventually(lambda: is_gone(pid))


def test_a_terminal_command_keeps_its_environment_and_exit_code(capfd: pytest.CaptureFixture[str]) -> None:
    colourful = command("sh", "-c", "echo $COLOUR; exit 4", COLOUR="green")
    assert commands.run_interactive(colourful, tty=False) == 4
    assert capfd.readouterr().out == "green\n"
    assert commands.run_interactive(command("sh", "-c", "kill -15 $$"), tty=False) == 143


def test_an_unstartable_command_is_rejected() -> None:
    with pytest.raises(OperationFailed, match="FG0503") as raised:
        commands.run_interactive(command("nothing-there"), tty=False)
    assert raised.value.why == "No such file or directory"


def test_a_repr_shows_no_environment() -> None:
    assert "hunter2" not in repr(command("true", TOKEN="hunter2"))
