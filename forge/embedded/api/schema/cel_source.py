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
    """Return a rule without its comments, after *edit* has changed it with placeholders for its literals."""
    literals: list[str] = []

    def set_aside(literal: re.Match[str]) -> str:
        if literal[0].startswith("//"):
            return ""
        literals.append(literal[0])
        return f"\0{len(literals) - 1}\0"

    code = edit(_LITERAL.sub(set_aside, expression.replace("\0", "\\x00")))
    return _PLACEHOLDER.sub(lambda found: literals[int(found[1])], code)


def outline(code: str) -> str:
    """Return *code*, which has no literals, with `#` for each character that is inside brackets."""
    depth = 0
    shown = []
    for character in code:
        depth -= character in ")]}"
        shown.append("#" if depth > 0 else character)
        depth += character in "([{"
    return "".join(shown)


def split_outside_brackets(code: str, operator: re.Pattern[str]) -> list[str]:
    """Split *code*, which has no literals, into operands with the operators between them."""
    parts = []
    done = 0
    for found in operator.finditer(outline(code)):
        parts += [code[done : found.start()], found[0]]
        done = found.end()
    return [*parts, code[done:]]
