"""Tell a generated password or token from words and numbers, where no name says which it is.

No list of names knows `STRIPE_SK`, `httpHeaderValue1` or `mysql -p`. Text that people write seldom has a rare
pair of letters, a change of case, a digit next to a letter or an odd symbol. Random text is full of those,
whatever its alphabet.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise, starmap

from forge.spec.redaction.names import is_secret_name
from forge.spec.redaction.values import MASK

_SHORTEST = 8
_LONG_RUN = 12
_COMMON = (
    "abcdgilmnprstuy baeilosu caehiklortu daeiorsu eacdefglmnprstvwx faefioru geinrs haeio "
    "iabcdefglmnoprstvz kes ladeilostuy maeiops nacdefginostuv obcdlmnoprstuvw paeiloprstu qu "
    "racdegimnorstuy sacehiopstuy tacehilorstuy ubceilmnprst vaei waei xpt ze"
)
"""Each letter, and then the letters that often follow it in English and in the names of programs."""
_OCCASIONAL = (
    "afkvwx bcjrty ccdmsy dbcdfglmnpty ebhikoquy fdlsty gaghlou hlmrstu ix jeou kailnuw lbcfmnpv mbdlmtu "
    "nhklmpry oaefgikx pdfhy rbfklpvw sdfgklmnrw tdfmnpw uadfgo vo wdhnors xacei yeimnopst zai"
)
_LETTER_PAIRS = {
    group[0] + letter: oddness
    for oddness, table in enumerate((_COMMON, _OCCASIONAL))
    for group in table.split()
    for letter in group[1:]
}
_SEPARATORS = frozenset("-_./:,=")
_HEX = re.compile(r"(?<![A-Za-z0-9])(?:[0-9a-f]{8,}+|[0-9A-F]{8,}+)(?![A-Za-z0-9])")
_SYNTAX = re.compile(r"\{\{.*?\}\}|\$[{(][\w:]+[})]|sha256:[0-9a-f]{64}|\bv[0-9](?:alpha|beta)[0-9]\b")
"""Matches what only looks random: a template, a reference to a variable, a digest and an API version."""
_WORD = re.compile(r"""[^\s"'<>=,;()\[\]{}]+""")
_RUN = re.compile(r"[A-Za-z0-9]+")
_PIECES = (_WORD, re.compile(r"[\w+.-]+"), _RUN)
_OPTION = re.compile(r"\A(?:--[\w.-]+=|-[A-Za-z])")
_DIRECTIVE = re.compile(r"""(?<![\w./$-])([\w.-]++)(?:>|["']?[ \t]++)(?=[^\s{])""")


@lru_cache(maxsize=4096)  # each command step reads the clusters' Secrets again
def looks_generated(text: str) -> bool:
    """Whether a text has at least 8 characters, and is not just words and numbers."""
    text = _SYNTAX.sub(" ", text)
    words = {*text.split(), *_RUN.findall(text)}
    return any(map(_is_random_hex, _HEX.findall(text))) or any(map(_is_odd, words))


def has_token(text: str) -> bool:
    """Whether a text has a generated run of 12 letters and digits, which names like `neo4j-db` lack."""
    return any(len(run) >= _LONG_RUN and looks_generated(run) for run in _RUN.findall(text))


def generated_words(text: str) -> Iterator[str]:
    """Yield the words of a text that look generated, and their parts that do, such as a token in a URL."""
    text = _SYNTAX.sub(" ", text)
    # Within a script, quotes and brackets separate words. In a single word, they are part of the password.
    words = text.split() if len(text.split()) == 1 else _WORD.findall(text)
    for word in filter(looks_generated, words):
        value = _OPTION.sub("", word)
        pieces = {piece for pattern in _PIECES for piece in pattern.findall(value)}
        yield from filter(looks_generated, {value, *pieces})
        if not word.startswith("--"):  # the dash may be a password's first character
            yield word


def masked_line(line: str) -> str:
    """Mask a line of a configuration file: its generated words, and all after a name like `requirepass`."""
    directive = next((one for one in _DIRECTIVE.finditer(line) if is_secret_name(one[1])), None)
    shown = line[: directive.end()] + MASK if directive else line
    return _WORD.sub(lambda word: MASK if looks_generated(word[0]) else word[0], shown)


def _is_random_hex(run: str) -> bool:
    # A long number is a setting only if it is round, as a size in bytes is.
    return not run.isdigit() or (len(run) >= _LONG_RUN and all(int(run[-10:]) % n for n in (1000, 1024)))


def _is_odd(word: str) -> bool:
    """Judge a word by the mean oddness of its pairs of characters, each of which scores 0, 1 or 2."""
    # A short name such as `phpmyadmin` has too few pairs of letters to tell.
    if len(word) < (_LONG_RUN if word.isalpha() and word.islower() else _SHORTEST):
        return False
    limit = 0.45 if word.isalnum() and len(word) >= _LONG_RUN else 0.62
    return sum(starmap(_oddness, pairwise(word))) >= limit * (len(word) - 1)


def _oddness(one: str, other: str) -> int:
    if one.isalpha() and other.isalpha():
        if one.islower() and other.isupper():
            return 2
        return _LETTER_PAIRS.get((one + other).lower(), 2) if (one + other).isascii() else 0
    if one.isalnum() and other.isalnum():  # a name often ends in a number, and seldom goes on after it
        return 2 if other.isalpha() else int(one.isalpha())
    if one in _SEPARATORS or other in _SEPARATORS:
        return int(not (one.isalnum() or other.isalnum() or other == "/"))
    return 2
