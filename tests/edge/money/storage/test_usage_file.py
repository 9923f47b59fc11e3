"""Backups, restores and readers of the usage file, and the work that a paid request does in it."""

import json
import os
import shutil
import sqlite3
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from edge.config.spending import Spending
from edge.main import main
from edge.money.caps import Admission, Claim, Reservation, decide
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import Payee, Payer, Tariff
from edge.money.shares import Item, Share, Sharing
from edge.money.storage import schema
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.connection import UsageConnection
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey, read_totals
from edge.money.transaction import Batch, commit, commit_past_month
from tests.kit.guides import blocks

TODAY = "2027-01-28"
PAYEE = Payee("m", "api")
NOBODY = 65534
BACK_UP, RESTORE = blocks("docs/guides/gateway/operations.md#usage", "sh")


class Books:
    """A gateway's side of a usage file."""

    def __init__(self, folder, name="praxis.usage.db"):
        self.file = folder / name
        self.connection = UsageConnection(self.file)
        self.lock = LivenessLock(self.file)
        self.is_first = True

    def buy(self, tenants=("alice",), day=TODAY, claims=(), sharing=None, today=TODAY):
        entries = Entries()
        for tenant in tenants:
            row = UsageKey(day, tenant, "k", "m", is_paid=True)
            entries.count(row, Amounts(1))
            entries.charge(ChargeKey(row, "api", "ours", Basis.TOKENS), Charge(usd=1.0))
        batch = Batch(today, entries, [], list(claims), {PAYEE: "ours"})
        result = commit(
            self.file, self.lock, batch, sharing, is_first=self.is_first, connection=self.connection
        )
        self.is_first = False
        return result

    def close(self):
        self.connection.close()
        self.lock.close()


@pytest.fixture
def books(tmp_path):
    with closing(Books(tmp_path)) as made:
        yield made


def usd(file):
    return sum(row.usd for row in read_totals(file).values())


def claim(reserved_usd, arrived_at=2.0):
    tariff = Tariff("api", PAYEE, Spending(usd_per_month=10**5), PriceList({}))
    row = UsageKey(TODAY, "alice", "k", "m", is_paid=True)
    return Claim(tariff, row, tariff.caps_for("alice"), reserved_usd, Charge(), arrived_at)


def buy_and_stop_beside_a_viewer(books, *, has_open_query):
    with closing(sqlite3.connect(f"{books.file.as_uri()}?mode=ro", uri=True)) as viewer:
        if has_open_query:
            viewer.execute("BEGIN")
        viewer.execute("SELECT * FROM usage").fetchall()
        books.buy()
        books.close()


@pytest.mark.parametrize("later_requests", [1, 5])
@pytest.mark.parametrize("has_open_query", [False, True])
def test_a_backup_that_is_copied_into_place_gives_its_books_or_a_refusal(
    books, tmp_path, has_open_query, later_requests
):
    books.buy()
    backup = shutil.copy(books.file, tmp_path / "backup.db")
    for _ in range(later_requests):
        books.buy()
    buy_and_stop_beside_a_viewer(books, has_open_query=has_open_query)
    assert usd(books.file) == later_requests + 2  # its own log is no reason to refuse
    shutil.copy(backup, books.file)
    if has_open_query:
        for use in (books.buy, lambda: usd(books.file)):
            with pytest.raises(UsageFileError, match=r"delete .*usage\.db-wal"):
                use()
        Path(f"{books.file}-wal").unlink()
    assert books.buy().spend[PAYEE].month == usd(books.file) == 2


def open_query(file):
    viewer = sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True)
    viewer.execute("BEGIN")
    viewer.execute("SELECT * FROM usage").fetchall()
    return closing(viewer)


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize("logged_requests", [0, 1, 3])
@pytest.mark.parametrize("command", ["VACUUM INTO 'backup.db'", ".backup backup.db"])
def test_a_backup_from_the_time_of_the_log_is_refused_beside_it(books, tmp_path, command, logged_requests):
    books.buy()
    with open_query(books.file):
        for _ in range(logged_requests):
            books.buy()
        subprocess.run(["sqlite3", books.file, command], cwd=tmp_path, check=True)
        books.buy()
        books.close()
    shutil.copy(tmp_path / "backup.db", books.file)
    with pytest.raises(UsageFileError, match=r"delete .*usage\.db-wal"):
        books.buy()
    Path(f"{books.file}-wal").unlink()
    assert usd(books.file) == 1 + logged_requests


