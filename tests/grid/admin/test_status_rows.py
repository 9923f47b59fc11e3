"""How `grid-admin status` treats providers that share a model, and models that have two names."""

from grid.admin.status.models import model_rows, second_names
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
