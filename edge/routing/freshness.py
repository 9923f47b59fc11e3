"""Classify the age of the accepted overlay.

    absent                                  before the first overlay: not ready, serves nothing
    ok -> degraded -> not_ready             by age since it was last accepted or refreshed
    expired                                 past its own `valid_until`, or the gateway's own limit

Degraded only warns. Not ready removes the gateway from its traffic manager but still serves. Expired also
fails readiness, and rejects requests only with `hard_expiry: reject`. Streams in flight are unaffected.
"""

from dataclasses import dataclass
from enum import StrEnum

from edge.routing.snapshot import Snapshot


class OverlayAge(StrEnum):
    """Overlay age states, from best to worst."""

    OK = "ok"
    DEGRADED = "degraded"
    NOT_READY = "not_ready"
    EXPIRED = "expired"
    ABSENT = "absent"


class HardExpiry(StrEnum):
    """Whether an expired overlay still serves requests."""

    SERVE = "serve"
    REJECT = "reject"


@dataclass(frozen=True, slots=True)
class AgePolicy:
    """The ages in seconds at which a routing overlay becomes degraded, not ready and expired.

    None turns a threshold off. `expires_after_s` applies in addition to the overlay's own `valid_until`,
    which not every format has. `hard_expiry` says whether an expired overlay still serves requests.
    """

    degraded_after_s: float | None = 60.0
    not_ready_after_s: float | None = 300.0
    expires_after_s: float | None = None
    hard_expiry: HardExpiry = HardExpiry.SERVE


@dataclass(frozen=True, slots=True)
class Freshness:
    """An overlay's age state and whether it may route requests. `age_s` is None without an overlay."""

    state: OverlayAge
    age_s: float | None
    serves: bool

    @property
    def is_ready(self) -> bool:
        """Whether the overlay is fresh enough for readiness."""
        return self.state in (OverlayAge.OK, OverlayAge.DEGRADED)


def check_freshness(snapshot: Snapshot | None, policy: AgePolicy, now: float) -> Freshness:
    """Classify the overlay's age at *now*, in Unix seconds. A backward clock step gives age 0."""
    if snapshot is None:
        return Freshness(OverlayAge.ABSENT, None, serves=False)
    age_s = max(0.0, now - snapshot.accepted_at)
    if _is_past(now, snapshot.overlay.valid_until) or _is_past(
        age_s + snapshot.prior_age_s, policy.expires_after_s
    ):
        return Freshness(OverlayAge.EXPIRED, age_s, serves=policy.hard_expiry is HardExpiry.SERVE)
    if _is_past(age_s, policy.not_ready_after_s):
        return Freshness(OverlayAge.NOT_READY, age_s, serves=True)
    if _is_past(age_s, policy.degraded_after_s):
        return Freshness(OverlayAge.DEGRADED, age_s, serves=True)
    return Freshness(OverlayAge.OK, age_s, serves=True)


def may_serve(snapshot: Snapshot, policy: AgePolicy, now: float) -> bool:
    """Return whether the overlay may still route requests.

    The result is False only if the overlay has expired and the policy is `hard_expiry: reject`.
    """
    return policy.hard_expiry is not HardExpiry.REJECT or check_freshness(snapshot, policy, now).serves


def _is_past(instant: float, limit: float | None) -> bool:
    """Return whether *instant* has reached *limit*; False if there is no limit.

    The comparison is inclusive, since `valid_until` is the first invalid instant.
    """
    return limit is not None and instant >= limit
