"""Find the `usage` filters whose prices are valid, but lead to a charge or a refusal that nobody expects.

The options are read as they were written, since they are validated only when the filter is built.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from edge.config.model import Gateway
from edge.config.problems import Path
from edge.config.vendors import find_listing

_NO_OUTPUT_PRICE: Final = (
    "has an input_price and no output_price, so generated text is unpriced, and is refused under a budget or "
    "cap. Set output_price; for a model that generates no text, `output_price: 0` silences this warning"
)
_BACKGROUND: Final = (
    "books a response with `background: true` at its whole output limit, whatever it really costs. Set "
    "`allow_background: false` in this filter to refuse those at paid APIs, or true to accept that charge"
)

Options = Mapping[str, Any]


def price_warnings(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    """Yield a path and a warning for each missing output price, and for unbounded background charges."""
    entries = [entry for chain in gateway.filter_chains for entry in chain.filters]
    rewrites = [entry.options for entry in entries if entry.filter == "upstream_rewrite"]
    for index, chain in enumerate(gateway.filter_chains):
        for at, entry in enumerate(chain.filters):
            if entry.filter == "usage":
                for path, why in _warnings_of(entry.options, rewrites):
                    yield ("filter_chains", index, "filters", at, *path), why


def _warnings_of(usage: Options, rewrites: Sequence[Options]) -> Iterator[tuple[Path, str]]:
    refusing = _clusters_without_background(rewrites)
    books_background = False
    for path, upstream, spending in _priced_models(usage):
        if _lacks_output_price(upstream, spending):
            yield path, _NO_OUTPUT_PRICE
        # An entry of `paid` names no cluster, so any rewrite that refuses is taken to be meant for it.
        is_refused = upstream["cluster"] in refusing if "cluster" in upstream else bool(refusing)
        books_background |= spending.get("output_price") != 0 and not is_refused
    if books_background and "allow_background" not in usage:
        yield (), _BACKGROUND


def _priced_models(usage: Options) -> Iterator[tuple[Path, Options, Options]]:
    """Yield the path, the description and the `spending` of each entry in `paid` and `upstreams`."""
    paid = usage.get("paid")
    for model, spending in paid.items() if isinstance(paid, dict) else ():
        if isinstance(spending, dict):
            yield ("paid", model), {"model": model}, spending
    for at, upstream in enumerate(_listed(usage, "upstreams")):
        if isinstance(upstream, dict) and isinstance(upstream.get("spending"), dict):
            yield ("upstreams", at, "spending"), upstream, upstream["spending"]


def _lacks_output_price(upstream: Options, spending: Options) -> bool:
    """Return whether only an input price is set, and `genai-prices` does not supply the rest."""
    if spending.get("input_price") is None or spending.get("output_price") is not None:
        return False
    if upstream.get("billing") == "unknown":
        return True
    names = _listed(upstream, "listed_as") or [upstream.get("model")]
    url = upstream.get("url")
    return find_listing(url if isinstance(url, str) else None, [str(name) for name in names]) is None


def _clusters_without_background(rewrites: Sequence[Options]) -> list[object]:
    names = []
    for options in rewrites:
        if options.get("allow_background") is False:
            names += [each.get("name") for each in _listed(options, "clusters") if isinstance(each, dict)]
    return names


def _listed(options: Options, name: str) -> list[Any]:
    value = options.get(name)
    return value if isinstance(value, list) else []
