"""YAML syntax errors have a clear message and location, and quote no value."""

import pytest
import yaml

from forge.spec.parser.compose import compose
from forge.spec.parser.events import MAX_DEPTH, FatalYamlError, events


def test_events_have_locations(parser: str) -> None:
    found = [(type(e).__name__, e.start_mark.line, e.start_mark.column) for e in events("a: [1]")]
    assert found[2:7] == [
        ("MappingStartEvent", 0, 0),
        ("ScalarEvent", 0, 0),
        ("SequenceStartEvent", 0, 3),
        ("ScalarEvent", 0, 4),
        ("SequenceEndEvent", 0, 5),
    ]


def test_a_syntax_error_raises_fatal_yaml_error(parser: str) -> None:
    with pytest.raises(FatalYamlError) as raised:
        list(events("a: [1"))
    assert raised.value.fault.fatal
    assert not isinstance(raised.value, yaml.YAMLError)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("\ta: 1", "FG0101 1:1 tabs are not allowed here", id="a tab at the start"),
        pytest.param("a:\n\tb: 1", "FG0101 2:1 tabs are not allowed here", id="a tab as indentation"),
        pytest.param("a: b: c", "FG0101 1:5 unexpected colon", id="two colons"),
        pytest.param("a: @b", "FG0101 1:4 a value cannot begin with this character", id="a reserved character"),
        pytest.param("a: 'b\nc: d\n", "FG0101 1:4 the quote opened here is never closed", id="an open quote"),
        pytest.param("a: {b: c\n", "FG0101 2:1 a comma or } is missing here", id="an open brace"),
        pytest.param("a: [b\n", "FG0101 2:1 a comma or ] is missing here", id="an open bracket"),
        pytest.param("- a\nb: c\n", "FG0101 2:1 this line does not belong to any list or mapping above it", id="a list left"),
    ],
)  # fmt: skip
def test_invalid_yaml_gives_one_error_with_a_location(text: str, expected: str, parser: str) -> None:
    assert [f"{f.code} {f.span.line}:{f.span.column} {f.message}" for f in compose(text).faults] == [expected]


@pytest.mark.slow
def test_excessive_bracket_nesting_stops_parsing(parser: str) -> None:
    (fault,) = compose("[" * 5000).faults
    assert fault.message == f"nested deeper than {MAX_DEPTH} levels"


def test_an_unknown_escape_is_named(parser: str) -> None:
    (fault,) = compose('a: "\\z"').faults
    assert (fault.code, fault.span.line, fault.message) == ("FG0101", 1, "an unknown escape in double quotes")


def test_an_error_never_quotes_a_value(parser: str) -> None:
    for text in (
        "p: *CANARY",
        "p: !CANARY x",
        "p: @CANARY",
        "p: %CANARY",
        "p: 'CANARY",
        "p: CANARY: x",
        "CANARY\np: x",
    ):
        for fault in compose(text).faults:
            assert "CANARY" not in fault.message + fault.help, text


@pytest.mark.parametrize(
    "text", ["a: b\n  c: d", "- a: b\n   - c: d", "a: 'b'\n  c: d", "a: [b]\n  c:", "a: b # x\n  c: d"]
)
def test_an_extra_indent_is_blamed(text: str, parser: str) -> None:
    (fault,) = compose(text).faults
    assert "indentation" in fault.help
