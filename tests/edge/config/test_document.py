"""YAML parsing and source positions."""

from collections.abc import Iterable

import pytest
import yaml

from edge.config import document
from edge.config.problems import ConfigProblem, ConfigRejected


@pytest.mark.parametrize(
    ("text", "value"),
    [
        pytest.param("a: on", {"a": "on"}, id="on is a word"),
        pytest.param("a: no", {"a": "no"}, id="no is a word"),
        pytest.param("a: true", {"a": True}, id="true is true"),
        pytest.param("a: [False, TRUE, Null]", {"a": [False, True, None]}, id="capitals"),
        pytest.param("a: [.5, 1., 3e-6, 0x1F, 0o17]", {"a": [0.5, 1.0, 3e-6, 31, 15]}, id="other numbers"),
        pytest.param("a: 010", {"a": "010"}, id="a leading zero is no octal number"),
        pytest.param("a: 1:30", {"a": "1:30"}, id="no base-60 numbers"),
        pytest.param("a: 2026-01-01", {"a": "2026-01-01"}, id="no dates"),
        pytest.param("a: ~", {"a": None}, id="nothing"),
        pytest.param("a: 1.5", {"a": 1.5}, id="a fraction"),
        pytest.param("a: [1, x]", {"a": [1, "x"]}, id="a list"),
        pytest.param("a: &x {b: 1}\nc: *x", {"a": {"b": 1}, "c": {"b": 1}}, id="an alias"),
        pytest.param('a: "5"', {"a": "5"}, id="quoted is text"),
    ],
)
def test_values(text: str, value: object) -> None:
    assert document.read("f.yaml", text).value == value


def test_text_that_looks_like_another_type_is_dumped_as_text() -> None:
    value = {"a": ["False", ".5", "0x1F", "", "<<", False, 3e-06, None]}
    assert document.read("f.yaml", document.dump_yaml(value)).value == value


@pytest.mark.parametrize("use", ["*a", "{*a : 1}"], ids=["as a value", "as a key"])
def test_aliases_cannot_repeat_a_long_text(use: str) -> None:
    with pytest.raises(ConfigRejected, match="bytes of text after expanding aliases"):
        document.read("f.yaml", f"a: &a {'x' * 50_000}\nb: [{', '.join([use] * 400)}]")


def test_positions_point_at_keys_and_items() -> None:
    read = document.read("f.yaml", "a:\n  - b: 1\n  - c: 2\n")
    assert str(read.problem(("a", 1, "c"), "is wrong")) == "f.yaml:3:5: a[1].c: is wrong"
    assert str(read.problem(("a", 1, "missing"), "is required")) == "f.yaml:3:5: a[1].missing: is required"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        pytest.param("", "f.yaml: the file is empty", id="nothing at all"),
        pytest.param("a: 1\nb: 2\na: 3\n", "f.yaml:3:1: a: appears twice, first on line 1", id="a key twice"),
        pytest.param(
            "a: &x 1\nc:\n  <<: *x\n",
            "f.yaml:3:3: c.<<: must be a mapping or a list of mappings",
            id="a merged number",
        ),
        pytest.param(
            "a: {b: 1, b: 2}", "f.yaml:1:11: a.b: appears twice, first on line 1", id="nested twice"
        ),
        pytest.param("a: {[b]: 1}", "f.yaml:1:5: a: a key must be text", id="a list as a key"),
        pytest.param("a: [1", "f.yaml:1:6: not YAML: expected ',' or ']'", id="not closed"),
        pytest.param("a: \x00", "f.yaml: not YAML", id="a control character"),
        pytest.param("[" * 100_000, "f.yaml: nested too deeply", id="very deep"),
        pytest.param("[" * 201 + "]" * 201, "f.yaml: nested too deeply", id="just too deep"),
        pytest.param("a: !!int x", "cannot be read as int", id="a tag that lies"),
        pytest.param("a: !!bool x", "cannot be read as bool", id="text tagged as a boolean"),
        pytest.param("a: !!timestamp x", "cannot be read as timestamp", id="text tagged as a time"),
        pytest.param("a: !!int ''", "cannot be read as int", id="nothing tagged as a number"),
        pytest.param("a: !!python/object:os.system {}", "", id="a tag that would run something is data"),
    ],
)
def test_unreadable_documents(text: str, said: str) -> None:
    if not said:
        assert document.read("f.yaml", text).value == {"a": {}}
        return
    try:
        problems: Iterable[ConfigProblem] = document.read("f.yaml", text).problems
    except ConfigRejected as rejected:
        problems = rejected.problems
    assert said in "\n".join(map(str, problems))


@pytest.mark.slow
def test_aliases_cannot_blow_up() -> None:
    bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n"
    bomb += "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]\n" for n in range(1, 9))
    with pytest.raises(ConfigRejected, match="more than 200000 values"):
        document.read("f.yaml", bomb)


def test_a_huge_file_is_not_parsed() -> None:
    with pytest.raises(ConfigRejected, match="larger than"):
        document.read("f.yaml", "a: " + "x" * (4 * 1024 * 1024))


@pytest.mark.parametrize(
    "text",
    [
        "a: &a {x: 1, y: 1}\nb: {y: 2, <<: *a}",
        "a: &a {x: 1}\nb: &b {x: 2, y: 2}\nc: {<<: [*a, *b], z: 3}",
        "a: &a {x: {deep: 1}}\nb: &b {<<: *a, y: 2}\nc: {<<: *b, x: {other: 2}}",
        "a: {'<<': 1}",
    ],
)
def test_merge_keys_mean_what_they_do_in_pyyaml(text):
    parsed = document.read("f.yaml", text)
    assert (parsed.value, parsed.problems) == (yaml.safe_load(text), [])
