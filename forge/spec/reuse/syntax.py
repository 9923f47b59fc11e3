"""Regular expressions for `repeat` and `{{ inherited }}`, and the substitution of repeat variables."""

import re
from collections.abc import Callable, Container

REPEAT = r"([A-Za-z][\w-]*) +in +([\w-]+(?:\.[\w-]+)*)"
"""The pattern of a `repeat` value, `NAME in PATH`: a variable and the path of a list."""
INHERITED = r"\{\{ *inherited *\}\}"
"""The pattern of `{{ inherited }}`, a list entry that keeps the entries of the replaced list."""

VARIABLE = re.compile(r"\{\{\s*([\w-]+(?:\.[\w-]+)*)\s*\}\}")
_KEY = re.compile(r"\[([\w-]+(?:\.[\w-]+)*)\]")
_LITERAL_OR_VARIABLE = re.compile(rf'\{{\{{\s*"[^"]*"\s*\}}\}}|{VARIABLE.pattern}')
_TEMPLATE = re.compile(r"\{\{\s*[\w.\[\]-]+\s*\}\}")


def fill(text: str, variables: Container[str], value: Callable[[list[str]], str]) -> str:
    """Substitute the templates in *text* whose dotted path begins with one of *variables*.

    *value* returns the text for a path. Other templates are left for run time. A path may stand inside
    another template, in braces of its own or as a key in brackets.
    """

    def replace(found: re.Match[str], prefix: str = "") -> str:
        words = (found[1] or "").split(".")
        return prefix + value(words) if words[0] in variables else found[0]

    text = _LITERAL_OR_VARIABLE.sub(replace, text)
    return _TEMPLATE.sub(lambda outer: _KEY.sub(lambda key: replace(key, "."), outer[0]), text)
