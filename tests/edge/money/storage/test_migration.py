"""Totals without charges get them once, when the usage file is opened, and no total changes."""

import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from edge.money.books import read_books
from edge.money.corrections.correction import read_charges
from edge.money.storage import migration, schema
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import Amounts, UsageKey, add_rows, read_totals, writing
from tests.kit import release

DAY = "2027-01-05"
BOB = UsageKey(DAY, "bob", "k", "chat", True)
RECENT = {ChargeKey(BOB, "new", "", Basis.TOKENS): Charge(9, 0, 0, 2, 2, usd=1.0)}


@pytest.mark.parametrize(
    ("by_upstream", "added"),
    [
        pytest.param({}, {"": Charge(7, usd=5)}, id="0.4.0 named no upstream"),
        pytest.param({"old": 5}, {"old": Charge(7, usd=5)}, id="one upstream"),
        pytest.param({"a": 3.5, "b": 1.5}, {"a": Charge(usd=3.5), "b": Charge(usd=1.5)}, id="two upstreams"),
        pytest.param({"a": 3}, {"a": Charge(usd=3), "": Charge(usd=2)}, id="both releases on one day"),
    ],
)
def test_totals_become_charges_once(tmp_path, by_upstream, added):
    with writing(tmp_path / "usage.db") as database:
        entries = Entries()
        for key, charge in RECENT.items():
            entries.charge(key, charge)
        book(database, entries)
        add_rows(database, {BOB: Amounts(2, 16, 0, 0, 2, usd=5.0)})
        database.executemany(f"INSERT INTO spending VALUES ('{DAY}', 'chat', ?, ?)", by_upstream.items())
        books = read_books(database, DAY[:7], {})
    shares = {ChargeKey(BOB, name, "", Basis.SHARE): charge for name, charge in added.items()}
    for _ in range(2):
        with writing(tmp_path / "usage.db") as database:
            database.execute(f"DROP TABLE {migration.MARK}")
        with writing(tmp_path / "usage.db") as database:
            assert read_charges(database, DAY, "chat") == RECENT | shares
            assert read_books(database, DAY[:7], {}) == books


WRITE_AS_0_4_0 = """
import sys
from pathlib import Path
from edge.telemetry.usage_file import Account, Amounts, add_usage
rows = {Account(day, "bob", "k", "chat", True): Amounts(1, 7, usd=5.0) for day in sys.argv[2:]}
add_usage(Path(sys.argv[1]), rows)
"""
KILL_AFTER_THE_FIRST_DAY = """
import os, sys
from pathlib import Path
from edge.money.storage import migration, usage_file
itemise = migration._itemise
migration._itemise = lambda *day: (itemise(*day), os.kill(os.getpid(), 9))
with usage_file.writing(Path(sys.argv[1])):
    pass
"""


@pytest.mark.slow
def test_a_killed_migration_leaves_the_file_of_0_4_0_for_the_next(tmp_path):
    file, days = tmp_path / "usage.db", (DAY, "2027-01-06")
    subprocess.run(
        [sys.executable, "-c", WRITE_AS_0_4_0, file, *days], cwd=release.source("0.4.0"), check=True
    )
    totals = read_totals(file, daily=True)
    assert subprocess.call([sys.executable, "-c", KILL_AFTER_THE_FIRST_DAY, file]) == -9
    with closing(sqlite3.connect(file)) as database:
        assert not schema.has_table(database, "charges")
    for _ in range(2):
        with writing(file) as database:
            for day in days:
                assert list(read_charges(database, day, "chat").values()) == [Charge(7, usd=5)]
            assert database.execute("PRAGMA user_version").fetchone() == (1,)
        assert read_totals(file, daily=True) == totals
