"""Migrate what earlier releases wrote to the usage file, when it is first opened for writing.

Releases before 0.6.0 wrote totals but no charges, and 0.4.0 did not name the upstream either. The migration
adds those charges, and changes no total. Nothing says whether their USD were reported or computed, so they
get the basis `share`. A table marks the file as migrated: `user_version` stays, because the last release
refuses any other, and may share the file during a restart.
"""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import sqlite3

MARK: Final = "itemised"
"""The empty table that says that every USD of the file's totals has a charge."""

_DRIFT_USD: Final = 1e-6
_NO_UPSTREAM: Final = ""
_DAYS: Final = f"""
    SELECT period, name FROM sums WHERE source IN ('usage', 'charges') AND period NOT LIKE '%-total'
    GROUP BY period, name HAVING total(CASE source WHEN 'usage' THEN amount ELSE -amount END) > {_DRIFT_USD}
"""  # noqa: S608 - only a constant is inserted
_REST_BY_KEY: Final = """
    SELECT tenant, key, is_paid, u.input_tokens - total(c.input_tokens),
        u.output_tokens - total(c.output_tokens), u.cache_read_tokens - total(c.cache_read_tokens),
        u.cache_write_tokens - total(c.cache_write_tokens), u.usd - total(c.usd) AS rest
    FROM usage AS u LEFT JOIN charges AS c USING (day, tenant, key, model, is_paid)
    WHERE day = ? AND model = ? GROUP BY tenant, key, is_paid HAVING rest > 1e-9
"""
_REST_BY_UPSTREAM: Final = """
    SELECT billed_as, s.usd - total(c.usd) AS rest
    FROM spending AS s LEFT JOIN charges AS c USING (day, model, billed_as)
    WHERE day = ? AND model = ? GROUP BY billed_as HAVING rest > 1e-9
"""
_ADD_SPENDING: Final = """
    INSERT INTO spending VALUES (?, ?, ?, ?)
    ON CONFLICT (day, model, billed_as) DO UPDATE SET usd = usd + excluded.usd
"""
_ADD_SHARE: Final = """
    INSERT INTO charges VALUES (?, ?, ?, ?, ?, ?, '', 'share', ?, ?, ?, ?, 0, ?)
    ON CONFLICT (day, tenant, key, model, is_paid, billed_as, account, basis) DO UPDATE SET
        input_tokens = input_tokens + excluded.input_tokens,
        output_tokens = output_tokens + excluded.output_tokens,
        cache_read_tokens = cache_read_tokens + excluded.cache_read_tokens,
        cache_write_tokens = cache_write_tokens + excluded.cache_write_tokens,
        usd = usd + excluded.usd
"""


def migrate(database: sqlite3.Connection) -> None:
    """Add the missing charges and the mark, within the caller's transaction. Blocks."""
    for day, model in database.execute(_DAYS).fetchall():
        _itemise(database, day, model)
    database.execute(f"CREATE TABLE {MARK} (unused)")


def _itemise(database: sqlite3.Connection, day: str, model: str) -> None:
    keys = database.execute(_REST_BY_KEY, (day, model)).fetchall()
    upstreams: dict[str, float] = dict(database.execute(_REST_BY_UPSTREAM, (day, model)).fetchall())
    unnamed_usd = sum(usd for *_, usd in keys) - sum(upstreams.values())
    if unnamed_usd > _DRIFT_USD or not upstreams:
        database.execute(_ADD_SPENDING, (day, model, _NO_UPSTREAM, unnamed_usd))
        upstreams[_NO_UPSTREAM] = upstreams.get(_NO_UPSTREAM, 0.0) + unnamed_usd
    for tenant, key, is_paid, *tokens, usd in keys:
        # It is unknown which key used which upstream, so the USD are divided and the tokens are left out.
        known_tokens = tokens if len(upstreams) == 1 else [0] * len(tokens)
        for billed_as, upstream_usd in upstreams.items():
            share = usd * (upstream_usd / sum(upstreams.values()))
            database.execute(_ADD_SHARE, (day, tenant, key, model, is_paid, billed_as, *known_tokens, share))
