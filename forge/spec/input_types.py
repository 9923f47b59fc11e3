"""Check an input's value against the `type` that it declares."""

import re

from forge.spec.expression import truth_of
from forge.spec.parser.scalars import Scalar
from forge.spec.typed_values import DeclaredInteger, DeclaredNumber

EXPECTED = {"string": "text", "integer": "a whole number", "number": "a number", "boolean": "true or false"}
"""What each type accepts, in the words of an error."""

_INTEGER = re.compile(r"[-+]?[0-9]{1,19}")
_NUMBER = re.compile(r"[-+]?([0-9]{1,19}(\.[0-9]{0,19})?|\.[0-9]{1,19})([eE][-+]?[0-9]{1,2})?")


def typed_value(text: str, type_: str) -> Scalar:
    """Return an input's value in its declared type, or None if the text is not of that type."""
    if type_ == "string":
        return text
    if type_ == "boolean":
        return truth_of(text)
    if _INTEGER.fullmatch(text):
        return DeclaredInteger(text)
    if type_ == "number" and _NUMBER.fullmatch(text):
        return DeclaredNumber.of(float(text), text)
    return None
