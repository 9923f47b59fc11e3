"""Exit codes and timeouts of commands in embedded services."""

import os

import pytest

from forge.errors import OperationFailed
from forge.host.embedded import commands
from forge.host.embedded.commands import ServiceCommand


def command(*argv: str, **env: str) -> ServiceCommand:
    return ServiceCommand(argv, {"PATH": os.environ["PATH"], **env}, "/")


@pytest.mark.parametrize(
    ("code", "ok", "detail"),
    [
        pytest.param(0, True, "exit code 0", id="a success passes"),
        pytest.param(3, False, "exit code 3", id="a failure"),
        pytest.param(-9, False, "exit code 137", id="a signal"),
        pytest.param(None, False, "did not exit within 60 s", id="a timeout"),
    ],
)
def test_a_check_is_judged_by_its_exit_code(code: int | None, ok: bool, detail: str) -> None:
    result = commands.probe_result(code, 60)
    assert (result.ok, result.detail) == (ok, detail)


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
