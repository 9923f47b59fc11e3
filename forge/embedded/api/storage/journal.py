"""Persist the object store in SQLite (WAL mode), one transaction per write.

Writes are acknowledged after commit. With `synchronous=NORMAL` they survive a process crash, but a power cut
may lose the latest ones. That costs a lab one re-apply, whereas FULL was 20 times slower.
"""

import logging
import sqlite3
from collections.abc import Iterator
from pathlib import Path

from forge.embedded.api import status
from forge.embedded.api.machinery.values import Event, ObjectKey, Record

log = logging.getLogger("forge.embedded.api.journal")  # a stable name: it appears in the JSON log

_TABLES = """
CREATE TABLE IF NOT EXISTS objects (
  resource TEXT, namespace TEXT, name TEXT, version INTEGER NOT NULL, body BLOB NOT NULL,
  PRIMARY KEY (resource, namespace, name)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS events (
  version INTEGER PRIMARY KEY, type TEXT NOT NULL, resource TEXT NOT NULL, namespace TEXT NOT NULL,
  name TEXT NOT NULL, body BLOB NOT NULL, before_version INTEGER, before BLOB);
CREATE TABLE IF NOT EXISTS marks (name TEXT PRIMARY KEY, value INTEGER NOT NULL);
"""


class Journal:
    """The SQLite database that persists a cluster's objects and recent watch events.

    Only one process may use it at a time. The file has mode 0600 because it holds Secrets.
    """

    def __init__(self, path: Path) -> None:
        path.touch(mode=0o600)
        path.chmod(0o600)  # the WAL files inherit this mode
        self._db = sqlite3.connect(path, isolation_level=None)
        self._db.execute("PRAGMA journal_mode=WAL")
        self._db.execute("PRAGMA synchronous=NORMAL")
        self._db.executescript(_TABLES)

    def write(self, event: Event) -> None:
        """Save a watch event, and store or delete its object, in one transaction.

        Raises 500 if SQLite fails, as on a full disk.
        """
        try:
            self._commit(event)
        except sqlite3.Error as error:
            log.error("the store takes no write", extra={"reason": str(error)})
            raise status.internal(f"cannot write to the cluster's store: {error}") from error

    def _commit(self, event: Event) -> None:
        key, record, before = event.record.key, event.record, event.previous
        with self._db:
            self._db.execute("BEGIN IMMEDIATE")
            if event.type == "DELETED":
                self._db.execute("DELETE FROM objects WHERE resource=? AND namespace=? AND name=?", key)
            else:
                row = (*key, record.version, record.body)
                self._db.execute("INSERT OR REPLACE INTO objects VALUES (?,?,?,?,?)", row)
            old = (before.version, before.body) if before else (None, None)
            self._db.execute(
                "INSERT INTO events VALUES (?,?,?,?,?,?,?,?)",
                (record.version, event.type, *key, record.body, *old),
            )

    def trim(self, oldest: int, version: int) -> None:
        """Delete the saved watch events up to and including the resourceVersion *oldest*.

        *oldest* and the store's current resourceVersion *version* are saved too, so that a restart can
        restore both.
        """
        with self._db:
            self._db.execute("BEGIN IMMEDIATE")
            self._db.execute("DELETE FROM events WHERE version<=?", (oldest,))
            marks = [("compacted", oldest), ("version", version)]
            self._db.executemany("INSERT OR REPLACE INTO marks VALUES (?,?)", marks)

    def objects(self) -> Iterator[Record]:
        for resource, namespace, name, version, body in self._db.execute("SELECT * FROM objects"):
            yield Record(ObjectKey(resource, namespace, name), version, body)

    def events(self) -> Iterator[Event]:
        """Yield stored events, oldest first."""
        for row in self._db.execute("SELECT * FROM events ORDER BY version"):
            version, type_, resource, namespace, name, body, before_version, before = row
            key = ObjectKey(resource, namespace, name)
            previous = Record(key, before_version, before) if before is not None else None
            yield Event(type_, Record(key, version, body), previous)

    def mark(self, name: str) -> int:
        """Return the resourceVersion saved as *name* when the event history was last trimmed, or 0.

        `version` is the store's resourceVersion at that time, and `compacted` is the one up to which events
        were deleted.
        """
        row = self._db.execute("SELECT value FROM marks WHERE name=?", (name,)).fetchone()
        return int(row[0]) if row else 0

    def close(self) -> None:
        self._db.close()
