"""Resource limits and other host facts for `doctor`. A fact that cannot be read is None."""

import os
import platform
import resource
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path

import psutil


def system() -> str:
    return platform.system()


def disk_free(path: Path) -> int | None:
    """Return the free bytes on the file system of *path*, or of its nearest existing parent."""
    for folder in (path, *path.parents):
        try:
            return shutil.disk_usage(folder).free
        except FileNotFoundError:
            continue
        except OSError:
            return None
    return None


def memory_available() -> int | None:
    """Return the available memory in bytes."""
    try:
        return psutil.virtual_memory().available
    except OSError:
        return None


def sysctl(name: str) -> int | None:
    """Read a numeric Linux kernel parameter, such as `fs.inotify.max_user_instances`."""
    try:
        return int(Path("/proc/sys", *name.split(".")).read_text(encoding="ascii"))
    except OSError, ValueError:
        return None


def file_limit() -> int | None:
    """Return the hard limit of open files; None if unlimited."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return None if hard == resource.RLIM_INFINITY else hard


def cgroup_version() -> int | None:
    try:
        names = {entry.name for entry in Path("/sys/fs/cgroup").iterdir()}
    except OSError:
        return None
    return 2 if "cgroup.controllers" in names else 1 if names else None


def missing_programs(wanted: Iterable[tuple[str, str]], extra_path: str = "") -> dict[str, str]:
    """Return the *wanted* programs that are neither on PATH nor in *extra_path*.

    *wanted* has (program, what requires it) pairs, and the result maps each missing program to the latter.
    """
    path = os.pathsep.join(filter(None, (extra_path, os.environ.get("PATH", os.defpath))))
    return {program: who for program, who in wanted if shutil.which(program, path=path) is None}


def not_writable(paths: Iterable[Path]) -> str | None:
    """Describe the first of these directories that cannot be written, or return None if all can.

    For a missing directory, its nearest existing parent is tested.
    """
    for path in paths:
        folder = next((p for p in (path, *path.parents) if p.exists()), path)
        try:
            with tempfile.TemporaryFile(dir=folder):
                pass
        except OSError as error:
            return f"{folder}: {error.strerror or error}"
    return None
