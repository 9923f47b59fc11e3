"""Routing log fields are bounded and contain no client data."""

import json
from dataclasses import replace

from edge.chain import Attempt
from edge.filters.grid_route.decision_log import DecisionFormatter
from edge.filters.grid_route.targets import RouteTarget, build_target
from edge.routing.sessions.bindings import BindingOutcome
from edge.routing.snapshot import Snapshot
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.faults import Cause
from grid.contract.overlay import Candidate
from grid.telemetry.logs import FIELDS
from tests.edge.kit.routing import candidate, overlay, snapshot

EAST, WEST = candidate("east-a"), candidate("west-a", 1)
WORLD = snapshot(EAST, WEST)


def to(candidate: Candidate, by: Snapshot = WORLD) -> RouteTarget:
    return build_target(by, candidate, frozenset(), {}, EdgeMetrics())


def members(text: str) -> dict[str, object]:
    found = json.loads("{" + text.removeprefix(",") + "}")
    assert isinstance(found, dict)
    assert set(found) <= FIELDS
    return found


def test_all_decision_fields() -> None:
    records = DecisionFormatter("", "us-east")
    attempts = (Attempt("gateway-west-a", WEST.stable_id, Cause.REFUSED),)
    assert members(records.record(WORLD, to(EAST), BindingOutcome.REBOUND, attempts, 1.26)) == {
        "site": "edge-us-east",
        "region": "us-east",
        "revision": "1",
        "digest": "sha256:0",
        "age_s": 1.2,
        "binding": "rebound",
        "provider": "east-a",
        "admission": "new_and_existing",
        "tier": "same_region",
        "rank": 0,
        "attempts": [
            {"candidate": WEST.stable_id, "cluster": "gateway-west-a", "fault": "connect_failed"},
        ],
    }


def test_unknown_fields_are_omitted() -> None:
    found = members(DecisionFormatter("here", "").record(WORLD, None, BindingOutcome.NO_SESSION, (), None))
    assert set(found) == {"site", "revision", "digest"}


def test_a_choice_is_written_once_for_each_outcome_of_its_binding() -> None:
    records, east = DecisionFormatter("", ""), to(EAST)
    said = [
        members(records.record(WORLD, east, outcome, (), age_s))
        for outcome in (BindingOutcome.CREATED, BindingOutcome.REUSED, BindingOutcome.CREATED)
        for age_s in (0.1, 7.0)
    ]
    assert [(line["binding"], line["age_s"]) for line in said] == [
        ("created", 0.1), ("created", 7.0), ("reused", 0.1), ("reused", 7.0), ("created", 0.1), ("created", 7.0),
    ]  # fmt: skip
    assert len(east.log_fields) == 2


def test_a_clock_that_was_set_back_makes_nothing_older() -> None:
    found = members(DecisionFormatter("", "").record(WORLD, to(EAST), BindingOutcome.NO_SESSION, (), -5.0))
    assert found["age_s"] == 0.0


def test_another_snapshot_s_candidates_are_written_anew() -> None:
    records = DecisionFormatter("", "")
    moved = replace(EAST, rank=7)
    records.record(WORLD, to(EAST), BindingOutcome.NO_SESSION, (), None)
    other = snapshot(moved)
    assert other.overlay != overlay([EAST])
    assert members(records.record(other, to(moved, other), BindingOutcome.NO_SESSION, (), None))["rank"] == 7
