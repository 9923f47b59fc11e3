"""Patterns match and fail as in RE2."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.embedded.api.schema.patterns import compiled, syntax_error

FOUND = [
    ("^a$", "a", True),
    ("^a$", "a\n", False),
    (r"a\z", "ba", True),
    ("[$]", "$", True),
    (r"\$", "$", True),
    (r"^\d+$", "\u0661", False),
    ("b", "abc", True),
    (r"^[a-z\]]$", "]", True),
    ("^[[:alpha:]_]+$", "aZ_", True),
    ("^[[:digit:]]$", "x", False),
    ("^[[a]$", "[", True),
    ("^[a&&b]+$", "a&b", True),
    ("^(?i)(true|false)$", "TRUE", True),
    ("^(a(?i)b|c)d$", "Cd", True),
    ("^(a(?i)b|c)d$", "cD", False),
    ("^(a(?i)b|c)d$", "Abd", False),
    (r"^[\w-.]+$", "a-b.c", True),
    (r"^[\p{L}\p{N}]+\PL$", "é٣!", True),
    (r"^\p{Lu}$", "é", False),
    (r"^\Qa.b\E\x{e9}$", "a.bé", True),
    ("^[]a]$", "]", True),
    ("^(?<name>a)$", "a", True),
]


@pytest.mark.parametrize(("pattern", "text", "expected"), FOUND)
def test_pattern_matching(pattern: str, text: str, expected: bool) -> None:
    regex = compiled(pattern)
    assert regex is not None
    assert bool(regex.search(text)) is expected


WRONG = [
    ("([", "error parsing regexp: missing closing ]: `[`"),
    ("(a", "error parsing regexp: missing closing ): `(a`"),
    ("a)", "error parsing regexp: unexpected ): `a)`"),
    ("*a", "error parsing regexp: missing argument to repetition operator: `*`"),
    ("a**", "error parsing regexp: invalid nested repetition operator: `**`"),
    ("a++", "error parsing regexp: invalid nested repetition operator: `++`"),
    ("[[:nope:]]", "error parsing regexp: invalid character class range: `[:nope:]`"),
    ("a(?!b)", "error parsing regexp: invalid or unsupported Perl syntax: `(?!`"),
    (r"(a)\1", r"error parsing regexp: invalid escape sequence: `\1`"),
    ("a\\", "error parsing regexp: invalid escape sequence: `\\`"),
]


@pytest.mark.parametrize(("pattern", "told"), WRONG)
def test_invalid_patterns_are_rejected(pattern: str, told: str) -> None:
    assert syntax_error(pattern) == told


@given(st.text(alphabet="ab[](){}*+?|^$.\\1dzQ-,", max_size=12))
def test_an_accepted_pattern_compiles(pattern: str) -> None:
    assert (compiled(pattern) is None) <= bool(syntax_error(pattern))
