"""Emulate Go's RE2 regular expressions on Python's engine.

Syntax that differs is translated. `syntax_error` also rejects look-around and backreferences, as RE2 does.
"""

import re
from functools import lru_cache
from typing import Final

LOOKAROUND: Final = re.compile(r"(?<!\\)\(\?(?:=|!|<=|<!|>)")
POSIX: Final = re.compile(r"\[:(\w+):\]")
CLASSES: Final = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "ascii": "\\x00-\\x7f", "blank": "\\t ", "digit": "0-9",
    "cntrl": "\\x00-\\x1f\\x7f", "graph": "!-~", "lower": "a-z", "print": " -~", "space": "\\t-\\r ",
    "punct": "!-/:-@\\[-`{-~", "upper": "A-Z", "word": "0-9A-Za-z_", "xdigit": "0-9A-Fa-f",
}  # fmt: skip
BACKREFERENCE: Final = re.compile(r"(?<!\\)(?:\\\\)*\\[1-9]")


@lru_cache(maxsize=2048)
def compiled(pattern: str) -> re.Pattern[str] | None:
    """Translate an RE2 pattern to Python's syntax and compile it, or return None if that fails.

    Look-around and backreferences, which RE2 lacks, are not rejected here.
    """
    try:
        return re.compile(_translate(pattern), re.ASCII)
    except re.error, KeyError, OverflowError, RecursionError:
        return None


def syntax_error(pattern: str) -> str:
    """Return Go's error message for an invalid pattern, or ""."""
    if found := LOOKAROUND.search(pattern):
        return f"error parsing regexp: invalid or unsupported Perl syntax: `{found.group()}`"
    if found := BACKREFERENCE.search(pattern):
        return f"error parsing regexp: invalid escape sequence: `{found.group()[-2:]}`"
    try:
        re.compile(_translate(pattern), re.ASCII)
    except KeyError as unknown:
        return f"error parsing regexp: invalid character class range: `[:{unknown.args[0]}:]`"
    except OverflowError, RecursionError:
        return "error parsing regexp: expression too large"
    except re.error as error:
        return _go_message(error, pattern)
    return ""


def _translate(pattern: str) -> str:
    """Translate RE2 syntax to Python's. Raises re.error for Python-only syntax.

    The differences are end-of-text anchors, POSIX classes such as [:alpha:], and set operators.
    """
    out: list[str] = []
    at, before, in_class = 0, "", False
    while at < len(pattern):
        piece = pattern[at : at + 2] if pattern[at] == "\\" else pattern[at]
        if in_class and (named := POSIX.match(pattern, at)):
            piece = named.group()
            out.append(CLASSES[named[1]])
        elif in_class:
            out.append(_in_brackets(piece, before))
            in_class = piece != "]"
        else:
            if piece == "+" and before in ("*", "+", "?", "}"):
                raise re.error("multiple repeat", pattern, at)
            # Python's `$` also matches before a final newline, whereas RE2's matches only at the end of the
            # text.
            out.append({"\\z": "\\Z", "$": "\\Z"}.get(piece, piece))
            in_class = piece == "["
        at += len(piece)
        before = piece
    return "".join(out)


def _in_brackets(piece: str, before: str) -> str:
    """Return the character *piece* of a regex character class, escaped if Python would misread it.

    Python reserves `[` and doubled `&`, `~`, `|` and `-` for set operations. *before* is the preceding
    character.
    """
    return f"\\{piece}" if piece == "[" or (piece == before and piece in "&~|-") else piece


def _go_message(error: re.error, pattern: str) -> str:
    at = error.pos or 0
    words = {
        "unterminated character set": f"missing closing ]: `{pattern[at:]}`",
        "missing ), unterminated subpattern": f"missing closing ): `{pattern}`",
        "unbalanced parenthesis": f"unexpected ): `{pattern}`",
        "nothing to repeat": f"missing argument to repetition operator: `{pattern[at : at + 1]}`",
        "multiple repeat": f"invalid nested repetition operator: `{pattern[at - 1 : at + 1]}`",
    }
    return "error parsing regexp: " + words.get(
        error.msg, f"invalid escape sequence: `{pattern[at : at + 2]}`"
    )
