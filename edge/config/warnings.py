"""Find the money settings that are valid, but probably leave spending unlimited by mistake."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from edge.config.document import YamlDocument
from edge.config.model import Gateway
from edge.config.problems import ConfigProblem, Path
from edge.config.short_form import BUDGETS
from edge.config.spending import Price

_LOWEST_PRICE: Final = 0.001  # per million tokens; every price per token is lower
_PRICE_NAMES: Final = tuple(f"{name}_price" for name in Price.model_fields)


def find_warnings(document: YamlDocument) -> tuple[ConfigProblem, ...]:
    """Return warnings about empty spending caps, and prices so low that they are probably per token.

    Prices are meant to be per million tokens. The file may be in the short or the full form, and is checked
    as it was written.
    """
    found = []
    for path, value in _scalars(document.value, ()):
        if "set_params" in path or "params" in path:  # the upstream's own fields
            continue
        if value is None and _is_cap(path, document):
            found.append(document.problem(path, "is empty, so it sets no limit"))
        elif isinstance(value, float) and 0 < value < _LOWEST_PRICE and _is_price(path):
            why = f"looks like a price per token; it is in USD per million tokens, so try {value * 1e6:g}"
            found.append(document.problem(path, why))
    return tuple(found)


def idle_limits(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    """Yield a path and a warning for each budget or account of a `usage` filter that limits nothing.

    That is the case when no upstream's spend counts towards it.
    """
    for index, chain in enumerate(gateway.filter_chains):
        for at, entry in enumerate(chain.filters):
            if entry.filter == "usage":
                for path, why in _idle_options(entry.options):
                    yield ("filter_chains", index, "filters", at, *path), why


def _idle_options(options: Mapping[str, object]) -> Iterator[tuple[Path, str]]:
    """Yield the budgets and accounts in one `usage` filter's raw options that limit nothing."""
    if not options.get("upstreams") and not options.get("paid"):
        for name in BUDGETS:
            if options.get(name) is not None:
                yield (name,), "limits nothing, because no upstream has spending"
    used = [value for path, value in _scalars(dict(options), ()) if path[-1] == "account"]
    accounts = options.get("accounts")
    for name in accounts if isinstance(accounts, dict) else ():
        if name not in used:
            yield ("accounts", name), "limits nothing, because no upstream's spending names this account"


def _scalars(value: object, path: Path) -> Iterator[tuple[Path, object]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _scalars(inner, (*path, key))
    elif isinstance(value, list):
        for at, inner in enumerate(value):
            yield from _scalars(inner, (*path, at))
    else:
        yield path, value


def _is_cap(path: Path, document: YamlDocument) -> bool:
    """Return whether a null at *path* is a spending limit or `account` probably left empty by mistake.

    A tenant's budget may be an explicit `null`, so there only a blank value counts.
    """
    is_tenants_budget = len(path) > 1 and path[-2] in BUDGETS
    if is_tenants_budget:
        return path in document.blank
    return bool(path) and path[-1] in (*BUDGETS, "account")


def _is_price(path: Path) -> bool:
    is_in_quota = len(path) > 2 and path[-3] == "prices" and path[-1] in Price.model_fields
    return is_in_quota or (bool(path) and path[-1] in _PRICE_NAMES)
