"""Reading and refreshing kubectl's last-applied annotation."""

import json
from typing import Any

import pytest

from forge.embedded.api.schema.structural import parse
from forge.embedded.api.ssa.last_applied import ANNOTATION, field_paths, refresh

SCHEMA = parse(
    {
        "type": "object",
        "properties": {"spec": {"type": "object", "properties": {"size": {"type": "integer"}}}},
    }
)


def noted(text: Any) -> dict[str, Any]:
    return {"metadata": {"annotations": {ANNOTATION: text}}}


def test_fields_in_the_annotation() -> None:
    assert field_paths(noted('{"spec":{"size":1}}'), SCHEMA) == {("f:spec", "f:size")}


UNREADABLE = [
    noted("{"),
    noted("[]"),
    noted('{"spec":{"size":"x"}}'),
    noted(3),
    {"metadata": {}},
    {"metadata": []},
    {},
]


@pytest.mark.parametrize("live", UNREADABLE, ids=repr)
def test_an_invalid_annotation_has_no_fields(live: dict[str, Any]) -> None:
    assert field_paths(live, SCHEMA) == set()


def test_the_refreshed_annotation_excludes_itself() -> None:
    applied = {"spec": {"size": 2}, "metadata": {"annotations": {"a": "b", ANNOTATION: "old"}}}
    text = refresh(noted("old"), applied)["metadata"]["annotations"][ANNOTATION]
    assert json.loads(text) == {"spec": {"size": 2}, "metadata": {"annotations": {"a": "b"}}}
    assert text.endswith("\n")
    assert refresh({"metadata": {}}, applied) == {"metadata": {}}
