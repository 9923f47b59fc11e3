"""A usage file's tables in memory."""

import sqlite3
from contextlib import nullcontext

from edge.money.storage import schema


class MemoryConnection:
    """In place of a UsageConnection. It never commits, so `clear` empties it for the next test."""

    name = "this process"
    found_no_books = False

    def __init__(self):
        self.database = sqlite3.connect(":memory:")
        schema.create(self.database)
        self.database.commit()

    def transaction(self):
        return nullcontext(self.database)

    def clear(self):
        self.database.rollback()

    def close(self):
        self.database.close()
