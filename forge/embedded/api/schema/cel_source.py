"""Search and edit the text of a CEL rule outside its string literals and comments."""

import re
from collections.abc import Callable

_LITERAL = re.compile(
    r"""//[^\n]*
    | (?<!\w)(?:[bB]?[rR]|[rR][bB])(?P<raw>'''|\"\"\"|'|").*?(?P=raw)
    | (?P<quote>'''|\"\"\"|'|")(?:\\.|[^\\])*?(?P=quote)""",
    re.VERBOSE | re.DOTALL,
)
_ORDERING = re.compile(r"[<>]=?")
_BRACKET_OR_WEAKER_OPERATOR = re.compile(r"[][(){},:<>]|&&|\|\||[=!]=|(?<!\.)\?|\bin\b")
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


def with_untyped_bounds(code: str) -> str:
    """Return *code*, which has no literals, with `dyn()` around the right side of `<`, `<=`, `>` and `>=`."""
    for operator in reversed(list(_ORDERING.finditer(code))):
        start = operator.end()
        end = _end_of_operand(code, start)
        code = f"{code[:start]} dyn({code[start:end]}) {code[end:]}"
    return code


def _end_of_operand(code: str, start: int) -> int:
    depth = 0
    for token in _BRACKET_OR_WEAKER_OPERATOR.finditer(code, start):
        if token[0] in "([{":
            depth += 1
        elif depth == 0:
            return token.start()
        elif token[0] in ")]}":
            depth -= 1
    return len(code)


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
