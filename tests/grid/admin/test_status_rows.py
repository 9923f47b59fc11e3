"""How `grid-admin status` treats providers that share a model, and models that have two names."""

from types import SimpleNamespace

import pytest

from grid.admin.status.models import model_rows, second_names
from grid.admin.status.probe import ProbeFailure, ProbeResults
from grid.admin.status.probe_run import run_probes
from grid.admin.status.snapshot import Snapshot
from tests.grid.kit.resources import provider


def site_with(**models):
    snapshot = Snapshot("east")
    for name, served in models.items():
        status = {"phase": "Available", "matchingSites": ["east"]}
        snapshot.add("inferenceproviders", provider(name, *served) | {"status": status})
    assert not snapshot.problems
    return snapshot


def test_rows_of_one_model_and_site_name_their_provider():
    rows = model_rows(site_with(own=["m", "alone"], paid=["m"]), {})
    named = [(row.name, row.verdict.cause.partition("(provider ")[2]) for row in rows]
    assert named == [("m", "own)"), ("alone", ""), ("m", "paid)")]


def test_latest_is_a_second_name_only_at_the_same_providers():
    snapshot = site_with(one=["a", "a:latest", "b", "c:latest"], two=["b:latest"])
    assert second_names(snapshot) == {"a:latest": "a"}


@pytest.mark.parametrize(("result", "state"), [(None, "ok"), (ProbeFailure("status 500"), "failing")])
def test_a_model_with_two_names_is_asked_for_once(result, state):
    asked = []
    snapshot = site_with(one=["a", "a:latest"])
    client = SimpleNamespace(failure=lambda model: asked.append(model) or result)
    snapshot.probes = run_probes(client, snapshot, ["a", "a:latest"])
    assert asked == ["a"]
    assert [row.verdict.state for row in model_rows(snapshot, {})] == [state, state]


def test_an_answer_proves_neither_a_standby_nor_both_providers_of_one_route():
    snapshot = site_with(one=["shared", "asked", "standby"], two=["shared"])
    answered = {(name, "east", "gateway-east"): None for name in ("shared", "asked")}
    snapshot.probes = ProbeResults(dict.fromkeys(("shared", "asked", "standby")), answered)
    assert [row.name for row in model_rows(snapshot, {}) if "not probed" not in row.verdict.cause] == [
        "asked"
    ]
