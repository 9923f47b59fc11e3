"""Help and output of the grid-operator command."""

import asyncio
import os
import re
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from grid.reconcile import settings
from grid.reconcile.arguments import parser
from grid.reconcile.main import main
from grid.sync.main import main as sync
from grid.telemetry import admin

pytestmark = pytest.mark.slow


def test_every_variable_that_is_read_is_in_the_help() -> None:
    read = set(re.findall(r'"(GRID_[A-Z_]+)"', Path(settings.__file__).read_text(encoding="utf-8")))
    assert read == set(re.findall(r"GRID_[A-Z_]+", parser().format_help()))


@pytest.mark.parametrize("command", [main, sync])
def test_each_command_says_its_version(
    command: Callable[[Sequence[str]], int], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="0"):
        command(["--version"])
    assert re.fullmatch(r"grid-(operator|overlay-sync) \S+\n", capsys.readouterr().out)


def test_a_failed_leader_lookup_prints_a_hint(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    asked = ["--kubeconfig", str(tmp_path / "none"), "explain", "--network", "n", "--gateway", "g"]
    assert main(asked) == 1
    assert "kubectl exec" in capsys.readouterr().err


@pytest.mark.long
async def test_an_explanation_that_cannot_be_written_is_no_crash() -> None:
    page = admin.AdminRoute("/explain", lambda _: admin.text("why"), "POST")
    server = await admin.serve([page], "127.0.0.1", 0)
    asked = ["--network", "n", "--gateway", "g", "--url", f"http://127.0.0.1:{server.port}"]
    full = os.open("/dev/full", os.O_WRONLY)
    try:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "grid.reconcile.main", "explain", *asked),
            stdout=full,
            stderr=asyncio.subprocess.PIPE,
        )
        _, said = await process.communicate()
    finally:
        os.close(full)
        await server.close()
    assert process.returncode == 1
    assert said == b"grid-operator: cannot write to standard output: No space left on device\n"
