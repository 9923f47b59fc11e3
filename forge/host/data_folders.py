"""Guess whether a mounted folder holds a server's data, as opposed to source code or settings."""

import os
import re
from collections.abc import Iterator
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
    return any(data_files(path, target))


def data_files(path: Path, target: str) -> Iterator[Path]:
    """Yield the files and unreadable folders for which `holds_data` is true."""
    is_data_path = bool(_DATA_PATH.search(target)) and not _SETTINGS_PATH.search(target)
    return _find_data(path, _DEPTH, is_any_file_data=is_data_path)


def _find_data(path: Path, depth: int, *, is_any_file_data: bool) -> Iterator[Path]:
    try:
        names = os.listdir(path)  # noqa: PTH208 - `iterdir` raises only later
    except NotADirectoryError:
        if not _SOURCE_FILE.fullmatch(path.name) and (
            is_any_file_data or _DATABASE_FILE.fullmatch(path.name)
        ):
            yield path
    # A database in a container runs as another user and makes its folder private, so an unreadable folder is
    # a sign of data.
    except PermissionError:
        yield path
    except OSError:
        return
    else:
        if depth == 0 and is_any_file_data:
            yield path
        for name in names if depth else ():
            if not _NO_DATA.fullmatch(name):
                yield from _find_data(path / name, depth - 1, is_any_file_data=is_any_file_data)
