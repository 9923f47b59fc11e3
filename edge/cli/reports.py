"""The output of `praxis-edge usage` and `praxis-edge key list`."""

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from itertools import batched
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter, ValidationError

from edge.cli.table import BATCH_ROWS, Columns, Table, as_columns, as_rows
from edge.config import document
from edge.config.expand import FilePath, LoadContext
from edge.config.load import load_partial, read_text
from edge.config.short_form import default_usage_file, is_short_form
from edge.filters.api_key_auth.options import ApiKey
from edge.money.bill import Bill
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey
from grid.contract.names import limited_name

type Page = Mapping[UsageKey, Amounts]
"""Rows of a usage report, in their order. The paid and the unpaid part of a row are neighbours."""

_USAGE_COLUMNS = {
    "tenant": "TENANT",
    "key": "KEY",
    "model": "MODEL",
    "requests": "REQUESTS",
    "input_tokens": "INPUT",
    "output_tokens": "OUTPUT",
    "estimated_tokens": "ESTIMATED",
    "paid_input_tokens": "PAID INPUT",
    "paid_output_tokens": "PAID OUTPUT",
    "estimated_usd": "ESTIMATED USD",
    "usd": "USD",
}
_TENANT_COLUMNS = {"tenant": "TENANT", "estimated_usd": "ESTIMATED USD", "usd": "USD"}
_UPSTREAM_COLUMNS = {"model": "MODEL", "upstream": "UPSTREAM", "usd": "USD"}
_KEY_COLUMNS = {"tenant": "TENANT", "id": "KEY", "expires": "EXPIRES", "models": "MODELS"}
_AMOUNTS = [attrgetter(each.name) for each in fields(Amounts)]
_NOTHING = Amounts()


class _Row(NamedTuple):
    """A row of the usage report. `paid` is the part of `whole` that paid upstreams answered."""

    day: str
    tenant: str
    key: str
    model: str
    whole: Amounts
    paid: Amounts


def configured_usage_file(config: Path, environ: Mapping[str, str]) -> Path:
    """Return the path of the usage file that the configuration names, or its default in the short form.

    Raises UsageFileError unless there is exactly one valid path, and ConfigRejected if *config* is
    unreadable.
    """
    value = document.read(str(config), read_text(config)).value
    named: list[object] = []
    if isinstance(value, dict) and is_short_form(value):
        named.append(value.get("usage_file", default_usage_file(str(config))))
    else:
        for chain in load_partial(config, environ).gateway.filter_chains:
            named += [entry.options.get("file") for entry in chain.filters if entry.filter == "usage"]
    context = LoadContext(environ, config.parent.resolve())
    try:
        files = TypeAdapter(set[FilePath]).validate_python(filter(None, named), context=context)
    except ValidationError:
        raise UsageFileError(f"{config} names an invalid usage file: check it with -t") from None
    if len(files) != 1:
        raise UsageFileError(f"{config} names {len(files)} usage files: choose one with --usage-file")
    return Path(files.pop())


def sum_totals(parts: Iterable[Mapping[UsageKey, Amounts]], *, daily: bool) -> dict[UsageKey, Amounts]:
    """Add up sets of usage rows, and return them sorted by their `UsageKey`.

    Unless *daily* is set, all days are added together too, and each key's day is empty. The spellings of an
    email address are one tenant, as they are for limits.
    """
    sums: dict[UsageKey, Amounts] = {}
    for totals in parts:
        for account, amounts in totals.items():
            row = account._replace(day=account.day if daily else "", tenant=limited_name(account.tenant))
            sums.setdefault(row, Amounts()).add(amounts)
    return {row: sums[row] for row in sorted(sums)}


def usage_report(
    pages: Iterable[Page], *, as_json: bool, daily: bool = False, bill: Bill | None = None
) -> Iterator[str]:
    """Yield the output of `praxis-edge usage`, as a table or JSON, followed by any *bill* of all gateways.

    There is one row for each tenant, key and model, and with *daily* for each day. The paid and estimated
    amounts are parts of a row's totals. Only one of the *pages* is held at a time.
    """
    total = _Row("", "TOTAL", "", "", Amounts(), Amounts())

    def batches() -> Iterator[Columns]:
        for page in pages:
            for rows in batched(_rows(page, daily=daily), BATCH_ROWS, strict=False):
                total.whole.add(_sum([row.whole for row in rows]))
                total.paid.add(_sum([row.paid for row in rows if row.paid is not _NOTHING]))
                yield _usage_columns(rows, daily=daily)

    if as_json:
        start = '{"usage": ['
        for number, batch in enumerate(batches()):
            yield (", " if number else start) + json.dumps(as_rows(batch))[1:-1]
            start = ""
        yield start + ("]}\n" if bill is None else f'], "bill": {json.dumps(_bill_json(bill))}}}\n')
    else:
        yield from _table_with_total(
            _USAGE_COLUMNS, batches(), lambda: _usage_columns([total], daily=daily), daily=daily
        )
        if bill is not None:
            yield from _bill_text(bill, daily=daily)


def _rows(page: Page, *, daily: bool) -> list[_Row]:
    """Return one report row for each day, tenant, key and model, with its paid and free usage added up."""
    rows: list[_Row] = []
    previous = None
    for (day, tenant, key, model, is_paid), amounts in page.items():
        names = (day if daily else "", tenant, key, model)
        if names == previous:
            other = rows.pop()
            rows.append(_Row(*names, _sum([other.whole, amounts]), amounts if is_paid else other.paid))
        else:
            rows.append(_Row(*names, amounts, amounts if is_paid else _NOTHING))
        previous = names
    return rows


