"""Error excerpts point at the problem and mask possible secrets."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from forge.spec.parser.compose import compose
from forge.spec.parser.nodes import Path, Span, at
from forge.spec.parser.text import lines_of
from forge.spec.redaction.excerpts import ExcerptMasker, unparsed_excerpt
from tests.forge.spec.reading import problems


def shown(text: str, path: Path, unknown: frozenset[Path] = frozenset()) -> str:
    """Return the excerpt for a path, with the caret line below it."""
    root = compose(text).root
    assert root is not None
    node = at(root, path)
    assert node is not None
    excerpt = ExcerptMasker(lines_of(text), root, unknown).excerpt(node.span)
    assert excerpt is not None
    return f"{excerpt.text}\n{' ' * (excerpt.column - 1)}{'^' * excerpt.length}"


@pytest.mark.parametrize(
    ("text", "path", "expected"),
    [
        pytest.param("a: {port: 80}", ("a", "port"), "a: {port: 80}\n          ^^", id="an open value is shown"),
        pytest.param("env: {A: CANARY, B: x1}", ("env", "B"), "env: {A: ***, B: ***}\n                 ^^^", id="env"),
        pytest.param("env: {A: CANARY}\nb: 1", ("b",), "b: 1\n   ^", id="another line"),
        pytest.param("a: [{env: {A: s1}, port: 0}]", ("a", 0, "port"), "a: [{env: {A: ***}, port: 0}]\n                          ^", id="behind a secret"),
        pytest.param("args: [a, 'token=c']", ("args", 1), "args: [a, ***]\n          ^^^", id="arguments"),
        pytest.param('values: {a: {b: "x1"}}', ("values", "a", "b"), "values: {a: {b: ***}}\n                ^^^", id="at any depth"),
        pytest.param("secrets: [{name: k}]", ("secrets", 0, "name"), "secrets: [{name: ***}]\n                 ^^^", id="what is said of secrets"),
        pytest.param("port: 80 # was CANARY", ("port",), "port: 80 #***\n      ^^", id="a comment"),
        pytest.param("url: https://u:CANARY@h/x", ("url",), "url: https://********@h/x\n     ^^^^^^^^^^^^^^^^^^^^", id="a password in an address"),
    ],
)  # fmt: skip
def test_a_line_and_its_caret(text: str, path: Path, expected: str) -> None:
    assert shown(text, path) == expected


def test_values_under_an_unknown_key_are_masked() -> None:
    text = "enviroment: {A: CANARY}"
    assert (
        shown(text, ("enviroment", "A"), frozenset({("enviroment",)}))
        == "enviroment: {A: ***}\n                ^^^"
    )


def test_a_value_whose_key_is_written_twice_is_hidden() -> None:
    text = "env: {A: x, A: CANARY, 1: CANARY, [CANARY]: CANARY}"
    root = compose(text).root
    assert root is not None
    excerpt = ExcerptMasker(lines_of(text), root).excerpt(Span(1, 1, 1, 4))
    assert excerpt is not None
    assert "CANARY" not in excerpt.text


@pytest.mark.parametrize("style", ["|", ">", "|-"])
def test_every_line_of_a_long_value_is_hidden(style: str) -> None:
    text = f"env:\n  KEY: {style}\n    CANARY one\n    CANARY two\nb: 1\n"
    root = compose(text).root
    assert root is not None
    painter = ExcerptMasker(lines_of(text), root)
    seen = [painter.excerpt(Span(line, 1, line, 2)) for line in range(1, 6)]
    assert all(e is not None and "CANARY" not in e.text for e in seen)
    assert seen[4] is not None
    assert seen[4].text == "b: 1"


def test_a_long_line_is_truncated_around_its_caret() -> None:
    text = "a: [" + "x, " * 500 + "here, " + "y, " * 500 + "]"
    lines = shown(text, ("a", 500)).splitlines()
    assert len(lines[0]) <= 162
    start = lines[1].index("^")
    assert lines[0][start : start + lines[1].count("^")] == "here"


def test_beyond_the_last_line_there_is_no_excerpt() -> None:
    root = compose("a: 1").root
    assert root is not None
    assert ExcerptMasker(("a: 1",), root).excerpt(Span(9, 1, 9, 2)) is None
    assert unparsed_excerpt(("a: 1",), 9, 1) is None


@pytest.mark.parametrize(
    "line",
    ["  KEY: CANARY", "  KEY: *CANARY", "- CANARY", "KEY: 'CANARY", '"CANARY": x: y', "KEY: 'a CANARY: b'", "CANARY=",
     "KEY: &CANARY x", "KEY: !CANARY x", "KEY: |CANARY", "KEY: {A: @CANARY}", "\tKEY: CANARY", "a:CANARY@x y: z",
     "KEY: #CANARY", "url: http://u:CANARY@h", "- --token=CANARY", "KEY: >-CANARY", "KEY: -CANARY", "KEY: [CANARY"],
)  # fmt: skip
def test_an_unparsed_line_is_masked(line: str) -> None:
    excerpt = unparsed_excerpt((line,), 1, 3)
    assert excerpt is not None
    assert "CANARY" not in excerpt.text


def test_an_unparsed_line_keeps_its_keys_and_length() -> None:
    line = "  - {host: 8443, container: x: 1}"
    excerpt = unparsed_excerpt((line,), 1, 5)
    assert excerpt is not None
    assert excerpt.text == "  - {host: ****, container: *: *}"


@pytest.mark.slow
@settings(deadline=None)
@given(st.text(max_size=80), st.integers(1, 90))
def test_any_line_has_an_excerpt_with_its_caret_inside(line: str, column: int) -> None:
    excerpt = unparsed_excerpt((line,), 1, column)
    assert excerpt is not None
    assert 1 <= excerpt.column <= len(excerpt.text) + 90
    assert excerpt.length >= 1
    assert excerpt.text.isprintable() or excerpt.text == ""


@pytest.mark.parametrize(
    ("written", "is_shown"),
    [
        ("args: [python3, -m, '{{ servces.a.address }}']", True),
        ("args: redis-server --port 6379", True),
        ("comand: [redis-server, --port, 6379]", True),
        ("autostart: false", True),
        ("ports: 8080:80", True),
        ("  restart: always", True),
        ("command: echo a: b", True),
        ("comand: [redis-server, --requirepass, open]", False),
        ("args: redis-server --requirepass open", False),
        ("  args: [--password, open]", False),
        ("comand: [redis-cli, -p, 6379]", True),
        ("comand: [redis-cli, -a, open]", False),
        ("args: mysql -popen", False),
        ("evn: A=open", False),
        ("USERS: open", False),
        ("  WORD: open", False),
        ("env:\n        user: open: x", False),
        ("  ports: [{env: {user: open}}]", False),
    ],
)
def test_a_mistake_is_shown_unless_it_may_be_secret(written: str, is_shown: bool) -> None:
    (problem,) = problems(f"  services:\n    - name: a\n      image: x\n      {written}\n")
    assert problem.excerpt is not None
    assert (written in problem.excerpt.text) == is_shown
    assert "open" not in problem.excerpt.text


def test_the_caret_under_a_value_of_several_lines_ends_with_the_first():
    assert shown("a: [one, two,\n  3]", ("a",)) == "a: [one, two,\n   ^^^^^^^^^^"


def test_the_caret_ends_with_a_line_that_is_cut():
    text, caret = shown(f"a: {'x' * 300}", ("a",)).splitlines()
    assert len(caret) == len(text) == 160


def test_a_column_inside_a_secret_points_at_its_mask():
    text = "env: {A: a-long-secret}"
    assert ExcerptMasker(lines_of(text), compose(text).root).excerpt(Span(1, 20, 1, 21)).column == 10


@pytest.mark.parametrize("line", [0, 2])
def test_a_line_outside_an_unparsed_file_has_no_excerpt(line):
    assert unparsed_excerpt(("a: [",), line, 1) is None


@pytest.mark.parametrize(
    ("outer", "text"),
    [
        ("spec", "  name: [word"),
        ("env", "  name: [****"),
        ("values", "  name: [****"),
        ("build", "  name: [****"),
        ("typo", "  name: [****"),
    ],
)
def test_an_unparsed_line_is_shown_only_below_ordinary_keys(outer, text):
    known = {"spec", "env", "values", "build", "name"}
    assert unparsed_excerpt((f"{outer}:", "", "  name: [word"), 3, 1, known).text == text


def test_a_secret_that_an_expansion_has_dropped_is_still_masked():
    text = "env: {A: CANARY}"
    masker = ExcerptMasker((text,), compose("a: 1").root, written=compose(text).root)
    assert masker.excerpt(Span(1, 1, 1, 2)).text == "env: {A: ***}"


@pytest.mark.parametrize(
    ("text", "is_shown"),
    [("stacks:\n  mine:\n    name: [word", True), ("spec:\n  mine:\n    name: [word", False), ("stacks:\n  mine: [word", False), ("env:\n  A: b\n# name\n  name: [word", False), ("env: {}\nname: [word", True)],
)  # fmt: skip
def test_only_the_keys_above_a_line_count_and_a_stack_may_have_any_name(text, is_shown):
    lines = tuple(text.splitlines())
    assert (
        "word" in unparsed_excerpt(lines, len(lines), 1, {"stacks", "spec", "env", "name"}).text
    ) == is_shown
