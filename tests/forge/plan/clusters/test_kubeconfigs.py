"""Merging and removing kubeconfig entries preserves the user's own."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.plan.clusters.kubeconfigs import (
    combine_kubeconfigs,
    conflicting_entries,
    is_empty,
    merge_entries,
    remove_entries,
)
from forge.plan.values import Owner

OURS = Owner("lab", "id-of-lab")
OTHERS = Owner("lab", "id-of-another")
MINE: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Config",
    "preferences": {"colors": True},
    "clusters": [{"name": "work", "cluster": {"server": "https://work"}}],
    "users": [{"name": "me", "user": {"token": "t"}}],
    "contexts": [{"name": "work", "context": {"cluster": "work", "user": "me"}}],
    "current-context": "work",
}


def config(*names: str, server: str = "https://here") -> dict[str, Any]:
    return {
        "clusters": [{"name": n, "cluster": {"server": server}} for n in names],
        "users": [{"name": n, "user": {"token": n}} for n in names],
        "contexts": [{"name": n, "context": {"cluster": n, "user": n}} for n in names],
        "current-context": names[0] if names else "",
    }


def names(document: dict[str, Any]) -> list[str]:
    return [entry.get("name", "") for entry in document["contexts"]]


def test_merging_keeps_existing_entries() -> None:
    found = merge_entries(MINE, config("east", "west"), OURS)
    assert names(found) == ["work", "east", "west"]
    assert found["current-context"] == "work"
    assert found["preferences"] == {"colors": True}
    assert found["users"][0] == MINE["users"][0]


def test_an_empty_file_gets_a_current_context() -> None:
    found = merge_entries({}, config("east"), OURS)
    assert (found["apiVersion"], found["kind"], found["current-context"]) == ("v1", "Config", "east")


def test_merging_again_updates_entries_and_drops_stale_ones() -> None:
    once = merge_entries(MINE, config("east", "west"), OURS)
    again = merge_entries(once, config("east", server="https://moved"), OURS)
    assert names(again) == ["work", "east"]
    assert again["clusters"][1]["cluster"]["server"] == "https://moved"


def test_removal_keeps_the_users_entries() -> None:
    assert remove_entries(merge_entries(MINE, config("east"), OURS), OURS) == MINE


def test_a_removed_current_context_is_cleared() -> None:
    found = merge_entries(MINE, config("east"), OURS) | {"current-context": "east"}
    assert remove_entries(found, OURS)["current-context"] == ""


@pytest.mark.parametrize(
    ("there", "taken"),
    [
        pytest.param({}, (), id="an empty file"),
        pytest.param(MINE, (), id="other names"),
        pytest.param(config("east"), ("cluster east", "user east", "context east"), id="a user's own"),
        pytest.param(
            merge_entries({}, config("east"), OTHERS),
            ("cluster east", "user east", "context east"),
            id="another environment's",
        ),
        pytest.param(merge_entries({}, config("east"), OURS), (), id="our own"),
        pytest.param({"users": [{"name": "east", "user": {}}]}, ("user east",), id="a user alone"),
    ],
)
def test_name_conflicts(there: dict[str, Any], taken: tuple[str, ...]) -> None:
    assert conflicting_entries(there, config("east"), OURS) == taken


def test_several_kubeconfigs_combine_into_one() -> None:
    found = combine_kubeconfigs([config("east"), config("west")])
    assert names(found) == ["east", "west"]
    assert found["current-context"] == "east"


JUNK = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.slow
@given(st.dictionaries(st.sampled_from(["clusters", "users", "contexts", "current-context", "x"]), JUNK))
def test_merge_and_removal_work_on_any_kubeconfig(document: dict[str, Any]) -> None:
    if conflicting_entries(document, config("east"), OURS):
        return
    found = merge_entries(document, config("east"), OURS)
    assert "east" in names(found)
    gone = remove_entries(found, OURS)
    assert not [n for n in gone["clusters"] if n.get("name") == "east" and "server" in n.get("cluster", {})]
    assert remove_entries(gone, OURS) == gone


def test_empty_kubeconfig_detection() -> None:
    assert is_empty({})
    assert is_empty({"clusters": [], "current-context": ""})
    assert not is_empty(MINE)
