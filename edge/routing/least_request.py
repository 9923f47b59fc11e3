"""Choose by load: the first group of equal candidates that has room, and the least busy candidate in it.

    full       at its declared ceiling, or being probed         gets nothing
    crowded    at its learned ceiling, backed up or swamped     gets work only if no candidate has room
    room       otherwise

A provider gateway's refusal counts as reaching the ceiling, since it sees the requests of every edge.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final

from edge.routing.affinity import lp, weighted_rendezvous
from edge.routing.decision import Decision, Reason
from edge.routing.gates import Groups
from edge.routing.load import Backend, Load
from grid.contract.overlay import FULL_PERCENT, Admission, Candidate

# A key keeps its candidate until that has this many times the least busy one's requests, plus the margin.
_KEYED_FACTOR: Final = 1.25
_KEYED_MARGIN: Final = 6
# The wait for a first event that never counts as a queue. A cached prompt is worth a longer one.
_SLOW_AFTER_S: Final = 0.5
_PREFIX_SLOW_AFTER_S: Final = 2.0
# A provider that load closed is used beside its open equals if it has this many fewer requests. A prefix
# stays there regardless, as a bound session does.
_OVERFLOW_MARGIN: Final = 2
# Below this `load_percent`, Grid sees a standing queue, whoever causes it.
_SWAMPED_PERCENT: Final = 25


@dataclass(slots=True)
class LoadView:
    """The load as one request sees it.

    hops: the clusters that are provider gateways. Each has several backends, told apart by candidate.
    refused: the stable IDs that a provider gateway has just refused to this request.
    draw: returns a random number from 0 to 1.
    suspects: the stable IDs that take no work until a probe has been answered.
    """

    load: Load
    hops: frozenset[str]
    now: float
    refused: Collection[str]
    draw: Callable[[], float]
    suspects: Collection[str] = ()

    def backend(self, candidate: Candidate) -> Backend:
        return self.load.backend(candidate.stable_id if candidate.cluster in self.hops else candidate.cluster)

    def is_full(self, candidate: Candidate) -> bool:
        if candidate.stable_id in self.suspects:
            return True
        return self._reached(candidate, self.backend(candidate), candidate.max_concurrency)

    def has_room(self, candidate: Candidate, slow_after_s: float) -> bool:
        backend = self.backend(candidate)
        return self._is_below_limits(candidate, backend) and not backend.is_backed_up(self.now, slow_after_s)

    def may_have_room(self, candidate: Candidate, slow_after_s: float) -> bool:
        """Like `has_room`, but one late stream is not enough to deny it."""
        backend = self.backend(candidate)
        return self._is_below_limits(candidate, backend) and not backend.has_proven_queue(
            self.now, slow_after_s
        )

    def pressure(self, candidate: Candidate) -> float:
        """Return its requests per unit of weight. Load that only Grid sees counts as further requests."""
        in_flight = self.load.in_flight(self.backend(candidate))
        return ((in_flight + 1) * FULL_PERCENT / candidate.load_percent - 1) / candidate.weight

    def _is_below_limits(self, candidate: Candidate, backend: Backend) -> bool:
        if candidate.load_percent < _SWAMPED_PERCENT or candidate.stable_id in self.suspects:
            return False
        return not self._reached(
            candidate, backend, candidate.max_concurrency or candidate.learned_concurrency
        )

    def _reached(self, candidate: Candidate, backend: Backend, ceiling: int) -> bool:
        return ceiling > 0 and (
            self.load.in_flight(backend) >= ceiling
            or self.now < backend.full_until
            or candidate.stable_id in self.refused
        )


def least_request(groups: Groups, view: LoadView, key: bytes | None, reason: Reason) -> Decision:
    """Choose from *groups*, best first. *reason* is reported for a choice in the first of them."""
    slow_after_s = _PREFIX_SLOW_AFTER_S if reason is Reason.PREFIX else _SLOW_AFTER_S
    for group in groups:
        available = [candidate for candidate in group if view.has_room(candidate, slow_after_s)]
        if group[-1].admission is not group[0].admission:
            available = _with_idle_overflow(
                available, view, 0 if reason is Reason.PREFIX else _OVERFLOW_MARGIN
            )
        if available and reason is Reason.SPILL and available[0].may_be_external:
            own = _own_that_may_have_room(groups, view, slow_after_s)
            if own:
                return Decision(_least_busy(own, view), Reason.CROWDED, len(own))
        if available:
            chosen = _least_busy(available, view) if key is None else _keyed(available, view, key)
            return Decision(chosen, reason, len(available))
        reason = Reason.SPILL
    crowded = [candidate for group in groups for candidate in group if not view.is_full(candidate)]
    if not crowded:
        return Decision(None, Reason.FULL, sum(len(group) for group in groups))
    return Decision(_least_busy(crowded, view), Reason.CROWDED, len(crowded))


def _own_that_may_have_room(groups: Groups, view: LoadView, slow_after_s: float) -> list[Candidate]:
    """Return the candidates inside the grid that deserve a request before a third party is paid."""
    found: list[Candidate] = []
    for group in groups:
        found += [
            each for each in group if not each.may_be_external and view.may_have_room(each, slow_after_s)
        ]
    return found


def _with_idle_overflow(available: list[Candidate], view: LoadView, margin: int) -> list[Candidate]:
    """Keep the open candidates, and beside them the closed ones that are *margin* requests less busy.

    Grid reopens a provider long after its load has gone, and its equals carry its share until then.
    """
    open_ = [candidate for candidate in available if candidate.admission is Admission.NEW_AND_EXISTING]
    if not open_ or not margin:
        return open_ and available
    least = min(view.pressure(candidate) for candidate in open_)
    return [
        each for each in available if each in open_ or view.pressure(each) + margin / each.weight <= least
    ]


def _least_busy(candidates: Sequence[Candidate], view: LoadView) -> Candidate:
    """Break ties at random, in proportion to the weights, so that several gateways do not choose alike."""
    best, least, earliest = candidates[0], math.inf, 0.0
    if len(candidates) == 1:
        return best
    for candidate in candidates:
        pressure = view.pressure(candidate)
        if pressure <= least:
            lot = -math.log(1.0 - view.draw()) / candidate.weight
            if pressure < least or lot < earliest:
                best, least, earliest = candidate, pressure, lot
    return best


def _keyed(candidates: Sequence[Candidate], view: LoadView, key: bytes) -> Candidate:
    """Hash *key* over the candidates that are not much busier than the least busy one."""
    pressures = [view.pressure(candidate) for candidate in candidates]
    bound = _KEYED_FACTOR * min(pressures)
    near = [
        candidate
        for candidate, pressure in zip(candidates, pressures, strict=True)
        if pressure <= bound + _KEYED_MARGIN / candidate.weight
    ]
    frames = [lp(candidate.stable_id.encode()) for candidate in near]
    return weighted_rendezvous(key, near, frames, [each.weight * each.load_percent for each in near])
