"""Template parsing, path lookup and value formatting."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from forge.spec.expression import (
    Expression,
    TemplateSyntaxError,
    UndefinedPath,
    Unknown,
    as_text,
    evaluate_when,
    expressions,
    look_up,
    parse,
)


def test_text_splits_into_segments_with_offsets() -> None:
    assert list(parse('a {{ b.c }}-{{"{{"}}d')) == [
        "a ",
        Expression(("b", "c"), "", 2, 11),
        "-",
        Expression((), "{{", 12, 20),
        "d",
    ]
    assert [str(e) for e in parse('{{ b.c }}{{ "x" }}')] == ["b.c", '"x"']
    assert expressions('{{ "x" }}{{ a }}') == (Expression(("a",), "", 9, 16),)


@pytest.mark.parametrize(
    "text",
    ["{{", "{{ a", "{{}}", "{{ . }}", "{{ a. }}", "{{ a b }}", "{{ {{ a }}", '{{ "a }}', "{{ a\n.b }}"],
)
def test_a_syntax_error_has_a_location(text: str) -> None:
    with pytest.raises(TemplateSyntaxError) as raised:
        expressions("xx" + text)
    assert raised.value.offset == 2


SCOPE: dict[str, object] = {"a": {"b": [1, {"c": "x"}], "later": Unknown.LATER, "any": Unknown.ANY}}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("a.b.0", 1),
        ("a.b.1.c", "x"),
        ("a.later", Unknown.LATER),
        ("a.any", Unknown.LATER),
        ("a.any.x.y", Unknown.LATER),
    ],
)
def test_path_lookup(path: str, value: object) -> None:
    assert look_up(tuple(path.split(".")), SCOPE) == value


@pytest.mark.parametrize(
    ("path", "depth", "known"),
    [
        ("x", 0, ("a",)),
        ("a.x", 1, ("b", "later", "any")),
        ("a.b.2", 2, ()),
        ("a.b.-1", 2, ()),
        ("a.b.0.x", 3, ()),
        ("a.later.x", 2, ()),
    ],
)
def test_unresolved_paths(path: str, depth: int, known: tuple[str, ...]) -> None:
    with pytest.raises(UndefinedPath) as raised:
        look_up(tuple(path.split(".")), SCOPE)
    assert (raised.value.depth, raised.value.known) == (depth, known)


@pytest.mark.parametrize(
    ("path", "value"),
    [("a[item.key].0", 1), ("a[item.key][item.index].c", "x"), ("a[cluster.name]", Unknown.LATER)],
)
def test_a_key_in_brackets_is_looked_up_first(path: str, value: object) -> None:
    (expression,) = expressions(f"{{{{ {path} }}}}")
    scope = SCOPE | {"item": {"key": "b", "index": 1}, "cluster": Unknown.ANY}
    assert (str(expression), look_up(expression.words, scope)) == (path, value)


@pytest.mark.parametrize(
    ("value", "text"), [("x", "x"), (1, "1"), (1.5, "1.5"), (True, "true"), (False, "false"), ("", "")]
)
def test_values_formatted_as_text(value: object, text: str) -> None:
    assert as_text(value) == text


@pytest.mark.parametrize(("value", "what"), [(None, "empty"), ([], "a list"), ({}, "a mapping")])
def test_values_without_a_text_form(value: object, what: str) -> None:
    with pytest.raises(ValueError, match=what):
        as_text(value)


@pytest.mark.parametrize(
    ("when", "expected"),
    [
        ("a == a", True),
        ("a==b", False),
        ("a != b", True),
        ('a == "a"', True),
        ("'a' != a", False),
        ('"a" == "a"', True),
        ('a == "b"', False),
        (' != ""', False),
        ('a != ""', True),
        ("\"a' == a", False),
        ('" == ', False),
        ("true", True),
        (" true ", True),
        ("false", False),
        ("0", False),
        ("", False),
        ("? == a", None),
        ("?", None),
    ],
)
def test_conditions(when: str, expected: bool | None) -> None:
    assert evaluate_when(when, lambda text: None if "?" in text else text) is expected


@settings(deadline=None)
@given(st.text(alphabet='{}ab. "', max_size=40))
def test_segments_cover_the_text_up_to_a_syntax_error(text: str) -> None:
    covered, end = "", len(text)
    try:
        for piece in parse(text):
            covered += piece if isinstance(piece, str) else text[piece.start : piece.end]
    except TemplateSyntaxError as broken:
        end = broken.offset
    assert covered == text[:end]
    assert end == len(text) or text[end : end + 2] == "{{"
