"""Validate the faults that act on traffic: `delay`, `loss`, and any `partition` but that of a cluster."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from forge.errors import UsageError
from forge.plan.faults import Direction, Fault, FaultMode, Traffic
from forge.plan.impairment import CUT, Impairment
from forge.plan.links import short_name
from forge.plan.values import Key
from forge.spec.links import MAX_DELAY_S


@dataclass(frozen=True, slots=True)
class TrafficOptions:
    """The traffic that a fault affects, and how.

    peers: clusters and services on the other side; all others if empty. direction: as seen from the target.
    delay_s, jitter_s: for `delay`, one way. loss: for `loss`, above 0 and up to 1.
    """

    peers: tuple[str, ...] = ()
    direction: Direction = Direction.BOTH
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0


ALL_TRAFFIC = TrafficOptions()


def impairment_of(how: FaultMode, options: TrafficOptions) -> Impairment | None:
    """Return None for a fault that acts on its target as a whole. Raises UsageError FG0783."""
    given = Impairment(options.delay_s, options.jitter_s, options.loss)
    if how is FaultMode.DELAY:
        for name, value in (("delay", given.delay_s), ("jitter", given.jitter_s)):
            if not 0 <= value <= MAX_DELAY_S:
                why = f"the {name} was read as {value:g} seconds, and can be at most {MAX_DELAY_S:g}s"
                raise _refusal(how, why, "write a shorter time with its unit, such as 200ms")
        if not given.delay_s or given.loss:
            raise _refusal(how, "it takes a delay above 0")
        return given
    if how is FaultMode.LOSS:
        if not 0 < given.loss <= 1 or given.delay_s or given.jitter_s:
            raise _refusal(how, "it takes a loss above 0% and of at most 100%")
        return given
    if options == ALL_TRAFFIC:
        return None
    if how is not FaultMode.PARTITION or given != Impairment():
        raise _refusal(how, "it does not take these options")
    return CUT


def check_duration(how: FaultMode, duration_s: float | None) -> None:
    if duration_s is not None and not 0 < duration_s < math.inf:
        raise _refusal(how, "its duration must be above 0")


def network_fault(how: FaultMode, traffic: Traffic, ends: Sequence[Key], at: float) -> Fault:
    """Name a fault, and fill in its peers if it has none. *ends* are on the lab network.

    Raises UsageError FG0783 if it could have no effect.
    """
    target, peers = traffic.target, traffic.peers
    if outside := [end for end in traffic.ends if end not in ends]:
        why = f"{outside[0]} is not on the lab network"
        raise _refusal(how, why, "name clusters that Forge created, or services with `network: environment`")
    if target in peers:
        raise _refusal(how, f"{target} is on both sides")
    possible = tuple(end for end in ends if end != target)
    if not possible:
        raise _refusal(how, f"the lab network has nothing besides {target}")
    mode = how if traffic.direction is Direction.BOTH else f"{how}-{traffic.direction}"
    parts = (mode, short_name(target, ends), ",".join(short_name(peer, ends) for peer in peers))
    complete = Traffic(target, peers or possible, traffic.direction, traffic.impairment)
    return Fault(":".join(filter(None, parts)), how, at, traffic=complete)


def _refusal(how: FaultMode, why: str, hint: str = "") -> UsageError:
    return UsageError("FG0783", f"cannot inject this `fault {how}`", why=why, hint=hint, changed=False)
