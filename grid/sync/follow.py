"""The overlay-sync state machine: accept a document, or keep the last known good one. No I/O.

Documents must pass the same `parse` as in the gateway. The last one written is the baseline for detecting
rollbacks and file drift.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from grid.contract.overlay import Overlay, Scope
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected, RejectReason


class Outcome(StrEnum):
    """The result of a sync step, used as a metric label."""

    ACCEPTED = "accepted"
    UNCHANGED = "unchanged"
    REJECTED = "rejected"
    DELETED = "deleted"
    RESTORED = "restored"


@dataclass(frozen=True, slots=True)
class Following:
    """The last known good overlay.

    good, overlay: its bytes and parsed form; None before the first.
    accepted_at: when it was accepted.
    refreshed_at: when the ConfigMap last confirmed it.
    problem: the current error with the ConfigMap, or "".
    """

    good: bytes | None = None
    overlay: Overlay | None = None
    accepted_at: float = 0.0
    refreshed_at: float = 0.0
    problem: str = ""


@dataclass(frozen=True, slots=True)
class Step:
    """The next state, with the bytes to write and the rejection reason (`detail`), if any."""

    following: Following
    outcome: Outcome
    write: bytes | None = None
    detail: str = ""


def began(existing: bytes | None, expected: Scope, now: float) -> Following:
    """Use an existing output file as the rollback baseline, if it is valid."""
    if existing is None:
        return Following()
    try:
        return Following(good=existing, overlay=parse(existing, expected=expected), accepted_at=now)
    except OverlayRejected:
        return Following()


def shown(following: Following, text: str | None, expected: Scope, now: float) -> Step:
    """Validate the ConfigMap's *text*, which is None if the data key is missing."""
    try:
        if text is None:
            raise OverlayRejected(RejectReason.MISSING_KEY)
        data = text.encode("utf-8", "surrogatepass")
        if data == following.good:
            return Step(replace(following, refreshed_at=now, problem=""), Outcome.UNCHANGED)
        overlay = parse(data, expected=expected, previous=following.overlay, now=now)
    except OverlayRejected as refused:
        return Step(replace(following, problem=refused.reason), Outcome.REJECTED, detail=refused.reason)
    return Step(Following(data, overlay, now, now), Outcome.ACCEPTED, data)


def deleted(following: Following) -> Step:
    """Keep the last good overlay and report that the ConfigMap was deleted."""
    return Step(replace(following, problem=Outcome.DELETED), Outcome.DELETED)


def looked(following: Following, on_disk: bytes | None) -> Step | None:
    """Return a step that restores the file if it differs from the last good overlay."""
    if following.good is None or on_disk == following.good:
        return None
    return Step(following, Outcome.RESTORED, following.good)
