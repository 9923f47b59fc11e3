"""The output of `praxis-edge usage` and `praxis-edge key list`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from edge.config import document
from edge.config.expand import FilePath, LoadContext
from edge.config.load import load_partial, read_text
from edge.config.short_form import default_usage_file, is_short_form
from edge.filters.api_key_auth.options import ApiKey
from edge.money.bill import Bill
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey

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


def sum_totals(by_file: Iterable[Mapping[UsageKey, Amounts]], *, daily: bool) -> dict[UsageKey, Amounts]:
    """Add up the usage rows of several files, and return them sorted by their `UsageKey`.

    Unless *daily* is set, all days are added together too, and each key's day is empty.
    """
    sums: dict[UsageKey, Amounts] = {}
    for totals in by_file:
        for account, amounts in totals.items():
            row = account if daily else account._replace(day="")  # each file has its own first day of use
            sums.setdefault(row, Amounts()).add(amounts)
    return {row: sums[row] for row in sorted(sums)}


def usage_report(
    totals: Mapping[UsageKey, Amounts], *, as_json: bool, daily: bool = False, bill: Bill | None = None
) -> str:
    """Render the output of `praxis-edge usage`, as a table or JSON, followed by any *bill* of all gateways.

    There is one row for each tenant, key and model, and with *daily* for each day. The paid and estimated
    amounts are parts of a row's totals.
    """
    whole: dict[tuple[str, str, str, str], Amounts] = {}
    paid: dict[tuple[str, str, str, str], Amounts] = {}
    for account, amounts in totals.items():
        names = (account.day if daily else "", account.tenant, account.key, account.model)
        whole.setdefault(names, Amounts()).add(amounts)
        if account.is_paid:
            paid[names] = amounts
    rows = []
    for names, amounts in whole.items():
        row = _usage_row(names[1:], amounts, paid.get(names, Amounts()))
        rows.append({"day": names[0], **row} if daily else row)
    if as_json:
        report: dict[str, object] = {"usage": rows}
        if bill is not None:
            report["bill"] = _bill_json(bill)
        return json.dumps(report) + "\n"
    total = _usage_row(("TOTAL", "", ""), _sum(whole.values()), _sum(paid.values()))
    text = _table_with_total(_USAGE_COLUMNS, rows, total, daily=daily)
    return text if bill is None else f"{text}\n{_bill_text(bill, daily=daily)}"


def _bill_json(bill: Bill) -> dict[str, object]:
    covers = {
        "all_gateways": bill.shared_months,
        "only_this_file": bill.own_months,
        "current": bill.is_current,
    }
    usd = _rounded(_sum(bill.tenants.values()).usd)
    return {"covers": covers, "usd": usd, "tenants": _tenant_rows(bill), "upstreams": _upstream_rows(bill)}


def _bill_text(bill: Bill, *, daily: bool) -> str:
    covers = "Above are this gateway's requests. Below is the bill of all gateways of its store.\n"
    if bill.own_months:
        covers += f"For {', '.join(bill.own_months)}, it has only this gateway's spend.\n"
    if not bill.is_current:
        covers += "It is as of this file's last exchange with the store.\n"
    total = _tenant_row("TOTAL", _sum(bill.tenants.values()))
    tenants = _table_with_total(_TENANT_COLUMNS, _tenant_rows(bill), total, daily=daily)
    total = {"model": "TOTAL", "upstream": None, "usd": sum(bill.upstreams.values(), 0.0)}
    upstreams = _table_with_total(_UPSTREAM_COLUMNS, _upstream_rows(bill), total, daily=daily)
    return f"{covers}\n{tenants}\n{upstreams}"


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
    titles: Mapping[str, str], rows: list[dict[str, object]], total: dict[str, object], *, daily: bool
) -> str:
    columns = dict(titles)
    for row in (*rows, total):
        if row.get("unpriced_requests"):
            columns["unpriced_requests"] = "UNPRICED REQUESTS"
            row["usd"] = row["usd"] or "unpriced"
    if daily:
        total = total | {"day": "TOTAL", next(iter(titles)): None}
        columns = {"day": "DAY"} | columns
    return _table(columns, [*rows, total])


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
    return json.dumps({"keys": rows}) + "\n" if as_json else _table(columns, rows)


def _usage_row(names: tuple[str, str, str], whole: Amounts, paid: Amounts) -> dict[str, object]:
    tenant, key, model = names
    return {
        "tenant": tenant or None,
        "key": key or None,
        "model": model or None,
        "requests": whole.requests,
        "input_tokens": whole.input_tokens,
        "output_tokens": whole.output_tokens,
        "cache_read_tokens": whole.cache_read_tokens,
        "cache_write_tokens": whole.cache_write_tokens,
        "estimated_tokens": whole.estimated_tokens,
        "paid_input_tokens": paid.input_tokens,
        "paid_output_tokens": paid.output_tokens,
        "estimated_usd": _rounded(whole.estimated_usd),
        "unpriced_requests": whole.unpriced_requests,
        "usd": _rounded(whole.usd),
    }


def _sum(rows: Iterable[Amounts]) -> Amounts:
    total = Amounts()
    for row in rows:
        total.add(row)
    return total


def _table(columns: Mapping[str, str], rows: Sequence[Mapping[str, object]]) -> str:
    """Lay out *rows* under the titles of *columns*, with numbers aligned to the right."""
    lines: list[list[str]] = [[] for _ in range(len(rows) + 1)]
    for name, title in columns.items():
        cells = [title, *(_cell(row[name]) for row in rows)]
        width = max(map(len, cells))
        is_number = any(isinstance(row[name], int | float) for row in rows)
        for line, cell in zip(lines, cells, strict=True):
            line.append(cell.rjust(width) if is_number else cell.ljust(width))
    return "".join("  ".join(line).rstrip() + "\n" for line in lines)


def _rounded(usd: float) -> float:
    """Round USD for a report. A corrected sum can be a rounding error below 0, which must not show as -0."""
    return round(usd, 6) + 0.0


def _cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, float):
        return f"{value:.4f}"
    text = str(value)
    # A tenant name can come from a client's token, and must not send control characters to the terminal.
    return text if text.isprintable() else ascii(text)
