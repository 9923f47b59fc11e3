"""Locate the folder through which test processes share a lab; forge/testing/sharing.py describes it."""

import fcntl
import hashlib
from pathlib import Path

from forge.state.lock import host_directory


def sharing_folder(state_dir: Path) -> Path:
    return host_directory() / "tests" / hashlib.sha256(bytes(state_dir)).hexdigest()[:16]


def is_used_by_tests(state_dir: Path) -> bool:
    """Whether a test process, or its watchdog, is using this lab now."""
    return _is_locked(sharing_folder(state_dir) / "users")


def is_being_cleaned_up(state_dir: Path) -> bool:
    """Whether the lab's test processes were killed, and their watchdogs have not finished yet."""
    folder = sharing_folder(state_dir)
    return _is_locked(folder / "watched") and not _is_locked(folder / "alive")


def was_started_by_tests(state_dir: Path) -> bool:
    """Whether tests that are still running have started this lab, and will remove it."""
    return (sharing_folder(state_dir) / "started").exists() and is_used_by_tests(state_dir)


def _is_locked(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False
