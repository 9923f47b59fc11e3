"""Guess whether a mounted folder holds a server's data, as opposed to source code or settings."""

import os
import re
from pathlib import Path

_DATA_PATH = re.compile(r"^/(var/lib|bitnami)/|(data|/db|/storage|/store)(/|$)")
_SETTINGS_PATH = re.compile(r"/(dashboards|provisioning|migrations|conf|conf\.d)(/|$)")
_DATABASE_FILE = re.compile(r"PG_VERSION|ibdata1|WiredTiger|.*\.(rdb|aof|db|sqlite3?|duckdb)")
_NO_DATA = re.compile(r"\.git.*|\.keep|\.forge|\.?venv|node_modules|[._].*cache_*")
_SOURCE_FILE = re.compile(r"(?!.*(dump|backup)).*\.(sql|prisma|sh|py|rb|js|ts|go)|README.*")
"""Matches the names of source files, which do not count as data.

Migration tools mount such files at paths like /db.
"""
_DEPTH = 4


def holds_data(path: Path, target: str) -> bool:
    """Return whether a mounted *path* seems to hold a server's data.

    It does if it has a database's files or an unreadable folder, or if it is mounted at a *target* such as
    /data and has a file other than source code and caches.
    """
    is_data_path = bool(_DATA_PATH.search(target)) and not _SETTINGS_PATH.search(target)
    return _has_data(path, _DEPTH, is_any_file_data=is_data_path)


def _has_data(path: Path, depth: int, *, is_any_file_data: bool) -> bool:
    try:
        names = os.listdir(path)  # noqa: PTH208 - `iterdir` raises only later
    except NotADirectoryError:
        if _SOURCE_FILE.fullmatch(path.name):
            return False
        return is_any_file_data or _DATABASE_FILE.fullmatch(path.name) is not None
    # A database in a container runs as another user and makes its folder private, so an unreadable folder is
    # a sign of data.
    except PermissionError:
        return True
    except OSError:
        return False
    if depth == 0:
        return is_any_file_data
    return any(
        _has_data(path / name, depth - 1, is_any_file_data=is_any_file_data)
        for name in names
        if not _NO_DATA.fullmatch(name)
    )
