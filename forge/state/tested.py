"""Locate the folder through which test processes share a lab; forge/testing/sharing.py describes it."""

import fcntl
import hashlib
from pathlib import Path

from forge.state.lock import host_directory


def sharing_folder(state_dir: Path) -> Path:
    return host_directory() / "tests" / hashlib.sha256(bytes(state_dir)).hexdigest()[:16]


def is_used_by_tests(state_dir: Path) -> bool:
    """Whether a test process is using this lab now."""
    try:
        with (sharing_folder(state_dir) / "users").open("rb") as users:
            fcntl.flock(users, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False


def was_started_by_tests(state_dir: Path) -> bool:
    """Whether tests that are still running have started this lab, and will remove it."""
    return (sharing_folder(state_dir) / "started").exists() and is_used_by_tests(state_dir)
