"""Find the `usage` filters whose prices are valid, but lead to a refusal that nobody expects.

The options are read as they were written, since they are validated only when the filter is built.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from edge.config.model import Gateway
from edge.config.problems import Path
from edge.config.vendors import find_listing

_NO_OUTPUT_PRICE: Final = (
    "has an input_price and no output_price, so generated text is unpriced, and is refused under a budget or "
    "cap. Set output_price; for a model that generates no text, `output_price: 0` silences this warning"
)

Options = Mapping[str, Any]


def price_warnings(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    """Yield a path and a warning for each missing output price."""
    for index, chain in enumerate(gateway.filter_chains):
        for at, entry in enumerate(chain.filters):
            if entry.filter == "usage":
                for path, upstream, spending in _priced_models(entry.options):
                    if _lacks_output_price(upstream, spending):
                        yield ("filter_chains", index, "filters", at, *path), _NO_OUTPUT_PRICE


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
    names = _listed(upstream, "listed_as") or [spending.get("listed_as") or upstream.get("model")]
    url = upstream.get("url")
    return find_listing(url if isinstance(url, str) else None, [str(name) for name in names]) is None


def _listed(options: Options, name: str) -> list[Any]:
    value = options.get(name)
    return value if isinstance(value, list) else []
