"""The overlay-sync state machine: accept a document, or keep the last known good one. No I/O.

Documents must pass the same `parse` as in the gateway. The last one written is the baseline for detecting
rollbacks and file drift.
"""

from dataclasses import replace
from enum import StrEnum

from grid.contract.overlay import Overlay, Scope
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected, RejectReason
from praxis_frozen import Frozen


class SyncOutcome(StrEnum):
    """The result of comparing the overlay file with its ConfigMap or last good content, as a metric label."""

    ACCEPTED = "accepted"
    UNCHANGED = "unchanged"
    REJECTED = "rejected"
    DELETED = "deleted"
    RESTORED = "restored"


class SyncState(Frozen):
    """The syncer's state: the last valid overlay, and any current problem with the ConfigMap.

    good, overlay: the bytes and parsed form of the last valid overlay; None before the first.
    accepted_at: when that overlay was accepted.
    refreshed_at: when the ConfigMap last confirmed it.
    problem: the current error with the ConfigMap, or "".
    """

    good: bytes | None = None
    overlay: Overlay | None = None
    accepted_at: float = 0.0
    refreshed_at: float = 0.0
    problem: str = ""


class SyncStep(Frozen):
    """One decision of overlay-sync: its next state, and the bytes to write to the overlay file, if any.

    `detail` is the reason if the ConfigMap's overlay was rejected.
    """

    state: SyncState
    outcome: SyncOutcome
    write: bytes | None = None
    detail: str = ""


def initial_state(existing: bytes | None, expected: Scope, now: float) -> SyncState:
    """Return the start-up state, with the existing output file as the last good overlay if valid."""
    if existing is None:
        return SyncState()
    try:
        return SyncState(good=existing, overlay=parse(existing, expected=expected), accepted_at=now)
    except OverlayRejected:
        return SyncState()


def on_document(state: SyncState, text: str | None, expected: Scope, now: float) -> SyncStep:
    """Decide whether to accept, ignore or reject the overlay in the ConfigMap.

    *text* is None if the data key is missing.
    """
    try:
        if text is None:
            raise OverlayRejected(RejectReason.MISSING_KEY)
        data = text.encode("utf-8", "surrogatepass")
        if data == state.good:
            return SyncStep(replace(state, refreshed_at=now, problem=""), SyncOutcome.UNCHANGED)
        overlay = parse(data, expected=expected, previous=state.overlay, now=now)
    except OverlayRejected as refused:
        return SyncStep(replace(state, problem=refused.reason), SyncOutcome.REJECTED, detail=refused.reason)
    return SyncStep(SyncState(data, overlay, now, now), SyncOutcome.ACCEPTED, data)


def on_delete(state: SyncState) -> SyncStep:
    """Keep the last good overlay and report that the ConfigMap was deleted."""
    return SyncStep(replace(state, problem=SyncOutcome.DELETED), SyncOutcome.DELETED)


def check_drift(state: SyncState, on_disk: bytes | None) -> SyncStep | None:
    """Return a step that rewrites the overlay file if its content *on_disk* is not the last good overlay.

    Returns None if the content matches, or if no overlay has been accepted yet.
    """
    if state.good is None or on_disk == state.good:
        return None
    return SyncStep(state, SyncOutcome.RESTORED, state.good)
