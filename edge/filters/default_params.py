"""Decide which of the configured default parameters, such as `max_tokens`, a request is given.

The same decision is used to rewrite the request body and to estimate the tokens to reserve for it.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from edge.config.params import OUTPUT_LIMITS
from edge.filters.json_object import fold_key
from edge.telemetry.model_calls import output_limit_names

LIMIT_KEYS: Final = frozenset(map(fold_key, (*OUTPUT_LIMITS, "n_predict")))  # llama.cpp prefers its own


def missing_defaults(defaults: Mapping[str, object], given: Iterable[str], path: bytes) -> dict[str, object]:
    """Return the default parameters that the request did not set itself.

    *given* has the request's parameter names. All names of the output token limit count as one parameter, and
    a default limit is given the name that the API at *path* uses, or is left out if that API has no such
    limit.
    """
    taken = {fold_key(name) for name in given}
    limit_names = output_limit_names(path)
    missing = {}
    for name, value in defaults.items():
        if fold_key(name) not in LIMIT_KEYS:
            if fold_key(name) not in taken:
                missing[name] = value
        elif limit_names and taken.isdisjoint(LIMIT_KEYS):
            missing[name if name in limit_names else limit_names[0]] = value
    return missing
