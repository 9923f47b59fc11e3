"""Decide which servers in a short-form configuration charge money, and warn where that is unclear.

A server bills if it has `spending`, or if `genai-prices` knows its URL. Any other server with a key may be a
paid relay or the operator's own, and its connection settings do not show which. Without budgets, its requests
are recorded as unpriced.

Budgets need an assumption, and a warning states it. A fallback is assumed to bill, since it is declared as a
third party. So is an https server without `ca_file` whose model has a listed price: 0.6.0 limited those, and
an upgrade must not lift a limit. The rest are assumed to be free.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePath

from edge.config.base_url import parse_base_url
from edge.config.params import COST_PARAMS, OUTPUT_LIMITS, output_limit
from edge.config.problems import Path
from edge.config.short_form import Fallback, Server, ShortForm
from edge.config.short_upstreams import Plain, Sourced, Upstream
from edge.config.spending import Billing, Spending
from edge.config.vendors import find_listing, find_vendor, find_vendor_by_alias

_ADVICE = "Add `spending: {input_price: 0, output_price: 0}` if it is free, or else the same with its prices"


def billed_models(upstream: Upstream, *, has_budgets: bool) -> Iterator[Sourced]:
    """Yield the `usage` filter's entry for each model that *upstream* may bill."""
    url = parse_base_url(upstream.server.url)
    # The key's name tells two accounts at one vendor apart.
    key_name = upstream.server.api_key_env or PurePath(upstream.server.api_key_file or "").name
    for model, server in upstream.entries.items():
        billing = _billing(server, upstream.models[model], has_budgets=has_budgets)
        if billing is None:
            continue
        spending = server.spending or Spending()
        entry: Plain = {
            "cluster": upstream.name,
            "model": model,
            "spending": spending.model_dump(exclude_defaults=True),
            "billed_as": f"{url.authority}{url.path} {upstream.models[model]} {key_name}".rstrip(),
            "output_limit": output_limit(server.set_params, server.drop_params),
            "billing": billing,
            "fixed_params": _fixed_params(server),
        }
        for name, value in server.default_params.items():
            if name in COST_PARAMS or name in OUTPUT_LIMITS:
                entry.setdefault("default_params", {})[name] = value
        if not _is_asked_for_usage(upstream, model, billing, has_budgets=has_budgets):
            entry["request_usage"] = False
        if spending.input_price is None or spending.output_price is None:
            entry["url"] = _api_url(server)
            entry["listed_as"] = _listed_names(server, upstream.models[model])
        yield Sourced(upstream.sources[model], entry)


def billing_warnings(short: ShortForm) -> Iterator[tuple[Path, str]]:
    """If there are budgets, yield a warning for each server whose prices the gateway has to guess."""
    if not short.has_budgets:
        return
    for index, model in enumerate(short.models):
        for path, server in model.upstreams():
            assumption = _assumption(server, model.name_at(server))
            if assumption is not None:
                host = parse_base_url(server.url).authority
                yield ("models", index, *path), f"{host} has no spending, {assumption}. {_ADVICE}"


def _is_asked_for_usage(upstream: Upstream, model: str, billing: Billing, *, has_budgets: bool) -> bool:
    """Return whether the gateway asks this server to report token usage in streamed answers of *model*.

    It asks by adding `stream_options` to the request. An explicit `request_usage` decides. Otherwise it asks
    if the server is known to accept the field, if the model has a price, or if budgets apply to a server that
    is assumed to bill.
    """
    server = upstream.entries[model]
    if server.request_usage is not None:
        return server.request_usage
    if upstream.is_asked_for_usage:
        return True
    if billing == "unknown":
        return False
    # A model bills for reasoning tokens that its stream does not show. An estimate from the visible text
    # would miss them, and spend could exceed a limit.
    if server.spending is not None or has_budgets:
        return True
    return find_listing(_api_url(server), _listed_names(server, upstream.models[model])) is not None


def _billing(server: Server, model: str, *, has_budgets: bool) -> Billing | None:
    """Return the `usage` filter's billing mode for a server, or None if the server is taken to be free.

    With `priced`, a missing price is an error. `if_listed` uses a price if `genai-prices` lists the model,
    and `unknown` leaves the requests unpriced. A server is taken to be free if it has no `spending`, no API
    key and no known vendor's URL.
    """
    is_fallback = isinstance(server, Fallback)
    if server.spending is not None:
        return "priced"
    if find_vendor(_api_url(server)) is not None:
        # With budgets, a missing price is an error. It is only a warning for the kinds of server that an
        # earlier release accepted without a price, so that their gateways still start after an upgrade.
        has_always_needed_price = server.has_key and (is_fallback or not server.ca_file)
        return "priced" if has_budgets and has_always_needed_price else "if_listed"
    if find_vendor_by_alias(_api_url(server)) is not None:
        return "if_listed"
    if not server.has_key:
        return None
    return "if_listed" if has_budgets and _is_assumed_to_bill(server, model) else "unknown"


def _is_assumed_to_bill(server: Server, model: str) -> bool:
    """Return whether budgets assume that a server with a key and an unknown vendor bills for *model*."""
    if isinstance(server, Fallback):
        return True
    if server.ca_file or not parse_base_url(server.url).is_tls:
        return False
    return find_listing(_api_url(server), _listed_names(server, model)) is not None


def _assumption(server: Server, model: str) -> str | None:
    """Return the warning text that says which price the budgets assume for *model* at *server*.

    Return None if no assumption is needed.
    """
    billing = _billing(server, model, has_budgets=True)
    if billing == "unknown":
        return "so it is assumed to be free: its requests are unpriced, and budgets do not limit them"
    if billing != "if_listed":
        return None
    url = _api_url(server)
    listing = find_listing(url, _listed_names(server, model))
    if listing is None:
        return f"and {model!r} has no listed price: it is assumed to bill, but its requests use up no budget"
    if find_vendor(url) is None and listing.provider is not find_vendor_by_alias(url):
        return f"so it is assumed to bill {listing.vendor}'s prices for {listing.model}"
    return None


def _api_url(server: Server) -> str:
    url = parse_base_url(server.url)
    return f"{'https' if url.is_tls else 'http'}://{url.authority}{url.path}"


def _listed_names(server: Server, model: str) -> list[str]:
    """Return the model names to look up in the price list.

    An Azure deployment's name comes first, because it serves its own model whatever a request asks for.
    """
    url = parse_base_url(server.url)
    return [PurePath(url.path).name, model] if url.query else [model]


def _fixed_params(server: Server) -> Plain:
    """Return the cost-related request fields that the server's `set_params` and `drop_params` change.

    Each maps to the value that is set, or to None if it is dropped.
    """
    params = dict.fromkeys(server.drop_params) | server.set_params
    return {name: value for name, value in params.items() if name in COST_PARAMS}
