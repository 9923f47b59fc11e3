"""If the gateway cannot be compiled, it still installs and reports why it is slow."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.edge.kit.in_process_gateway import write
from tests.edge.test_edge_main import TEXT, next_line, started

ROOT = Path(__file__).parents[1]


@pytest.mark.long
@pytest.mark.parametrize(
    ("wish", "says"),
    [
        pytest.param("auto", "(interpreted: there was no C compiler (/none/cc))", id="if it can"),
        pytest.param("", "(interpreted: PRAXIS_COMPILE=1 was not set for the install)", id="as it comes"),
        pytest.param("0", "(interpreted)", id="as was wished"),
    ],
)
def test_a_wheel_without_a_compiler_is_pure_and_says_why(tmp_path: Path, wish: str, says: str) -> None:
    argv = [sys.executable, "-m", "edge", "--version"]
    done = subprocess.run(argv, cwd=installed(tmp_path, wish), capture_output=True, text=True, check=True)
    assert done.stdout.endswith(f" {says}\n")
    assert "PRAXIS_COMPILE=1" in done.stderr


@pytest.mark.long
def test_the_gateway_logs_a_warning_when_not_compiled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(installed(tmp_path, "auto"))
    with started(write(tmp_path, TEXT.format(body="one"))) as process:
        line = next_line(process, "not compiled: a request costs twice the CPU")
    assert (line["level"], line["reason"]) == ("warning", "there was no C compiler (/none/cc)")
    assert "PRAXIS_COMPILE=1" in line["note"]


def test_the_build_fails_when_compilation_is_required(tmp_path: Path) -> None:
    done = build(tmp_path, "1")
    assert (done.returncode, list(tmp_path.iterdir())) == (1, [])
    assert "there was no C compiler (/none/cc)" in done.stderr


def installed(folder: Path, wish: str) -> Path:
    """Return the package directory of a wheel built without a compiler."""
    assert build(folder, wish).returncode == 0
    (wheel,) = folder.glob("*-none-any.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder / "installed")
    return folder / "installed"


def build(folder: Path, wish: str) -> subprocess.CompletedProcess[str]:
    """Run the build as an installer would, with no compiler available."""
    argv = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(folder)]
    environ = {**os.environ, "CC": "/none/cc", "PRAXIS_COMPILE": wish}
    return subprocess.run(argv, cwd=ROOT, env=environ, capture_output=True, text=True, check=False)
