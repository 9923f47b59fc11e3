"""Resolve unquoted scalars by the YAML 1.2 core schema (YAML 1.2.2, section 10.3.2).

`no`, `on`, `yes`, `2024-01-01` and `1:30` are strings. To preserve their spelling, so are numbers with a
leading zero (`0755`) and integers of more than 19 digits.
"""

import re

type Scalar = str | int | float | bool | None

_WORDS: dict[str, Scalar] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_DECIMAL = re.compile(r"[-+]?(?:0|[1-9][0-9]{0,18})")
_OCTAL = re.compile(r"0o[0-7]{1,21}")
_HEX = re.compile(r"0x[0-9a-fA-F]{1,16}")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|(?:0|[1-9][0-9]*)(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]{1,3})?")


def resolve(text: str) -> Scalar:
    """Convert an unquoted YAML scalar to null, a boolean, a number or a string.

    `.inf` and `.nan` stay strings, since no field accepts them.
    """
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":  # fast path: cannot be a number
        return text
    if _DECIMAL.fullmatch(text):
        return int(text)
    if _OCTAL.fullmatch(text) or _HEX.fullmatch(text):
        return int(text, 0)
    if len(text) <= 40 and _FLOAT.fullmatch(text) and not text.lstrip("+-").isdigit():
        return float(text)
    return text


class SpelledFloat(float):
    """A number that remembers how it was written, because `1.30` may be a version."""

    text: str

    @classmethod
    def of(cls, value: float, text: str) -> SpelledFloat:
        spelled = cls(value)
        spelled.text = text
        return spelled
