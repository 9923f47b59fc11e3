"""Locate the folder through which test processes share a lab; forge/testing/sharing.py describes it."""

from __future__ import annotations

import fcntl
import hashlib
from pathlib import Path

from forge.state.lock import host_directory


def sharing_folder(state_dir: Path) -> Path:
    return host_directory() / "tests" / hashlib.sha256(bytes(state_dir)).hexdigest()[:16]


def belongs_to_tests(state_dir: Path) -> bool:
    """Whether tests that are still running have started this lab, and will remove it."""
    folder = sharing_folder(state_dir)
    if not (folder / "started").exists():
        return False
    with (folder / "users").open("ab") as users:
        try:
            fcntl.flock(users, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