def _bill_json(bill: Bill) -> dict[str, object]:
    covers = {
        "all_gateways": bill.shared_months,
        "only_this_file": bill.own_months,
        "current": bill.is_current,
    }
    usd = _rounded(_sum(bill.tenants.values()).usd)
    return {"covers": covers, "usd": usd, "tenants": _tenant_rows(bill), "upstreams": _upstream_rows(bill)}


def _bill_text(bill: Bill, *, daily: bool) -> Iterator[str]:
    covers = "Above are this gateway's requests. Below is the bill of all gateways of its store.\n"
    if bill.own_months:
        covers += f"For {', '.join(bill.own_months)}, it has only this gateway's spend.\n"
    if not bill.is_current:
        covers += "It is as of this file's last exchange with the store.\n"
    yield f"\n{covers}\n"
    total = as_columns([_tenant_row("TOTAL", _sum(bill.tenants.values()))])
    yield from _table_with_total(
        _TENANT_COLUMNS, [as_columns(_tenant_rows(bill))], lambda: total, daily=daily
    )
    yield "\n"
    total = {"model": ["TOTAL"], "usd": [sum(bill.upstreams.values(), 0.0)]}
    yield from _table_with_total(
        _UPSTREAM_COLUMNS, [as_columns(_upstream_rows(bill))], lambda: total, daily=daily
    )


def _tenant_rows(bill: Bill) -> list[dict[str, object]]:
    return [
        _dated(day, _tenant_row(tenant, bill.tenants[day, tenant])) for day, tenant in sorted(bill.tenants)
    ]


def _tenant_row(tenant: str, amounts: Amounts) -> dict[str, object]:
    return {
        "tenant": tenant or None,
        "estimated_usd": _rounded(amounts.estimated_usd),
        "unpriced_requests": amounts.unpriced_requests,
        "usd": _rounded(amounts.usd),
    }


def _upstream_rows(bill: Bill) -> list[dict[str, object]]:
    rows = []
    for (day, model, billed_as), usd in sorted(bill.upstreams.items()):
        if not billed_as and not round(usd, 6):  # estimates that were booked again under a name
            continue
        rows.append(
            _dated(day, {"model": model or None, "upstream": billed_as or None, "usd": _rounded(usd)})
        )
    return rows


def _dated(day: str, row: dict[str, object]) -> dict[str, object]:
    return {"day": day, **row} if day else row


def _table_with_total(
    titles: Mapping[str, str], batches: Iterable[Columns], total: Callable[[], Columns], *, daily: bool
) -> Iterator[str]:
    """Lay out the *batches* of rows, and below them the *total*, which is asked for after the last row."""
    columns = {"day": "DAY", **titles} if daily else dict(titles)
    table = Table(columns | {"unpriced_requests": "UNPRICED REQUESTS"})
    has_unpriced = False

    def add(rows: Columns) -> None:
        nonlocal has_unpriced
        if any(counts := rows.get("unpriced_requests", ())):
            has_unpriced = True
            costs = zip(rows["usd"], counts, strict=True)
            rows["usd"] = ["unpriced" if count and not usd else usd for usd, count in costs]
        table.add(rows)

    for batch in batches:
        add(batch)
    add(total() | {"day": ["TOTAL"], next(iter(titles)): [None]} if daily else total())
    return table.text(len(columns) + has_unpriced)


def key_report(
    keys: Iterable[ApiKey], now: float, *, as_json: bool, names: Mapping[str, str] | None = None
) -> str:
    columns = _KEY_COLUMNS | {"name": "NAME"} if names else _KEY_COLUMNS
    rows: list[dict[str, object]] = []
    for key in sorted(keys, key=lambda each: each.tenant):
        row: dict[str, object] = {"tenant": key.tenant, "id": key.id}
        is_expired = now >= key.expires_at
        if as_json:
            row |= {"expires": key.expires, "expired": is_expired, "models": key.models}
        else:
            row["expires"] = f"{key.expires} (expired)" if is_expired else key.expires or "never"
            row["models"] = "all" if key.models is None else ", ".join(key.models)
        if names:
            row["name"] = names.get(key.sha256)
        rows.append(row)
    if as_json:
        return json.dumps({"keys": rows}) + "\n"
    table = Table(columns)
    table.add(as_columns(rows))
    return "".join(table.text(len(columns)))


def _usage_columns(rows: Sequence[_Row], *, daily: bool) -> Columns:
    days, tenants, keys, models, whole, paid = zip(*rows, strict=True)
    columns: Columns = {"day": list(days)} if daily else {}
    return columns | {
        "tenant": [name or None for name in tenants],
        "key": [name or None for name in keys],
        "model": [name or None for name in models],
        "requests": [each.requests for each in whole],
        "input_tokens": [each.input_tokens for each in whole],
        "output_tokens": [each.output_tokens for each in whole],
        "cache_read_tokens": [each.cache_read_tokens for each in whole],
        "cache_write_tokens": [each.cache_write_tokens for each in whole],
        "estimated_tokens": [each.estimated_tokens for each in whole],
        "paid_input_tokens": [each.input_tokens for each in paid],
        "paid_output_tokens": [each.output_tokens for each in paid],
        "estimated_usd": [_rounded(each.estimated_usd) for each in whole],
        "unpriced_requests": [each.unpriced_requests for each in whole],
        "usd": [_rounded(each.usd) for each in whole],
    }


def _sum(rows: Collection[Amounts]) -> Amounts:
    return Amounts(*(sum(map(value_of, rows)) for value_of in _AMOUNTS))


def _rounded(usd: float) -> float:
    """Round USD for a report. A corrected sum can be a rounding error below 0, which must not show as -0."""
    return round(usd, 6) + 0.0 if usd else 0.0
