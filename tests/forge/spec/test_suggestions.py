"""Valid keys and typo suggestions."""

import pytest

from forge.spec.schema_lookup import description_at, keys_at, step_types
from forge.spec.suggestions import did_you_mean, nearest


@pytest.mark.parametrize(
    ("word", "expected"),
    [("Docker", "docker"), ("auto_start", "autoStart"), ("environment", "env"), ("xyz", ""), ("", "")],
)
def test_the_closest_match_is_suggested(word: str, expected: str) -> None:
    assert nearest(word, ["docker", "autoStart", "env"]) == expected


def test_without_a_close_match_a_short_list_of_choices_is_shown() -> None:
    assert did_you_mean("x", ["b", "a"]) == "available: a, b"
    assert did_you_mean("x", [f"name{i}" for i in range(26)]) == ""
    assert did_you_mean("x", []) == ""


def test_known_keys_are_found_through_lists_mappings_and_step_types() -> None:
    assert "dependsOn" in keys_at(("spec", "services", 3))
    assert keys_at(("spec", "services", 0, "dependsOn", 0)) == ["condition", "name"]
    assert keys_at(("spec", "stacks", "any", "steps", 0, "steps", 1), "manifest") == [
        "awaitReady",
        "ignoreDifferences",
        "images",
        "namespace",
        "patches",
        "path",
        "retries",
        "timeout",
        "type",
        "when",
    ]
    assert keys_at(("spec", "nowhere")) == []


def test_descriptions_are_those_of_the_models() -> None:
    assert (
        description_at(("spec", "services", 0, "ports", 1, "host"))
        == "Port on this machine, up to 65535. With 0, Forge picks a free one."
    )
    assert description_at(("spec", "services", 0, "nope")) == ""


def test_the_step_types_are_known() -> None:
    assert {"url", "for-each", "http-wait"} <= set(step_types())