@pytest.mark.needs("sqlite3")
def test_the_refusals_advice_also_fits_a_restore_that_is_still_in_the_log(books, tmp_path):
    def sqlite(command):
        subprocess.run(["sqlite3", books.file, command], cwd=tmp_path, check=True)

    for name in ("early", "middle", "late"):
        books.buy()
        sqlite(f"VACUUM INTO '{name}'")
    books.close()
    sqlite(".restore early")
    with open_query(books.file):
        sqlite(".restore late")
    with pytest.raises(UsageFileError, match="db-wal and restore the backup again"):
        books.buy()
    Path(f"{books.file}-wal").unlink()
    sqlite(".restore late")
    assert usd(books.file) == 3


@pytest.mark.parametrize("is_partly_merged", [False, True])
@pytest.mark.parametrize("logged_requests", [0, 1])
@pytest.mark.parametrize("sql", ["VACUUM", "ANALYZE", "BEGIN; CREATE TABLE a(x); CREATE TABLE b(x); COMMIT"])
def test_the_files_own_log_may_change_its_schema(books, sql, logged_requests, is_partly_merged):
    books.buy()
    with open_query(books.file) as viewer:
        for _ in range(logged_requests):
            books.buy()
        with closing(sqlite3.connect(books.file)) as administrator:
            administrator.executescript(sql)
        with open_query(books.file):
            if is_partly_merged:
                viewer.rollback()
            books.buy()
            books.close()
    assert usd(books.file) == 2 + logged_requests


@pytest.mark.needs("sqlite3")
def test_the_guides_backup_and_restore_work_beside_an_old_log(books, tmp_path):
    books.buy()
    subprocess.run(BACK_UP, shell=True, cwd=tmp_path, check=True)
    books.buy()
    buy_and_stop_beside_a_viewer(books, has_open_query=True)
    subprocess.run(RESTORE, shell=True, cwd=tmp_path, check=True)
    assert books.buy().spend[PAYEE].month == usd(books.file) == 2


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize("is_running", [True, False])
def test_a_reader_needs_no_right_to_write(is_running):
    with tempfile.TemporaryDirectory() as folder, closing(Books(Path(folder))) as books:
        books.buy()
        books.file.chmod(0o644)
        books.buy()
        if not is_running:
            books.close()
        assert usd(books.file) == 2
        Path(folder).chmod(0o555)
        query = ["sqlite3", "-readonly", books.file, "SELECT sum(usd) FROM usage"]
        assert float(subprocess.check_output(query, user=None if os.getuid() else NOBODY)) == 2


@pytest.mark.parametrize(
    "sharing", [None, Sharing("p", "me", checks_upstreams=True)], ids=["alone", "with a store"]
)
def test_sqlite_takes_no_more_steps_for_more_people(books, sharing):
    def steps_with(people):
        for day in range(1, 29):
            books.buy(["alice", *map(str, range(people))], f"2027-01-{day:02}", sharing=sharing)
        steps = []
        with books.connection.transaction() as database:
            database.set_progress_handler(lambda: steps.append(1), 1)
        books.buy(claims=[claim(1)], sharing=sharing)
        database.set_progress_handler(None, 0)
        return len(steps)

    few = steps_with(1)
    assert 0 < steps_with(30) <= 1.05 * few


@pytest.mark.parametrize(
    "edit", ["UPDATE {} SET usd = 7", "UPDATE {} SET day = '2026-12-31', usd = 3", "DELETE FROM {}"]
)
def test_the_sums_follow_any_writer_and_equal_those_of_an_upgrade(books, edit):
    books.buy(["alice", "bob"])
    books.buy(day="2027-01-01")
    with books.connection.transaction() as database:
        for table in ("usage", "spending", "charges"):
            database.execute(edit.format(table) + " WHERE day = ?", (TODAY,))
        followed = database.execute("SELECT * FROM sums WHERE amount").fetchall()
        database.execute("DROP TABLE sums")
        schema.create(database)
        assert followed == database.execute("SELECT * FROM sums WHERE amount").fetchall() != []


@pytest.mark.parametrize(
    ("reserved_usd", "arrived_at", "verdict"),
    [(10**5, 2.0, Admission.WAIT), (10, 2.0, Admission.ADMITTED), (10**5, 0.5, Admission.ADMITTED)],
)
def test_a_request_passes_an_older_one_only_if_that_still_fits(reserved_usd, arrived_at, verdict):
    place = Reservation(TODAY, PAYEE, 1.0, 0.0, since=1.0)
    verdicts, _ = decide([claim(reserved_usd, arrived_at)], {}, [place], [PAYEE], TODAY)
    assert list(verdicts.values()) == [verdict]


