"""Whatever is written in its place, the last good overlay stays in use, and the right one comes back."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from e2e.bounds import Bound
from e2e.lab.grid_lab import CONTROL, EAST, EDGE, SYNC, US, Lab
from e2e.runner.scenario import Broken, Evidence, NotYet, Run, Scenario, Step, eventually
from e2e.steps import actions, checks, routing, steady_state, timing
from grid.contract.digest import content_digest
from grid.contract.reasons import RejectReason


def _document(lab: Lab) -> dict[str, Any]:
    found = lab.kube(CONTROL).get(lab.overlay_path())
    if found is None:
        raise Broken("there is no overlay to spoil")
    document: dict[str, Any] = json.loads(found["data"]["grid-config.json"])
    return document


def _changed(lab: Lab, **fields: Any) -> str:
    """Build the next revision with other fields and a matching digest, so that nothing else is wrong."""
    current = _document(lab)
    document = {**current, "revision": current["revision"] + 1, **fields}
    return json.dumps({**document, "content_digest": content_digest(document)})


SPOILED: dict[str, tuple[RejectReason, Callable[[Lab], str]]] = {
    "an empty file": (RejectReason.EMPTY, lambda _: ""),
    "a truncated file": (
        RejectReason.MALFORMED_JSON,
        lambda lab: json.dumps(_document(lab))[: len(json.dumps(_document(lab))) // 2],
    ),
    "a file that is not JSON": (RejectReason.MALFORMED_JSON, lambda _: "candidates: []"),
    "another network's overlay": (
        RejectReason.SCOPE_MISMATCH,
        lambda lab: _changed(lab, network="somebody-elses"),
    ),
    "another gateway's overlay": (
        RejectReason.SCOPE_MISMATCH,
        lambda lab: _changed(lab, consumer={"gateway": "another", "site": f"edge-{US}"}),
    ),
    "a wrong digest": (RejectReason.DIGEST_MISMATCH, actions.tampered),
    "an older revision": (
        RejectReason.REVISION_ROLLBACK,
        lambda lab: _changed(lab, revision=1, generated_at="2020-01-01T00:00:00Z"),
    ),
    "a duplicate candidate": (
        RejectReason.DUPLICATE_CANDIDATE,
        lambda lab: _changed(lab, candidates=_document(lab)["candidates"] * 2),
    ),
    "an unknown schema version": (
        RejectReason.UNSUPPORTED_SCHEMA_VERSION,
        lambda lab: _changed(lab, api_version="grid.praxis.fast/v9"),
    ),
}
"""What is wrong -> why it must be refused, and a text that has it."""


def _spoil(what: str) -> Step:
    reason, text = SPOILED[what]

    def spoil(run: Run) -> None:
        actions.replace_overlay_file(text(run.lab))(run)

    return Step(
        f"The edge rejects {what} and keeps serving.",
        act=actions.both(actions.remember_overlay, spoil),
        shows=(
            eventually(checks.edge_rejected(reason=reason, again=spoil), 20),
            eventually(checks.serves_last_good, 1),
            _request_succeeds,
            timing.observed(Bound.REPAIR, _file_is_right),
        ),
    )


def _request_succeeds(run: Run) -> Evidence:
    actions.ask("request")(run)
    return checks.answered("request")(run)


def _file_is_right(run: Run) -> Evidence:
    rendered = _document(run.lab)
    with suppress(ValueError):
        if json.loads(run.lab.overlay_file().read_bytes()) == rendered:
            return Evidence("overlay-sync repaired the file", f"revision {rendered['revision']}")
    raise NotYet("the file differs from the ConfigMap")


def _edit(run: Run) -> None:
    actions.remember_overlay(run)
    actions.patch_overlay(actions.tampered(run.lab))(run)


def _restored(run: Run) -> Evidence:
    document = _document(run.lab)
    if document["content_digest"] == "sha256:" + "0" * 64:
        raise NotYet("the ConfigMap is still corrupted")
    return Evidence("the operator restored its ConfigMap", f"revision {document['revision']}")


SCENARIO = Scenario(
    "last_good",
    "No document, however broken, takes the last good overlay away from the edge.",
    (
        Step(steady_state.STEP.title, (steady_state.reached,), actions.remember_processes),
        *(_spoil(what) for what in SPOILED),
        Step(
            "The operator repairs a corrupted ConfigMap while the edge keeps serving.",
            act=_edit,
            shows=(
                timing.observed(Bound.REPAIR, _restored),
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
