"""Find the settings that look like limits but would limit nothing, such as an empty cap.

The file may be in the short or the full form, and is checked as it was written.
"""

from collections.abc import Iterator
from typing import Final

from edge.config.document import YamlDocument
from edge.config.problems import ConfigProblem, Path
from edge.config.short_form import BUDGETS, QUOTA_WINDOWS_S
from edge.config.spending import Price
from grid.contract.spending import LOWEST_PRICE

_PRICE_NAMES: Final = tuple(f"{name}_price" for name in Price.model_fields)
_LIMITS: Final = (*BUDGETS, *QUOTA_WINDOWS_S)
_UPSTREAMS_OWN: Final = frozenset(("set_params", "default_params", "fixed_params", "params"))

type Problems = tuple[ConfigProblem, ...]


def find_mistakes(document: YamlDocument) -> tuple[Problems, Problems]:
    """Return the errors and the warnings about empty limits, and about prices that are probably per token.

    Such a price is an error if the file has a limit in USD, which it would lift.
    """
    errors, low_prices = [], []
    has_limit = False
    for path, value in _scalars(document.value, ()):
        if not path or not _UPSTREAMS_OWN.isdisjoint(path):
            continue
        has_limit |= value is not None and any(name in BUDGETS for name in path[-2:])
        if value is None and path in document.blank and _is_limit(path):
            example = "NAME" if path[-1] == "account" else "100"
            why = f"is empty: write `{path[-1]}: {example}`, or `{path[-1]}: null` for no limit"
            errors.append(document.problem(path, why))
        elif isinstance(value, float) and 0 < value < LOWEST_PRICE and _is_price(path):
            line = f"{path[-1]}: {value * 1e6:g}"
            why = f"looks like a price per token; it is in USD per million tokens, so write `{line}`"
            low_prices.append(document.problem(path, why))
    return ((*errors, *low_prices), ()) if has_limit else (tuple(errors), tuple(low_prices))


def _scalars(value: object, path: Path) -> Iterator[tuple[Path, object]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _scalars(inner, (*path, key))
    elif isinstance(value, list):
        for at, inner in enumerate(value):
            yield from _scalars(inner, (*path, at))
    else:
        yield path, value


def _is_limit(path: Path) -> bool:
    """Return whether *path* is a cap, a budget, a quota or the name of an account."""
    is_quota = path[-1] in ("tokens", "requests") and not {"default", "tenants"}.isdisjoint(path[-3:-1])
    return is_quota or path[-1] == "account" or any(name in _LIMITS for name in path[-2:])


def _is_price(path: Path) -> bool:
    is_in_quota = len(path) > 2 and path[-3] == "prices" and path[-1] in Price.model_fields
    return is_in_quota or (bool(path) and path[-1] in _PRICE_NAMES)
