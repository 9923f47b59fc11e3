"""Keep SQLite's write-ahead log from corrupting a backup or a restore of the usage file.

SQLite applies whatever log lies beside a file, even if a backup has since replaced that file. So every
transaction empties the log. A reader's open query or a kill can prevent that. Each transaction therefore
writes a sequence number into the file's header, so that a log from another file can be detected. A backup
that was taken while the log existed can have a matching number, and is recognized by its schema version.

Every function blocks.
"""

import os
import stat
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import sqlite3

# See https://www.sqlite.org/fileformat2.html.
_LOG_HEADER: Final = struct.Struct(">8xI4x8s8x")  # page size, salt
_FRAME: Final = struct.Struct(">I4x8s8x40xI24xI")  # page number, salt, and if it is page 1, the `Header`
_FRAME_HEADER_BYTES: Final = 24
_NUMBERS: Final = 2**31


class Header(NamedTuple):
    """The transaction number and schema version in the usage file's first page."""

    number: int
    schema_version: int


def companion(file: Path, suffix: str) -> Path:
    """Return the path of SQLite's `-wal`, `-shm` or `-journal` file."""
    return Path(os.path.realpath(file) + suffix)


def has_content(file: Path) -> bool:
    """Return whether the SQLite write-ahead log beside *file* exists and is not empty."""
    try:
        return companion(file, "-wal").stat().st_size > 0
    except OSError:
        return False


def last_number(database: sqlite3.Connection) -> int:
    """Return the sequence number of the usage file's last transaction, kept in `PRAGMA application_id`.

    It is 0 if no transaction of the file was numbered.
    """
    return int(database.execute("PRAGMA application_id").fetchone()[0])


def number_transaction(database: sqlite3.Connection) -> None:
    database.execute(f"PRAGMA application_id = {(last_number(database) + 1) % _NUMBERS}")


def logged_headers(file: Path) -> Iterator[Header]:
    """Yield each version of the database header in the write-ahead log of *file*, oldest first."""
    with suppress(OSError, struct.error), companion(file, "-wal").open("rb") as log:
        page_bytes, salt = _LOG_HEADER.unpack(log.read(_LOG_HEADER.size))
        while True:
            frame = log.read(_FRAME_HEADER_BYTES + page_bytes)
            page, frame_salt, schema_version, number = _FRAME.unpack_from(frame)
            if page == 1 and frame_salt == salt:
                yield Header(number, schema_version)


def first_logged_header(file: Path) -> Header:
    """Return the oldest database header in the write-ahead log of *file*, or zeros if it has none."""
    return next(logged_headers(file), Header(0, 0))


def empty(database: sqlite3.Connection) -> bool:
    """Checkpoint SQLite's write-ahead log into the database file, and return whether the log is now empty.

    *database* must have no busy timeout, or this would wait for readers.
    """
    try:
        return not database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
    except database.Error:  # the transactions are safe in the log
        return False


def copy_permissions(file: Path, status: os.stat_result) -> None:
    """Give SQLite's `-wal` and `-shm` files the mode and group of the database, which *status* describes.

    Whoever may read the database must be able to open those files too.
    """
    for suffix in ("-wal", "-shm"):
        with suppress(OSError):
            os.chown(companion(file, suffix), -1, status.st_gid)
            companion(file, suffix).chmod(stat.S_IMODE(status.st_mode))
