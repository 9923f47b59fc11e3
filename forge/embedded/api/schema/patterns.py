"""Emulate Go's RE2 regular expressions on Python's engine.

Syntax that differs is translated. `syntax_error` also rejects look-around and backreferences, as RE2 does.
"""

import re
import sys
import unicodedata
from functools import cache, lru_cache
from itertools import groupby
from typing import Final

LOOKAROUND: Final = re.compile(r"(?<!\\)\(\?(?:=|!|<=|<!|>)")
POSIX: Final = re.compile(r"\[:(\w+):\]")
CLASSES: Final = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "ascii": "\\x00-\\x7f", "blank": "\\t ", "digit": "0-9",
    "cntrl": "\\x00-\\x1f\\x7f", "graph": "!-~", "lower": "a-z", "print": " -~", "space": "\\t-\\r ",
    "punct": "!-/:-@\\[-`{-~", "upper": "A-Z", "word": "0-9A-Za-z_", "xdigit": "0-9A-Fa-f",
}  # fmt: skip
BACKREFERENCE: Final = re.compile(r"(?<!\\)(?:\\\\)*\\[1-9]")
_ESCAPED = r"\\[pP](?:\{\^?\w+\}|[A-Z])|\\x\{[0-9A-Fa-f]{1,6}\}|\\.?"
_TOKEN: Final = re.compile(
    rf"\\Q.*?(?:\\E|\Z)|{_ESCAPED}|\(\?(?P<flags>[ims]+(?:-[ims]+)?|-[ims]+)\)|\(\?<(?=\w)"
    r"|(?P<class>\[\^?+\]?+(?:\[:\w+:\]|\\.|[^\]\\])*+\])|.",
    re.DOTALL,
)
_CLASS_TOKEN: Final = re.compile(rf"\[:\w+:\]|{_ESCAPED}|.", re.DOTALL)
_SET: Final = re.compile(r"\\[dDsSwWpP]|\[:")
_MULTILINE: Final = re.compile(r"\(\?[is]*m")
_CATEGORY: Final = re.compile(r"[LMNPSZC][a-z]?")


class _Untranslatable(Exception):
    """The pattern is valid in RE2, but Python cannot match it."""


@lru_cache(maxsize=2048)
def compiled(pattern: str) -> re.Pattern[str] | None:
    """Translate an RE2 pattern to Python's syntax and compile it, or return None if that fails.

    Look-around and backreferences, which RE2 lacks, are not rejected here.
    """
    try:
        return re.compile(_translate(pattern), re.ASCII)
    except re.error, KeyError, OverflowError, RecursionError, _Untranslatable:
        return None


def syntax_error(pattern: str) -> str:
    """Return Go's error message for an invalid pattern, or ""."""
    if found := LOOKAROUND.search(pattern):
        return f"error parsing regexp: invalid or unsupported Perl syntax: `{found.group()}`"
    if found := BACKREFERENCE.search(pattern):
        return f"error parsing regexp: invalid escape sequence: `{found.group()[-2:]}`"
    try:
        re.compile(_translate(pattern), re.ASCII)
    except _Untranslatable:
        return ""
    except KeyError as unknown:
        return f"error parsing regexp: invalid character class range: `[:{unknown.args[0]}:]`"
    except OverflowError, RecursionError:
        return "error parsing regexp: expression too large"
    except re.error as error:
        return _go_message(error, pattern)
    return ""


def _translate(pattern: str) -> str:
    """Translate RE2 syntax to Python's. Raises re.error for Python-only syntax, and _Untranslatable."""
    out: list[str] = []
    # For each open group, the flags such as `(?i)` that hold until its end. Python has them only as groups.
    flags: list[list[str]] = [[]]
    before = ""
    for token in _TOKEN.finditer(pattern):
        piece = token[0]
        if piece == "+" and before in ("*", "+", "?", "}"):
            raise re.error("multiple repeat", pattern, token.start())
        if piece == "[":
            raise re.error("unterminated character set", pattern, token.start())
        if token["flags"]:
            flags[-1].append(f"(?{token['flags']}:")
            out.append(flags[-1][-1])
        elif piece == "|":
            out += [")" * len(flags[-1]), "|", *flags[-1]]
        elif piece == ")" and len(flags) > 1:
            out.append(")" * (len(flags.pop()) + 1))
        elif piece.startswith("("):
            flags.append([])
            out.append("(?P<" if piece == "(?<" else piece)
        elif token["class"]:
            out.append(_character_class(piece))
        elif piece == "$":
            # Python's `$` also matches before a final newline, whereas RE2's matches only at the end.
            out.append("$" if _MULTILINE.search(pattern) else "\\Z")
        else:
            out.append(_escape(piece, in_class=False))
        before = piece
    return "".join(out) + ")" * len(flags[0])


def _character_class(text: str) -> str:
    opening = "[^" if text.startswith("[^") else "["
    out, before = [opening], ""
    for piece in _CLASS_TOKEN.findall(text[len(opening) : -1]):
        if named := POSIX.fullmatch(piece):
            out.append(CLASSES[named[1]])
        # RE2 reads a hyphen after a class such as `\w` as itself. Python reserves the others.
        elif piece == "[" or (piece == before and piece in "&~|-") or (piece == "-" and _SET.match(before)):
            out.append(f"\\{piece}")
        else:
            out.append(_escape(piece, in_class=True))
        before = piece
    return "".join(out) + "]"


def _escape(piece: str, *, in_class: bool) -> str:
    if piece.startswith("\\Q"):
        return re.escape(piece[2:].removesuffix("\\E"))
    if piece.startswith("\\x{"):
        return f"\\U{piece[3:-1]:0>8}"
    if piece[:2] in ("\\p", "\\P") and len(piece) > 2:
        name = piece[2:].strip("{}")
        ranges = _category(name.removeprefix("^"), is_negated=(piece[1] == "P") != name.startswith("^"))
        return ranges if in_class else f"[{ranges}]"
    return "\\Z" if piece == "\\z" else piece


@cache
def _category(name: str, *, is_negated: bool) -> str:
    """Return the characters of a Unicode category, such as L or Nd, as the ranges of a character class."""
    if not _CATEGORY.fullmatch(name):
        raise _Untranslatable  # Python has no table of scripts, such as Han

    def is_member(point: int) -> bool:
        return unicodedata.category(chr(point)).startswith(name) != is_negated

    runs = (list(points) for is_in, points in groupby(range(sys.maxunicode + 1), is_member) if is_in)
    return "".join(f"\\U{run[0]:08x}-\\U{run[-1]:08x}" for run in runs)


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
