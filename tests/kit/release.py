"""The source tree of the last release, taken from git, for compatibility tests and benchmarks."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

COMMIT = "1ec2a10"
ROOT = Path(__file__).resolve().parents[2]


def unpack(folder: Path) -> Path:
    """Extract the release into *folder*. Skips the test in a shallow clone or a source archive."""
    if shutil.which("git") is None:
        pytest.skip("git is needed to extract the last release")
    archive = subprocess.run(["git", "-C", ROOT, "archive", COMMIT], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"commit {COMMIT} is not in this checkout; try `git fetch --unshallow`")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder
