"""Open the usage file: for a gateway's many transactions, for one, or for reading.

The file uses SQLite's write-ahead log, so a reader never holds up a paid request. A reader that may not write
the folder needs the log's two files to exist, so a gateway leaves them behind, with the log empty.

Everything here blocks, and raises UsageFileError. No connection may cross a fork.
"""

import os
import secrets
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from edge.money.storage import schema, write_ahead_log
from edge.money.storage.write_ahead_log import Header, companion

if TYPE_CHECKING:
    import sqlite3

_LOCK_WAIT_MS: Final = 5000
_VERSION_AND_TABLES: Final = (
    "SELECT user_version, (SELECT count(*) FROM sqlite_master) FROM pragma_user_version"
)
_DEFINITIONS: Final = "SELECT sql FROM sqlite_master ORDER BY name"
_UPSTREAMS_GOT_MORE: Final = "SELECT (SELECT total(usd) FROM spending) > total(usd) + 0.001 FROM usage"


class UsageFileError(Exception):
    """The usage file cannot be used, for the reason in the message."""


class UsageConnection:
    """A long-lived SQLite connection for writing to the usage file.

    It opens the file again after an error, or if the file was replaced.

    Attributes:
        name: A random name, which changes whenever the file is opened.
        found_no_books: True if the last transaction began on a new or empty file, which had no tables.
    """

    def __init__(self, file: Path, *, leaves_log: bool = True) -> None:
        self.name = ""
        self.found_no_books = False
        self._file = file
        self._leaves_log = leaves_log
        self._database: sqlite3.Connection | None = None
        self._status: os.stat_result | None = None
        self._data_version = 0
        self._is_log_empty = False
        self._has_log = False
        self._in_use = threading.Lock()  # a cancelled task closes it while its thread may still write

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Yield the SQLite connection inside a write transaction, which is committed when the block ends.

        Other writers wait meanwhile. An exception rolls the transaction back and closes the connection.
        """
        with self._in_use, _explaining(self._file):
            try:
                database = self._begin()
                changes = database.total_changes
                yield database
                self._commit(database, has_changes=database.total_changes != changes)
            except BaseException:
                self._close()
                raise

    def close(self) -> None:
        with self._in_use:
            self._close()

    def _begin(self) -> sqlite3.Connection:
        if self._database is not None and self._begin_again(self._database):
            self.found_no_books = False
            return self._database
        self._close()
        try:
            if not self._file.exists():
                self._file.touch(0o600)  # private, since it names tenants
            self._status = self._file.stat()
        except OSError as error:
            raise UsageFileError(f"{self._file} cannot be created: {error.strerror}") from None
        _refuse_foreign_log(self._file)
        database = _connect(self._file, "immutable=1" if _is_read_only_and_idle(self._file) else "")
        self._database = database
        self._is_log_empty = False
        self.name = secrets.token_hex(8)
        # This check comes before any write, so that another program's SQLite file is left unchanged.
        self.found_no_books = not _is_set_up(database, self._file)
        with suppress(database.OperationalError):  # it is in use, so the next transaction tries again
            database.execute("PRAGMA journal_mode = WAL")
        write_ahead_log.copy_permissions(self._file, self._status)
        database.execute("BEGIN IMMEDIATE")
        schema.create(database)
        self._data_version = _data_version(database)
        self._has_log = database.execute("PRAGMA journal_mode").fetchone() == ("wal",)
        if self._has_log:
            database.execute("PRAGMA busy_timeout = 0")  # or emptying the log would wait for readers
        return database

    def _begin_again(self, database: sqlite3.Connection) -> bool:
        """Begin a transaction on the open connection. Return False if the file must be reopened.

        That is the case if it was deleted or replaced, has shrunk, or was written other than through SQLite.
        """
        before = self._status
        now = self._note_status()
        if before is None or now is None or now.st_size < before.st_size:
            return False
        try:
            database.execute("BEGIN IMMEDIATE")
        except database.OperationalError:  # another process writes
            database.execute(f"PRAGMA busy_timeout = {_LOCK_WAIT_MS}")
            database.execute("BEGIN IMMEDIATE")
            database.execute("PRAGMA busy_timeout = 0")
        if (now.st_mtime_ns, now.st_size) == (before.st_mtime_ns, before.st_size):
            return True
        self._note_status()  # the other process may have gone on writing during the wait
        version_before = self._data_version
        self._data_version = _data_version(database)
        return self._data_version != version_before

    def _commit(self, database: sqlite3.Connection, *, has_changes: bool) -> None:
        if has_changes:
            write_ahead_log.number_transaction(database)
        database.execute("COMMIT")
        if not self._has_log:
            self._close()
        elif has_changes or not self._is_log_empty:
            self._is_log_empty = write_ahead_log.empty(database)
            self._note_status()

    def _note_status(self) -> os.stat_result | None:
        """Remember and return the usage file's `stat` result; None if it was deleted or replaced."""
        before = self._status
        self._status = None
        with suppress(OSError):
            now = self._file.stat()
            if before is not None and os.path.samestat(before, now):
                self._status = now
                if (now.st_mode, now.st_gid) != (before.st_mode, before.st_gid):
                    write_ahead_log.copy_permissions(self._file, now)
        return self._status

    def _close(self) -> None:
        database = self._database
        if database is None:
            return
        self._database = None
        with closing(database), suppress(database.Error):
            if self._leaves_log and self._note_status() is not None:
                database.rollback()
                # The last connection removes the log's files, unless it is read-only.
                with closing(_connect(self._file, "mode=ro")) as last:
                    last.execute("PRAGMA user_version").fetchall()
                    database.close()


@contextmanager
def writing(file: Path) -> Iterator[sqlite3.Connection]:
    """Open the usage file, and yield its connection for one write transaction."""
    connection = UsageConnection(file, leaves_log=companion(file, "-wal").exists())
    with closing(connection), connection.transaction() as database:
        yield database


@contextmanager
def reading(file: Path) -> Iterator[sqlite3.Connection | None]:
    """Yield a connection for reading the usage file, or None if the file is missing or still empty."""
    if is_missing(file):
        yield None
        return
    options = ""
    # Without write access, SQLite either could not create its log files, or would leave ones that the gateway
    # cannot use. `immutable=1` reads the file without them.
    if _is_read_only_and_idle(file):
        options = "immutable=1"
    elif companion(file, "-wal").exists():
        options = "mode=ro"  # which leaves the log's files in place
    with _explaining(file):
        _refuse_foreign_log(file)
        with closing(_connect(file, options)) as database:
            yield database if _is_set_up(database, file) else None


@contextmanager
def scratch_copy(file: Path) -> Iterator[sqlite3.Connection]:
    """Yield a temporary copy of the usage file, which a report may change.

    The copy has all of this release's tables.
    """
    with _explaining(file):
        import sqlite3

        with closing(sqlite3.connect("", isolation_level=None)) as copy:
            with reading(file) as database:
                if database is not None:
                    database.backup(copy)
            copy.execute("BEGIN")
            schema.create(copy)
            yield copy


def is_missing(file: Path) -> bool:
    """Return whether there is no such file. Raises UsageFileError if this user may not look for it."""
    try:
        file.lstat()
    except PermissionError as error:
        raise UsageFileError(f"{file} cannot be read: {error.strerror}") from None
    except OSError:
        return True
    return False


def is_writable(file: Path) -> bool:
    """Return whether this process may write the file and its directory, where SQLite keeps its log."""
    return os.access(file.parent, os.W_OK) and (not os.path.lexists(file) or os.access(file, os.W_OK))


def _is_read_only_and_idle(file: Path) -> bool:
    """Return whether the usage file is read-only here, and must be opened without SQLite's log files.

    That is so if no write-ahead log or journal has anything to read, and the `-wal` or `-shm` file is missing
    or unreadable.
    """
    if is_writable(file) or is_writable(Path(os.path.realpath(file))):
        return False
    if write_ahead_log.has_content(file) or companion(file, "-journal").exists():
        return False
    return not all(os.access(companion(file, suffix), os.R_OK) for suffix in ("-wal", "-shm"))


def _refuse_foreign_log(file: Path) -> None:
    """Raise UsageFileError if the write-ahead log is from a later state of the file, as after a restore.

    This must run before SQLite mixes the two.
    """
    import sqlite3

    if not write_ahead_log.has_content(file) or not file.stat().st_size:
        return
    is_foreign = False
    first = write_ahead_log.first_logged_header(file)
    with suppress(sqlite3.Error), closing(_connect(file, "immutable=1")) as without_log:
        last = write_ahead_log.last_number(without_log)
        if first.number or last:
            is_foreign = first.number > last + 1 or _is_backup_made_by_sqlite(file, without_log, first)
        else:  # nothing is numbered, so only books that contradict each other can tell
            with closing(_connect(file, "mode=ro")) as with_log:
                (is_foreign,) = with_log.execute(_UPSTREAMS_GOT_MORE).fetchone()
    if is_foreign and first == write_ahead_log.first_logged_header(file):  # or a writer has moved on
        raise UsageFileError(
            f"{file} is older than the log beside it, as after a restore: stop all that has it open, "
            f"then delete {companion(file, '-wal')} and restore the backup again"
        )


def _is_backup_made_by_sqlite(file: Path, without_log: sqlite3.Connection, first: Header) -> bool:
    """Return whether the file is an SQLite backup that does not match the write-ahead log beside it.

    This compares the file's schema version with that in *first*, the log's first header. `VACUUM INTO` gives
    its backup the next version, and `.backup` counts from 1.
    """
    if not first.number:
        return False
    version = int(without_log.execute("PRAGMA schema_version").fetchone()[0])
    if version > first.schema_version:  # a part of the file's own log may have been merged
        return all(version > each.schema_version for each in write_ahead_log.logged_headers(file))
    if first.schema_version <= version + 1:  # a `VACUUM` or a `.restore` in the log adds one
        return False
    with closing(_connect(file, "mode=ro")) as with_log:  # an upgrade adds more, with its tables
        return with_log.execute(_DEFINITIONS).fetchall() == without_log.execute(_DEFINITIONS).fetchall()


def _data_version(database: sqlite3.Connection) -> int:
    """Return a number that changes when another connection writes."""
    return int(database.execute("PRAGMA data_version").fetchone()[0])


def _is_set_up(database: sqlite3.Connection, file: Path) -> bool:
    """Return whether the usage file has been set up, or False if it is empty.

    Raises UsageFileError if it belongs to another program or version.
    """
    version, tables = database.execute(_VERSION_AND_TABLES).fetchone()
    if version == schema.VERSION:
        return True
    if version == 0 and tables == 0:
        return False
    if version == 0 and schema.has_table(database, "usage") and schema.has_table(database, "spending"):
        raise UsageFileError(
            f"{file} has no version, as when it is rebuilt from a dump: "
            f"if so, run sqlite3 {file} 'PRAGMA user_version = {schema.VERSION}'"
        )
    raise UsageFileError(f"{file} is not a usage file of this version: move it away, or name another file")


def _connect(file: Path, options: str) -> sqlite3.Connection:
    import sqlite3

    uri = f"{file.absolute().as_uri()}?{options}"
    wait_s = _LOCK_WAIT_MS / 1000
    return sqlite3.connect(uri, uri=True, timeout=wait_s, isolation_level=None, check_same_thread=False)


@contextmanager
def _explaining(file: Path) -> Iterator[None]:
    """Turn SQLite's errors into UsageFileError."""
    try:
        import sqlite3  # some builds of Python lack it, and a gateway without a usage file runs there too
    except ImportError:
        raise UsageFileError(f"{file} needs a Python with the sqlite3 module") from None
    try:
        yield
    except sqlite3.Error as error:
        raise UsageFileError(f"{file} cannot be used as the usage file: {error}") from None