@pytest.mark.parametrize(
    ("upstream", "stated_usd", "counted_usd"),
    [
        pytest.param(PAYEE, 0, 6, id="from before the account"),
        pytest.param(PAYEE, 10, 6, id="stated by two copies"),
        pytest.param(Payee("removed", "x"), 5, 6, id="the account's removed upstream"),
        pytest.param(Payee("removed", "x"), 0, 1, id="another removed upstream"),
    ],
)
def test_an_account_counts_five_dollars_of_a_released_gateway(books, upstream, stated_usd, counted_usd):
    received = [
        Share(Item("upstream", *upstream, TODAY), "old", 1, 5.0),
        Share(Item("account", "ours", "", TODAY), "old", 1, stated_usd),
    ]
    result = books.buy(sharing=Sharing("p", "me", 1, received))
    assert result.spend[Payer("account", "ours")] == (counted_usd, counted_usd)


def test_what_is_booked_after_its_month_has_ended_is_still_shared(books):
    books.buy(sharing=Sharing("p", "january", 1))
    books.buy(sharing=Sharing("p", "february", 1), today="2027-02-01")
    news = commit_past_month(books.connection, "2027-01", Sharing("p", "late", 1))
    assert Share(Item("tenant", "alice", "", TODAY), "late", 1, 1.0) in news
    assert commit_past_month(books.connection, "2027-01", Sharing("p", "late", 2)) == []


@pytest.mark.parametrize("has_breakdowns", [True, False])
def test_a_report_counts_the_past_of_two_copies_once_or_refuses(books, tmp_path, capfd, has_breakdowns):
    books.buy()
    if not has_breakdowns:
        with books.connection.transaction() as database:
            database.execute("DELETE FROM breakdowns")
    shutil.copy(books.file, tmp_path / "copy.db")
    books.buy()
    with closing(Books(tmp_path, "copy.db")) as copy:
        copy.buy()
    code = main(["usage", "--json", "--usage-file", str(books.file), str(copy.file)])
    out, err = capfd.readouterr()
    if has_breakdowns:
        assert [(row["requests"], row["usd"]) for row in json.loads(out)["usage"]] == [(3, 3)]
    else:
        assert (code, out, "these files are copies" in err) == (1, "", True)


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize("written_blocks", [0, 8, 66])
def test_a_killed_backup_harms_neither_the_last_nor_the_next(books, tmp_path, written_blocks):
    books.buy()
    subprocess.run(BACK_UP, shell=True, cwd=tmp_path, check=True)
    books.buy()
    assert subprocess.call(f"ulimit -c 0; ulimit -f {written_blocks}; {BACK_UP}", shell=True, cwd=tmp_path)
    assert usd(tmp_path / "backup.db") == 1
    subprocess.run(BACK_UP, shell=True, cwd=tmp_path, check=True)
    assert usd(tmp_path / "backup.db") == 2


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize(
    "damage",
    [
        "rm backup.db",
        ": > backup.db",
        "truncate -s 32768 backup.db",
        "sqlite3 backup.db 'DELETE FROM usage'",
        """rm backup.db; ulimit -c 0; ulimit -f 66; ! sqlite3 praxis.usage.db "VACUUM INTO 'backup.db'" """,
    ],
)
def test_the_guides_restore_refuses_an_unsound_backup(books, tmp_path, damage):
    books.buy()
    books.close()
    subprocess.run(BACK_UP + damage, shell=True, cwd=tmp_path, check=True)
    assert subprocess.call(RESTORE, shell=True, cwd=tmp_path)
    assert usd(books.file) == 1


def test_a_file_without_tables_is_new(books):
    books.file.touch()
    assert [books.buy().is_new_file for _ in range(2)] == [True, False]


@pytest.mark.needs("sqlite3")
def test_a_file_from_a_dump_opens_after_the_errors_advice(books, tmp_path):
    books.buy()
    subprocess.run("sqlite3 praxis.usage.db .dump | sqlite3 new.db", shell=True, cwd=tmp_path, check=True)
    with pytest.raises(UsageFileError) as refused:
        usd(tmp_path / "new.db")
    subprocess.run(str(refused.value).partition(", run ")[2], shell=True, check=True)
    assert usd(tmp_path / "new.db") == 1
