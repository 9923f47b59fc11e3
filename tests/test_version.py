"""The version that the commands print."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.version import Version

import forge
from tests.kit import release


def test_the_version_differs_from_every_release() -> None:
    assert Version(forge.__version__) > max(map(Version, release.COMMITS))


@pytest.mark.long
@pytest.mark.parametrize(
    "name", tomllib.loads((release.ROOT / "pyproject.toml").read_text())["project"]["scripts"]
)
def test_every_command_prints_its_version(name: str) -> None:
    said = subprocess.check_output([Path(sys.executable).with_name(name), "--version"], text=True)
    assert forge.__version__ in said
