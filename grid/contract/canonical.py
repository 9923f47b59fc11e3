"""Canonical JSON (RFC 8785) for content digests."""

from typing import Any

import rfc8785

# The largest integer up to which a double is exact (RFC 7493, 2.2).
MAX_SAFE_INTEGER = 2**53 - 1


def canonical(value: Any) -> bytes:
    """Serialise a JSON value canonically. Raises ValueError for NaN, infinities and lone surrogates."""
    try:
        return rfc8785.dumps(value)
    except rfc8785.IntegerDomainError:
        return rfc8785.dumps(_round_integers(value))


def number(value: float) -> str:
    """Format a float as canonical JSON does, following ECMAScript's Number::toString."""
    return canonical(value).decode()


def _round_integers(value: Any) -> Any:
    """Return a JSON value with integers beyond 2**53 - 1 converted to floats.

    The canonicalization library rejects such integers, but unknown overlay fields may have any.
    """
    if isinstance(value, dict):
        return {key: _round_integers(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_round_integers(item) for item in value]
    if isinstance(value, int) and abs(value) > MAX_SAFE_INTEGER:
        try:
            return float(value)
        except OverflowError:
            raise ValueError("number is out of range for a double") from None
    return value
