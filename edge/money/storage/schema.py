"""The tables of the usage file. Releases only add tables, so each can open the others' files.

usage                             totals by day, key and model: see `usage_file`
spending, charges, unpriced       what their USD consist of: see `charges`
reservations, payer_reservations  see `reservations`
shares, run                       what every gateway of a store has spent: see `shares` and `runs`
breakdowns                        which process booked what: see `breakdowns`
sums                              the totals over all tenants, for each day and month
store_files, outage*              what may be spent while the store is down: see `outage`
itemised                          see `migration`
paces                             how fast each upstream generates: see `paces`
sent_names                        what each upstream's model was called there: see `sent_names`

A paid request reads `sums`, so that its check does not slow down with more tenants or days. Triggers maintain
that table, so it stays right when another program writes to the file. Only its rows about accounts, which
have no amount, are written directly: see `month_totals`.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from edge.money.storage import migration

if TYPE_CHECKING:
    import sqlite3

VERSION: Final = 1

WHOLE_MONTH: Final = "-total"
"""The suffix of a whole month's period in `sums`, as in `2027-01-total`. It sorts after the days."""
CORRECTION: Final = "correction:"
"""The prefix of the `writer` column in rows that correct a model's recorded cost.

Gateways exchange these rows through the store, as they exchange their spend.
"""
UNNAMED: Final = "unnamed-"
"""The prefix of the `writer` column for spend that cannot be attributed to a run of the gateway.

A run lasts from one start to the next. Spend from before the file had a `run` table has such a name.
"""

_TABLES: Final = (
    """usage (
        day TEXT, tenant TEXT, key TEXT, model TEXT, is_paid INTEGER,
        requests INTEGER, input_tokens INTEGER, output_tokens INTEGER, cache_read_tokens INTEGER,
        cache_write_tokens INTEGER, estimated_tokens INTEGER, usd REAL,
        PRIMARY KEY (day, tenant, key, model, is_paid)
    ) WITHOUT ROWID""",
    """spending (
        day TEXT, model TEXT, billed_as TEXT, usd REAL, PRIMARY KEY (day, model, billed_as)
    ) WITHOUT ROWID""",
    """charges (
        day TEXT, tenant TEXT, key TEXT, model TEXT, is_paid INTEGER, billed_as TEXT, account TEXT,
        basis TEXT, input_tokens INTEGER, output_tokens INTEGER, cache_read_tokens INTEGER,
        cache_write_tokens INTEGER, long_cache_write_tokens INTEGER, usd REAL,
        PRIMARY KEY (day, tenant, key, model, is_paid, billed_as, account, basis)
    ) WITHOUT ROWID""",
    """unpriced (
        day TEXT, tenant TEXT, key TEXT, model TEXT, is_paid INTEGER, billed_as TEXT, account TEXT,
        basis TEXT, requests INTEGER,
        PRIMARY KEY (day, tenant, key, model, is_paid, billed_as, account, basis)
    ) WITHOUT ROWID""",
    """reservations (
        process INTEGER, day TEXT, model TEXT, billed_as TEXT,
        reserved_usd REAL, charged_usd REAL, since REAL
    )""",
    """payer_reservations (
        process INTEGER, day TEXT, kind TEXT, name TEXT, reserved_usd REAL, charged_usd REAL, since REAL
    )""",
    """shares (
        prefix TEXT, month TEXT, kind TEXT, name TEXT, detail TEXT, day TEXT, writer TEXT,
        version INTEGER, amount REAL,
        PRIMARY KEY (prefix, month, kind, name, detail, day, writer)
    ) WITHOUT ROWID""",
    "run (name TEXT)",
    """breakdowns (
        prefix TEXT, tenant TEXT, key TEXT, day TEXT, writer TEXT, version INTEGER, entries TEXT,
        PRIMARY KEY (prefix, day, tenant, key, writer)
    )""",
    """sums (
        period TEXT, source TEXT, name TEXT, detail TEXT, kind TEXT, owner TEXT, amount REAL,
        PRIMARY KEY (period, source, name, detail, kind, owner)
    ) WITHOUT ROWID""",
)
_PACES: Final = "paces (cluster TEXT, model TEXT, tokens_per_s TEXT, PRIMARY KEY (cluster, model))"
_SENT_NAMES: Final = (
    "sent_names (day TEXT, model TEXT, billed_as TEXT, name TEXT, PRIMARY KEY (day, model, billed_as, name))"
)
_OR_ADD: Final = """
    ON CONFLICT (period, source, name, detail, kind, owner) DO UPDATE SET amount = amount + excluded.amount
"""


