"""Parse and canonicalize resource quantities such as `500m`, `1Gi` and `1e3`.

The canonical form is an integer with the largest lossless suffix of the original format (binary, decimal or
exponent). Values are rounded up to the nearest nano unit.
"""

import re
from fractions import Fraction
from math import ceil
from typing import Final

FORM: Final = re.compile(r"^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$")
NUMBER: Final = re.compile(r"^[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)$")
EXPONENT: Final = re.compile(r"^[eE]([-+]?[0-9]+)$")
DECIMAL: Final = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
BINARY: Final = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
BAD_FORM: Final = (
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)
MIN_EXPONENT: Final = -9
MAX_EXPONENT: Final = 400  # larger exponents are meaningless and expensive to compute


class BadQuantity(ValueError):
    """An invalid quantity, with kube-apiserver's message."""


def parse(text: str) -> Fraction:
    """Parse a quantity, rounding up to the nearest nano unit. Raises BadQuantity."""
    return _split(text)[0]


def canonical(text: str) -> str:
    """Rewrite a resource quantity as kube-apiserver stores it, such as `1Gi` for `1024Mi`.

    Raises BadQuantity.
    """
    value, family = _split(text)
    if value == 0:
        return "0"
    if family == "binary":
        if value.denominator == 1 and abs(value) >= 1024:
            return _binary(value)
        family = "decimal"
    return _decimal(value, exponent=family == "exponent")


def _split(text: str) -> tuple[Fraction, str]:
    if not text:
        raise BadQuantity(BAD_FORM)
    found = FORM.match(text)
    if not found:
        raise BadQuantity(BAD_FORM)
    number, suffix = found.groups()
    if not NUMBER.match(number):
        raise BadQuantity("unable to parse numeric part of quantity")
    factor, family = _factor(suffix)
    return _round_up(Fraction(number) * factor), family


def _factor(suffix: str) -> tuple[Fraction, str]:
    if suffix in BINARY:
        return Fraction(2 ** BINARY[suffix]), "binary"
    if suffix in DECIMAL:
        return _power(DECIMAL[suffix]), "decimal"
    if (found := EXPONENT.match(suffix)) and abs(int(found[1])) <= MAX_EXPONENT:
        return _power(int(found[1])), "exponent"
    raise BadQuantity("unable to parse quantity's suffix")


def _power(exponent: int) -> Fraction:
    return Fraction(10) ** exponent


def _round_up(value: Fraction) -> Fraction:
    """Round away from zero to the nearest nano unit."""
    scaled = abs(value) * 10**-MIN_EXPONENT
    up = Fraction(ceil(scaled), 10**-MIN_EXPONENT)
    return up if value >= 0 else -up


def _binary(value: Fraction) -> str:
    whole = int(value)
    fits = [s for s, power in BINARY.items() if whole % (1 << power) == 0]
    return f"{whole >> BINARY[fits[-1]]}{fits[-1]}" if fits else str(whole)


def _decimal(value: Fraction, *, exponent: bool) -> str:
    for suffix, power in reversed(DECIMAL.items()):
        scaled = value / _power(power)
        if scaled.denominator == 1:
            return f"{scaled.numerator}" + (f"e{power}" if exponent and power else "" if exponent else suffix)
    return str(value)
