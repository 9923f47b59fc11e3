"""Selector matching and errors agree with kube-apiserver."""

from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.embedded.api.machinery.selectors import (
    BadSelector,
    FieldTerm,
    label_selector,
    parse_fields,
    parse_labels,
)
from tests.forge.embedded.recorded import pairs

X = {"app": "x", "tier": "2"}
LABELS = [
    ("", X, True),
    ("app=x", X, True),
    ("app==y", X, False),
    ("app!=y", X, True),
    ("other!=y", X, True),
    ("app in (x,y)", X, True),
    ("app notin (x, y)", X, False),
    ("other notin (x)", X, True),
    ("app", X, True),
    ("!app", X, False),
    ("! other", X, True),
    ("tier>1,tier<3", X, True),
    ("tier>2", X, False),
    ("app>1", X, False),
    ("app=x,tier=2", X, True),
    ("app=x,tier=3", X, False),
    ("empty=", {"empty": ""}, True),
    ("app in ()", {"app": ""}, True),
    ("app in (,x)", {"app": "x"}, True),
    ("in=x", {"in": "x"}, True),
    ("a.b/c=d", {"a.b/c": "d"}, True),
]


@pytest.mark.parametrize(("text", "labels", "chosen"), LABELS)
def test_label_selector_matching(text: str, labels: dict[str, str], chosen: bool) -> None:
    assert parse_labels(text).matches(labels) is chosen


BAD_LABELS = [
    ("app in x", "unable to parse requirement: found 'x' expected: '('"),
    ("a b=c", "unable to parse requirement: found 'b', expected: in, notin, =, ==, !=, gt, lt"),
    ("=x", "found '=', expected: !, identifier, or 'end of string'"),
    ("app=x=y", "found '=', expected: ',' or 'end of string'"),
    ("app=x,", "found '', expected: identifier after ','"),
    ("app in (x", "unable to parse requirement: found '', expected: ',' or ')'"),
    (
        "tier>one",
        "unable to parse requirement: values[0]: Invalid value: \"one\": for 'Gt', 'Lt' operators, the value must be an integer",
    ),
]


@pytest.mark.parametrize(("text", "told"), BAD_LABELS)
def test_invalid_label_selectors(text: str, told: str) -> None:
    with pytest.raises(BadSelector) as refused:
        parse_labels(text)
    assert str(refused.value) == told


FIELDS = [
    ("metadata.name=a", (FieldTerm("metadata.name", "a"),)),
    ("metadata.name==a", (FieldTerm("metadata.name", "a"),)),
    ("metadata.name!=a,spec.x=", (FieldTerm("metadata.name", "a", equal=False), FieldTerm("spec.x", ""))),
    (r"a=b\,c\=d\\", (FieldTerm("a", r"b,c=d" + "\\"),)),
    ("", ()),
]


@pytest.mark.parametrize(("text", "terms"), FIELDS)
def test_the_terms_of_a_field_selector(text: str, terms: tuple[FieldTerm, ...]) -> None:
    assert parse_fields(text) == terms


@pytest.mark.parametrize("text", ["metadata.name", "a>b", "a in (b)", r"a=b\x", "a=b=c", "a=\\"])
def test_invalid_field_selectors(text: str) -> None:
    with pytest.raises(BadSelector, match=r"invalid (field )?selector"):
        parse_fields(text)


def test_field_selectors_test_for_equality() -> None:
    terms = [(term.field, term.value, term.equal) for term in parse_fields("a=1,b=,c!=x")]
    assert terms == [("a", "1", True), ("b", "", True), ("c", "x", False)]


def test_a_selector_object_yields_the_same_requirements() -> None:
    spec: dict[str, Any] = {
        "matchLabels": {"app": "x"},
        "matchExpressions": [
            {"key": "tier", "operator": "In", "values": ["1", "2"]},
            {"key": "old", "operator": "DoesNotExist"},
        ],
    }
    assert label_selector(spec).matches(X)
    assert not label_selector(spec).matches({**X, "old": ""})
    assert label_selector({}).matches({})
    with pytest.raises(BadSelector):
        label_selector({"matchExpressions": [{"key": "a", "operator": "Gt"}]})


@given(st.text(alphabet="ab=!,<>() in\tnot1-/", max_size=20))
def test_any_text_is_a_selector_or_is_refused(text: str) -> None:
    for read in (parse_labels, parse_fields):
        with suppress(BadSelector):
            assert read(text) is not None


@pytest.mark.corpus
def test_errors_match_the_recording() -> None:
    compared = 0
    for pair in pairs("kube-apiserver-1.32-cr-list"):
        query = dict(pair["request"].get("query") or {})
        if pair["response"]["status"] != 400 or not pair["id"].startswith(("label-bad", "field-bad")):
            continue
        message = pair["response"]["body"]["message"]
        if "not supported" in message:
            continue
        with pytest.raises(BadSelector) as refused:
            parse_labels(query["labelSelector"]) if "labelSelector" in query else parse_fields(
                query["fieldSelector"]
            )
        assert str(refused.value) == message
        compared += 1
    assert compared >= 11