class _Sum(NamedTuple):
    """What the rows of a table add to `sums`, in SQL in which `@` stands for the row.

    Attributes:
        table: The name of the table whose rows are summed.
        names: The values of source, name, detail, kind and owner.
        amount: The expression for the amount that a row adds.
        condition: The expression that selects the rows that count.
    """

    table: str
    names: str
    amount: str
    condition: str = "1"


_SHARE_SOURCE: Final = f"CASE WHEN @.writer GLOB '{CORRECTION}*' THEN 'corrections' ELSE 'shares' END"
_SUMS: Final = (
    _Sum("usage", "'usage', @.model, '', '', ''", "@.usd"),
    _Sum("spending", "'spending', @.model, @.billed_as, '', ''", "@.usd"),
    _Sum("charges", "'charges', @.model, @.billed_as, @.basis, @.account", "@.usd"),
    _Sum(
        "shares",
        f"{_SHARE_SOURCE}, @.name, @.detail, @.kind, @.prefix",
        "@.amount",
        "@.prefix != '' AND @.kind != 'tenant'",
    ),
    # It rises with each change of these shares, so `copies` need not read them to notice one.
    _Sum("shares", "'unnamed', '', '', '', @.prefix", "(@.version + 1)", f"@.writer GLOB '{UNNAMED}*'"),
)
_MOVE: Final = "UPDATE OF day, model, billed_as, account, basis, prefix, kind, name, detail, writer"
_PERIODS: Final = ("@.day", f"substr(@.day, 1, 7) || '{WHOLE_MONTH}'")


def create(database: sqlite3.Connection) -> None:
    """Create the usage file's missing tables and migrate it, within the caller's transaction. Blocks."""
    if not has_table(database, "sums"):
        _add_tables(database)
    if not has_table(database, migration.MARK):
        migration.migrate(database)
    database.execute(f"CREATE TABLE IF NOT EXISTS {_PACES}")
    database.execute(f"CREATE TABLE IF NOT EXISTS {_SENT_NAMES} WITHOUT ROWID")
    for table, name in (("usage", "tenant"), ("shares", "name")):  # to find the spellings of an email address
        index = f"{table}_spellings ON {table} (lower({name})) WHERE {name} != lower({name})"
        database.execute(f"CREATE INDEX IF NOT EXISTS {index}")


def _add_tables(database: sqlite3.Connection) -> None:
    database.execute(f"PRAGMA user_version = {VERSION}")
    for table in _TABLES:
        database.execute(f"CREATE TABLE IF NOT EXISTS {table}")
    for number, each in enumerate(_SUMS):
        _add_triggers(database, f"sum_{number}", each)
        days = f"SELECT @.day, {each.names}, {each.amount} FROM @ WHERE {each.condition}"  # noqa: S608
        database.execute(f"INSERT INTO sums {days} {_OR_ADD}".replace("@", each.table))
    months = "SELECT substr(period, 1, 7) || ?, source, name, detail, kind, owner, amount FROM sums WHERE 1"
    database.execute(f"INSERT INTO sums {months} {_OR_ADD}", (WHOLE_MONTH,))


def has_table(database: sqlite3.Connection, name: str) -> bool:
    return database.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchone() is not None


def _add_triggers(database: sqlite3.Connection, name: str, summed: _Sum) -> None:
    def add(suffix: str, event: str, row: str, amount: str, condition: str) -> None:
        trigger = f"CREATE TRIGGER IF NOT EXISTS {name}_{suffix} AFTER {event} ON {summed.table}"
        trigger += f" WHEN {condition} BEGIN"
        for period in _PERIODS:
            trigger += f" INSERT INTO sums VALUES ({period}, {summed.names}, {amount}) {_OR_ADD};"  # noqa: S608
        database.execute(f"{trigger} END".replace("@", row))

    old_amount = summed.amount.replace("@", "old")
    add("insert", "INSERT", "new", summed.amount, summed.condition)
    add("delete", "DELETE", "old", f"-{old_amount}", summed.condition)
    is_changed = f"{summed.amount} != {old_amount} AND {summed.condition}"
    add("update", "UPDATE", "new", f"{summed.amount} - {old_amount}", is_changed)
    add("move_from", _MOVE, "old", f"-{old_amount}", summed.condition)
    add("move_to", _MOVE, "new", old_amount, summed.condition)
