"""The source trees of the releases, taken from git, for compatibility tests and benchmarks."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

COMMITS = {
    "0.1.0": "1ec2a10",
    "0.2.0": "a47c2d8",
    "0.3.0": "1c9654ef",
    "0.4.0": "4e28afab",
    "0.5.0": "6e5584b4",
    "0.6.0": "42abb900",
    "0.7.0": "ac96ed28",
    "0.8.0": "9e4175f3",
    "0.9.0": "46abba73",
    "0.10.0": "57fd2b1f",
    "0.11.0": "65f9947e",
    "0.12.0": "7292ca22",
    "0.13.0": "6f94f4c3",
    "0.14.0": "93a2255c",
    "0.15.0": "fabb90f0",
}
OLDEST, *BETWEEN, NEWEST = COMMITS
VERSIONS = [OLDEST, *(pytest.param(version, marks=pytest.mark.long) for version in BETWEEN), NEWEST]
"""The parameters of a test that runs each release. CI runs the oldest and the newest."""
ROOT = Path(__file__).resolve().parents[2]
_PIDFD_CALLS = """\
import _signal, ctypes, os

def call(*arguments):
    result = ctypes.CDLL(None, use_errno=True).syscall(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result

os.pidfd_open = lambda pid, flags=0: call(434, pid, flags)
_signal.pidfd_send_signal = lambda fd, number, *_: call(424, fd, int(number), None, 0)
"""
"""Two system calls that the oldest release needs, and that conda-forge's Python lacks."""


def since(first: str) -> list[str]:
    """Return the releases from *first* on."""
    versions = list(COMMITS)
    return versions[versions.index(first) :]


def newest_in_ci(first: str) -> list:
    """Return the parameters of a test that runs each release from *first* on, of which CI runs the newest."""
    *older, newest = since(first)
    return [*(pytest.param(version, marks=pytest.mark.long) for version in older), newest]


def source(version: str) -> Path:
    """Return a release's tree, to read and to run. Tests share it and its bytecode; `unpack` makes one to edit."""
    caches = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    tree = caches / "praxis-grid" / "releases" / COMMITS[version]
    if not tree.exists():
        tree.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=tree.parent) as scratch:
            unpacked = unpack(Path(scratch, "tree"), version)
            try:
                unpacked.rename(tree)
            except OSError:
                if not tree.exists():  # otherwise another worker was faster
                    raise
    return tree


def unpack(folder: Path, version: str = "0.1.0") -> Path:
    """Extract a release into *folder*. Skips the test in a shallow clone or a source archive."""
    if shutil.which("git") is None:
        pytest.skip("git is needed to extract a release")
    commit = COMMITS[version]
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"commit {commit} is not in this checkout; try `git fetch --unshallow`")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    if version == OLDEST and not hasattr(os, "pidfd_open"):
        with (folder / "forge/__init__.py").open("a") as package:
            package.write(_PIDFD_CALLS)
    if version == "0.4.0":  # Python 3.15 takes SQLite's timeout only by name
        module = folder / "edge/telemetry/usage_file.py"
        module.write_text(module.read_text().replace("(file, _LOCK_WAIT_S,", "(file, timeout=_LOCK_WAIT_S,"))
    return folder
