"""Corrupt the overlay in several ways: the edge keeps the last good one until it is repaired."""

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from e2e.bounds import Bound
from e2e.lab.grid_lab import CONTROL, EAST, EDGE, SYNC, US, GridLab
from e2e.runner.scenario import (
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, checks, routing, steady_state, timing
from grid.contract.digest import content_digest
from grid.contract.reasons import RejectReason


def _document(lab: GridLab) -> dict[str, Any]:
    found = lab.kube(CONTROL).get(lab.overlay_path())
    if found is None:
        raise CheckFailed("the overlay ConfigMap does not exist")
    document: dict[str, Any] = json.loads(found["data"]["grid-config.json"])
    return document


def _next_revision(lab: GridLab, **fields: Any) -> str:
    """Return the current overlay as JSON, with the next revision number and *fields* replaced.

    Its digest is recomputed, so that only those fields can make the edge reject it. *fields* may also
    override the revision.
    """
    current = _document(lab)
    document = {**current, "revision": current["revision"] + 1, **fields}
    return json.dumps({**document, "content_digest": content_digest(document)})


BAD_OVERLAYS: dict[str, tuple[RejectReason, Callable[[GridLab], str]]] = {
    "an empty file": (RejectReason.EMPTY, lambda _: ""),
    "a truncated file": (
        RejectReason.MALFORMED_JSON,
        lambda lab: json.dumps(_document(lab))[: len(json.dumps(_document(lab))) // 2],
    ),
    "a file that is not JSON": (RejectReason.MALFORMED_JSON, lambda _: "candidates: []"),
    "another network's overlay": (
        RejectReason.SCOPE_MISMATCH,
        lambda lab: _next_revision(lab, network="somebody-elses"),
    ),
    "another gateway's overlay": (
        RejectReason.SCOPE_MISMATCH,
        lambda lab: _next_revision(lab, consumer={"gateway": "another", "site": f"edge-{US}"}),
    ),
    "a wrong digest": (RejectReason.DIGEST_MISMATCH, actions.overlay_with_wrong_digest),
    "an older revision": (
        RejectReason.REVISION_ROLLBACK,
        lambda lab: _next_revision(lab, revision=1, generated_at="2020-01-01T00:00:00Z"),
    ),
    "a duplicate candidate": (
        RejectReason.DUPLICATE_CANDIDATE,
        lambda lab: _next_revision(lab, candidates=_document(lab)["candidates"] * 2),
    ),
    "an unknown schema version": (
        RejectReason.UNSUPPORTED_SCHEMA_VERSION,
        lambda lab: _next_revision(lab, api_version="grid.praxis.fast/v9"),
    ),
}
"""The invalid overlay files to try, by description: the expected rejection reason and a builder."""


def _corrupt(what: str) -> Step:
    reason, text = BAD_OVERLAYS[what]

    def corrupt(run: ScenarioContext) -> None:
        actions.replace_overlay_file(text(run.lab))(run)

    return Step(
        f"The edge rejects {what} and keeps serving.",
        action=actions.in_order(actions.remember_overlay, corrupt),
        checks=(
            eventually(checks.edge_rejected(reason=reason, repeat=corrupt), 20),
            eventually(checks.serves_last_good, 1),
            _request_succeeds,
            timing.time_until(Bound.REPAIR, _file_is_repaired),
        ),
    )


def _request_succeeds(run: ScenarioContext) -> Evidence:
    actions.send_request("request")(run)
    return checks.has_status("request")(run)


def _file_is_repaired(run: ScenarioContext) -> Evidence:
    rendered = _document(run.lab)
    with suppress(ValueError):
        if json.loads(run.lab.overlay_file().read_bytes()) == rendered:
            return Evidence("overlay-sync repaired the file", f"revision {rendered['revision']}")
    raise CheckPending("the file differs from the ConfigMap")


def _corrupt_configmap(run: ScenarioContext) -> None:
    actions.remember_overlay(run)
    actions.patch_overlay(actions.overlay_with_wrong_digest(run.lab))(run)


def _configmap_is_repaired(run: ScenarioContext) -> Evidence:
    document = _document(run.lab)
    if document["content_digest"] == "sha256:" + "0" * 64:
        raise CheckPending("the ConfigMap is still corrupted")
    return Evidence("the operator restored its ConfigMap", f"revision {document['revision']}")


SCENARIO = Scenario(
    "last_good",
    "The edge rejects invalid overlays and keeps serving the last good one.",
    (
        Step(steady_state.STEP.title, (steady_state.wait_until_stable,), actions.remember_processes),
        *(_corrupt(what) for what in BAD_OVERLAYS),
        Step(
            "The operator repairs a corrupted ConfigMap while the edge keeps serving.",
            action=_corrupt_configmap,
            checks=(
                timing.time_until(Bound.REPAIR, _configmap_is_repaired),
                eventually(checks.serves_last_good, 1),
                routing.served_by(EAST),
            ),
        ),
        Step(
            "The edge and overlay-sync are still the same processes.",
            (checks.nothing_restarted((EDGE, SYNC)),),
        ),
    ),
)
