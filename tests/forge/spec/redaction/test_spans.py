"""Detection of source spans that may hold secrets."""

import pytest

from forge.spec.parser.compose import compose
from forge.spec.parser.nodes import Path
from forge.spec.parser.text import lines_of
from forge.spec.redaction.spans import secret_spans


def hidden_texts(text: str, *unknown: Path) -> list[str]:
    """Return the masked spans of a one-line file, in order."""
    root = compose(text).root
    assert root is not None
    spans = set(secret_spans(root, unknown).get(1, []))
    return [lines_of(text)[0][s.column - 1 : s.end_column - 1] for s in sorted(spans, key=lambda s: s.column)]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("name: a", [], id="nothing elsewhere"),
        pytest.param("env: {A: x1, B: 'y z'}", ["x1", "'y z'"], id="env"),
        pytest.param("env: {MODE: debug, PORT: 80}", [], id="a plain word or number"),
        pytest.param("env: {ERLANG_COOKIE: open}", ["open"], id="but not under a secret's name"),
        pytest.param("values: {auth: {root: open}, n: 2}", ["open"], id="nor below one"),
        pytest.param(
            "values: {env: [{name: PW, value: open}]}",
            ["{name: PW, value: open}", "open"],
            id="nor as a pod's variable",
        ),
        pytest.param("{values: &v {a: open}, data: *v}", ["open"], id="nor if it is also a Secret's"),
        pytest.param(
            "args: [x, --token=z, --password, y, -a, k3J9x0Qp]",
            ["--token=z", "y", "k3J9x0Qp"],
            id="arguments",
        ),
        pytest.param(
            "args: [--cookie, open, --setcookie=open, --from-literal=a=open, --mode, fast, --n=1]",
            ["open", "--setcookie=open", "--from-literal=a=open"],
            id="arguments whose flag only hints at a secret",
        ),
        pytest.param("values: {a: {b: [x]}}", ["x"], id="values at any depth, their keys stay"),
        pytest.param("env: {A: {b: x}}", ["{b: x}"], id="what is nested in env goes whole"),
        pytest.param("env: {A: [x]}", ["[x]", "x"], id="a list in env too"),
        pytest.param("env: {A: &x }", ["&x"], id="an anchor in a value's place"),
        pytest.param("'a b: c': d", ["'a b: c'", "d"], id="a key that looks like none"),
        pytest.param("{a: x, a: y}", ["y"], id="the second value of a key"),
        pytest.param("args: [a, [b]]", ["a", "[b]", "b"], id="a command that is no list of words"),
        pytest.param("x-shared: {A: x}", ["x"], id="an extension, which may anchor an env block"),
        pytest.param("{1: x}", ["1", "x"], id="a key that is no text, and its value"),
    ],
)
def test_masked_spans(text: str, expected: list[str]) -> None:
    assert hidden_texts(text) == expected


def test_values_under_an_unknown_key_are_masked() -> None:
    assert hidden_texts("evn: {A: x, B: [y]}", ("evn",)) == ["x", "y"]
    assert hidden_texts("a: [b, c]", ("a", 1)) == ["c"]


def test_a_long_value_is_hidden_in_each_of_its_lines() -> None:
    root = compose("env:\n  A: |\n    x\n    y\n").root
    assert root is not None
    assert set(secret_spans(root)) >= {2, 3, 4}


def test_an_aliased_value_is_masked_at_its_anchor() -> None:
    text = "{open: &x y, env: {TOKEN: *x}}"
    assert hidden_texts(text) == ["&x y"]


@pytest.mark.parametrize(
    ("text", "hidden"),
    [("args: [word]", []), ("values: {args: [word]}", ["word"]), ("build: {args: [word]}", ["word"])],
)
def test_plain_arguments_are_masked_where_everything_is(text, hidden):
    assert hidden_texts(text) == hidden
    assert hidden_texts("args: [word]", ("args",)) == ["word"]


def test_a_secret_is_masked_on_its_own_lines_only():
    assert set(secret_spans(compose("a: 1\nenv: {A: 'x\n  y'}\nb: 2\n").root)) == {2, 3}


def test_an_anchor_is_masked_if_a_repeated_key_uses_it():
    assert "&s word" in hidden_texts("{a: &s word, env: {}, env: {A: *s}}")
