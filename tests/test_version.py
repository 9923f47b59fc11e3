"""The version that the commands print."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.version import Version

from praxis_version import VERSION
from tests.kit import release


def test_the_version_differs_from_every_release() -> None:
    assert Version(VERSION) > max(map(Version, release.COMMITS))


@pytest.mark.long
@pytest.mark.parametrize(
    "name", tomllib.loads((release.ROOT / "pyproject.toml").read_text())["project"]["scripts"]
)
def test_every_command_prints_its_version(name: str) -> None:
    said = subprocess.check_output([Path(sys.executable).with_name(name), "--version"], text=True)
    assert VERSION in said
