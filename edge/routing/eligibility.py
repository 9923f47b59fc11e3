"""Filters that narrow a route's candidates during selection. Each preserves Grid's order.

Three take further input: `resident` the gateway's allowed sites, `untried` the request's failed attempts, and
`ramped` a number drawn for the request. The first two return the same tuple if they have no sites or no
attempts to apply. The other filters depend only on the candidates, so a snapshot precomputes their result for
each route as `Choices`.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from edge.routing.decision import Decision, Reason
from edge.routing.sessions.affinity import lp
from grid.contract.overlay import FULL_PERCENT, Admission, Candidate, Tier

type Candidates = tuple[Candidate, ...]
type Groups = tuple[Candidates, ...]


@dataclass(frozen=True, slots=True)
class Choices:
    """Precomputed selection results for a set of candidates.

    held: the decision for a bound session, by stable ID, for candidates that admit existing work.
    equals: the best candidates for new work, which rank as equals, in Grid's order.
    frames: the length-prefixed stable IDs of `equals`, as input for rendezvous hashing.
    first: the decision for the top-ranked of `equals`; None if no candidate admits new work.
    weighted: True if the weights of `equals` differ.
    ramping: True if one of `equals` has recovered lately and gets only a growing share of requests.
    groups: `equals`, then the further groups of equal candidates to which load spills.
    own_groups: like `groups`, but without the external providers that would get work only because of load.
    """

    held: Mapping[str, Decision]
    equals: Candidates
    frames: tuple[bytes, ...]
    first: Decision | None
    weighted: bool = False
    ramping: bool = False
    groups: Groups = ()
    own_groups: Groups = ()


def choices(candidates: Candidates, *, tiered: bool, grouped: bool = True) -> Choices:
    """Precompute which of a route's *candidates* get new requests, bound sessions and overflow.

    The result depends only on the arguments, so it can be reused across requests. Unless *tiered* is set, no
    candidates rank as equals, and the top-ranked one is the only first choice for new work.

    Args:
        grouped: Also compute the groups of equal candidates, which only least-request selection reads.
    """
    new = fresh_first(open_to_new(candidates))
    equals = best_tier(new) if tiered else new[:1]
    overflow = tuple(each for each in candidates if _takes_overflow(each)) if grouped else ()
    return Choices(
        {each.stable_id: Decision(each, Reason.BOUND, 1) for each in open_to_existing(candidates)},
        equals,
        tuple(lp(candidate.stable_id.encode()) for candidate in equals),
        Decision(equals[0], Reason.RANK, len(equals)) if equals else None,
        len({each.weight for each in equals}) > 1,
        any(each.ramp_percent < FULL_PERCENT for each in equals),
        _groups(new, overflow, tiered) if grouped else (),
        _own_groups(new, overflow, tiered) if grouped else (),
    )


def _takes_overflow(candidate: Candidate) -> bool:
    return candidate.overflow and candidate.fresh and candidate.admission is Admission.EXISTING_ONLY


def _groups(new: Candidates, overflow: Candidates, tiered: bool) -> Groups:
    """Group the candidates that rank as equals, in the order in which load spills to them.

    First come the groups of *new*, which admit new work, each with the *overflow* candidates of its tier. The
    overflow candidates' own groups follow.
    """
    open_, closed = _by_tier(new, tiered), _by_tier(overflow, tiered)
    return (*(group + closed.get(key, ()) for key, group in open_.items()), *closed.values())


def _by_tier(candidates: Candidates, tiered: bool) -> dict[object, Candidates]:
    """Group the candidates that rank as equals, in the order of each group's best rank.

    Equals have the same locality tier and model, and are all paid APIs or none is. Unless *tiered* is set,
    each candidate is a group of its own.
    """
    groups: dict[object, list[Candidate]] = {}
    for each in candidates:
        groups.setdefault((each.tier, each.name, is_paid_api(each)) if tiered else each.stable_id, []).append(
            each
        )
    return {key: tuple(group) for key, group in groups.items()}


def _own_groups(new: Candidates, overflow: Candidates, tiered: bool) -> Groups:
    """Group the candidates in the order in which load spills to them, leaving out external providers.

    External providers stay if the route has no own server, or if Grid ranks them first regardless of load.
    """
    own = tuple(each for each in new if not each.may_be_external)
    own_overflow = tuple(each for each in overflow if not each.may_be_external)
    if not own and not own_overflow:
        return _groups(new, overflow, tiered)
    preferred = _groups(new, (), tiered)[:1] if own and new[0].may_be_external else ()
    return preferred + _groups(own, own_overflow, tiered)


def resident(candidates: Candidates, sites: frozenset[str] | None) -> Candidates:
    """Keep the candidates in the gateway's allowed sites. Grid has already applied residency rules."""
    if sites is None:
        return candidates
    return tuple(candidate for candidate in candidates if candidate.site in sites)


def untried(candidates: Candidates, tried: Collection[str]) -> Candidates:
    """Drop the candidates that already failed for this request."""
    if not tried:
        return candidates
    return tuple(candidate for candidate in candidates if candidate.stable_id not in tried)


def open_to_existing(candidates: Candidates) -> Candidates:
    """Keep the candidates that admit bound sessions."""
    return tuple(candidate for candidate in candidates if candidate.admission is not Admission.NONE)


def open_to_new(candidates: Candidates) -> Candidates:
    """Keep the candidates that admit new work."""
    return tuple(candidate for candidate in candidates if candidate.admission is Admission.NEW_AND_EXISTING)


def fresh_first(candidates: Candidates) -> Candidates:
    """Drop the candidates that Grid has marked as stale, unless all of them are stale."""
    return tuple(candidate for candidate in candidates if candidate.fresh) or candidates


def ramped(candidates: Candidates, draw: int) -> Candidates:
    """Keep the candidates for new work that the failback ramp lets this request use.

    A recovered candidate gets a growing share of requests: it is kept if its `ramp_percent` exceeds *draw* (0
    to 99). If none does, those whose ramp is furthest along are kept.
    """
    new = fresh_first(open_to_new(candidates))
    least = min(draw + 1, max(each.ramp_percent for each in new))
    return tuple(each for each in new if each.ramp_percent >= least)


def best_tier(candidates: Candidates) -> Candidates:
    """Keep the first candidate, and those that rank as its equals.

    An equal has the same locality tier and model as the first candidate, and either both or neither are paid
    APIs.
    """
    if not candidates:
        return ()
    top = candidates[0]
    return tuple(
        each
        for each in candidates
        if each.tier is top.tier and each.name == top.name and is_paid_api(each) == is_paid_api(top)
    )


def is_paid_api(candidate: Candidate) -> bool:
    """Return whether *candidate* is a third party's API: marked `external`, with the tier `unknown`.

    The locality tier alone does not tell.
    """
    return candidate.external is True and candidate.tier is Tier.UNKNOWN
