"""Decide which servers in a short-form configuration charge money.

A server bills if it has `spending`, or if `genai-prices` knows its URL. Any other fallback or server with a
key may be a paid relay or the operator's own, and its connection settings do not show which. Without budgets,
its requests are recorded as unpriced. With budgets, the file must say.
"""

from collections.abc import Iterator
from pathlib import PurePath

from edge.config.base_url import parse_base_url
from edge.config.params import COST_PARAMS, OUTPUT_LIMITS, output_limit
from edge.config.problems import Path
from edge.config.short_form import Fallback, Server, ShortForm
from edge.config.short_upstreams import Plain, Sourced, Upstream
from edge.config.spending import Billing, Spending
from grid.contract.listings import find_listing
from grid.contract.vendor_urls import vendor_id


def billed_models(upstream: Upstream, *, has_budgets: bool) -> Iterator[Sourced]:
    """Yield the `usage` filter's entry for each model that *upstream* may bill."""
    url = parse_base_url(upstream.server.url)
    # The key's name tells two accounts at one vendor apart.
    key_name = upstream.server.api_key_env or PurePath(upstream.server.api_key_file or "").name
    for model, server in upstream.entries.items():
        billing = _billing(server, has_budgets=has_budgets)
        if billing is None:
            continue
        sent_as = upstream.models[model]
        entry: Plain = {
            "cluster": upstream.name,
            "model": model,
            "spending": (server.spending or Spending()).model_dump(exclude_defaults=True),
            "billed_as": f"{url.authority}{url.path} {sent_as} {key_name}".rstrip(),
            "output_limit": output_limit(server.set_params, server.drop_params),
            "billing": billing,
            "fixed_params": _fixed_params(server),
            "url": f"{_api_url(server)}?{url.query}".removesuffix("?"),
            # An Azure deployment serves its own model, whatever a request asks for.
            "sent_as": [PurePath(url.path).name, sent_as] if url.query else [sent_as],
        }
        for name, value in server.default_params.items():
            if name in COST_PARAMS or name in OUTPUT_LIMITS:
                entry.setdefault("default_params", {})[name] = value
        if not _is_asked_for_usage(upstream, model, billing):
            entry["request_usage"] = False
        yield Sourced(upstream.sources[model], entry)


def unknown_prices(short: ShortForm) -> Iterator[tuple[Path, str]]:
    """Yield an error for each server that may bill, if there are budgets and nothing says whether it does."""
    if not short.has_budgets:
        return
    for index, model in enumerate(short.models):
        for path, server in model.upstreams():
            may_bill = server.has_key or isinstance(server, Fallback)
            if may_bill and server.spending is None and not vendor_id(_api_url(server)):
                why = (
                    f"budgets cannot limit {parse_base_url(server.url).authority}, because nothing says "
                    "whether it bills. If it is free, add `spending: {input_price: 0, output_price: 0}`, and "
                    "otherwise the same with its prices in USD per million tokens"
                )
                yield ("models", index, *path), why


def _is_asked_for_usage(upstream: Upstream, model: str, billing: Billing) -> bool:
    """Return whether the gateway asks this server to report token usage in streamed answers of *model*.

    It asks by adding `stream_options` to the request. An explicit `request_usage` decides. Otherwise it asks
    if the server is known to accept the field, or if the model has a price.
    """
    server = upstream.entries[model]
    if server.request_usage is not None:
        return server.request_usage
    if upstream.is_asked_for_usage:
        return True
    # A model bills for reasoning tokens that its stream does not show. An estimate from the visible text
    # would miss them, and spend could exceed a limit.
    if billing != "if_listed":
        return billing == "priced"
    url = parse_base_url(server.url)
    return bool(url.query or find_listing(vendor_id(_api_url(server)), [upstream.models[model]]))


def _billing(server: Server, *, has_budgets: bool) -> Billing | None:
    """Return the `usage` filter's billing mode for a server, or None if the server is taken to be free.

    With `priced`, a missing price is an error. `if_listed` uses a price if `genai-prices` lists the model,
    and `unknown` leaves the requests unpriced. A server is taken to be free if it has no `spending`, no API
    key and no known vendor's URL.
    """
    if server.spending is not None:
        return "priced"
    if vendor_id(_api_url(server)):
        return "priced" if has_budgets else "if_listed"
    return "unknown" if server.has_key else None


def _api_url(server: Server) -> str:
    url = parse_base_url(server.url)
    return f"https://{url.authority}{url.path}" if url.is_tls else f"http://{url.address}{url.path}"


def _fixed_params(server: Server) -> Plain:
    """Return the cost-related request fields that the server's `set_params` and `drop_params` change.

    Each maps to the value that is set, or to None if it is dropped.
    """
    params = dict.fromkeys(server.drop_params) | server.set_params
    return {name: value for name, value in params.items() if name in COST_PARAMS}
