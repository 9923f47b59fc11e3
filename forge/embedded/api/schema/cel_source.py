"""Search and edit the text of a CEL rule outside its string literals and comments."""

import re
from collections.abc import Callable

_LITERAL = re.compile(
    r"""//[^\n]*
    | (?<!\w)(?:[bB]?[rR]|[rR][bB])(?P<raw>'''|\"\"\"|'|").*?(?P=raw)
    | (?P<quote>'''|\"\"\"|'|")(?:\\.|[^\\])*?(?P=quote)""",
    re.VERBOSE | re.DOTALL,
)
_PLACEHOLDER = re.compile(r"\0([0-9]+)\0")


def code_of(expression: str) -> str:
    """Return a rule with its literals emptied, so that a search finds only code."""
    return _LITERAL.sub("''", expression)


def with_code_edited(expression: str, edit: Callable[[str], str]) -> str:
    literals: list[str] = []

    def set_aside(literal: re.Match[str]) -> str:
        literals.append(literal[0])
        return f"\0{len(literals) - 1}\0"

    code = edit(_LITERAL.sub(set_aside, expression.replace("\0", "\\x00")))
    return _PLACEHOLDER.sub(lambda found: literals[int(found[1])], code)
