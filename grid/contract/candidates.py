"""Parse an overlay's candidates and reject duplicates.

v1alpha2 requires admission, tier and rank on each candidate. Older formats may omit them, and then list order
decides.
"""

from collections.abc import Callable, Hashable, Iterable

from grid.contract import fields
from grid.contract.digest import stable_id
from grid.contract.overlay import (
    FULL_PERCENT,
    MAX_CANDIDATES,
    MAX_CONCURRENCY,
    MAX_WEIGHT,
    Admission,
    Candidate,
)
from grid.contract.reasons import OverlayRejected, RejectReason

type ReadCandidate = Callable[[fields.Json, int], Candidate]


def read_candidates(document: fields.Json, read: ReadCandidate) -> tuple[Candidate, ...]:
    """Parse an overlay's candidates in document order, calling *read* with each item and its index.

    Raises OverlayRejected if there are more than 1,024 candidates, or duplicates.
    """
    listed = fields.required(document, "candidates")
    if not isinstance(listed, list):
        raise OverlayRejected(RejectReason.MALFORMED_STRUCTURE, "candidates is not a list")
    if len(listed) > MAX_CANDIDATES:
        raise OverlayRejected(
            RejectReason.TOO_MANY_CANDIDATES, f"{len(listed)} candidates exceed the limit of {MAX_CANDIDATES}"
        )
    found = tuple([read(fields.mapping(item, "candidate"), place) for place, item in enumerate(listed)])
    check_distinct(found)
    return found


def check_distinct(found: tuple[Candidate, ...]) -> None:
    """Raise OverlayRejected if two candidates share an identity, a stable id, or a rank for one model."""
    _distinct((c.identity for c in found), len(found), RejectReason.DUPLICATE_CANDIDATE)
    _distinct((c.stable_id for c in found), len(found), RejectReason.DUPLICATE_STABLE_ID)
    _distinct(((c.kind, c.name, c.rank) for c in found), len(found), RejectReason.DUPLICATE_RANK)


def strict(item: fields.Json, _place: int) -> Candidate:
    """Parse a v1alpha2 candidate and verify its stable id."""
    found = Candidate(
        *_identity(item),
        stable_id=fields.identifier(item, "stable_id"),
        admission=fields.admission(item),
        tier=fields.tier(item),
        rank=fields.counting(item, "rank", RejectReason.INVALID_RANK, least=0),
        fresh=fields.flag(item, "fresh", default=True),
        score=fields.score(item),
        credential=fields.credential(item),
        weight=fields.bounded(item, "traffic_weight", 1, MAX_WEIGHT),
        ramp_percent=fields.bounded(item, "ramp_percent", FULL_PERCENT, FULL_PERCENT),
        region=fields.optional_identifier(item, "region"),
        external=fields.optional_flag(item, "external"),
        load_percent=fields.bounded(item, "load_percent", FULL_PERCENT, FULL_PERCENT),
        max_concurrency=fields.bounded(item, "max_concurrency", 0, MAX_CONCURRENCY),
        learned_concurrency=fields.bounded(item, "learned_concurrency", 0, MAX_CONCURRENCY),
        overflow=fields.flag(item, "overflow", default=False),
        former_cluster=fields.optional_identifier(item, "former_cluster"),
        api_clusters=fields.optional_identifiers(item, "api_clusters"),
    )
    if found.stable_id != stable_id(*found.identity):
        raise OverlayRejected(RejectReason.STABLE_ID_MISMATCH)
    return found


def lenient(item: fields.Json, place: int) -> Candidate:
    """Parse a legacy candidate. Omitted fields get defaults, and the rank is the list index."""
    identity = _identity(item)
    stated = {name for name, value in item.items() if value is not None}
    return Candidate(
        *identity,
        stable_id=fields.identifier(item, "stable_id") if "stable_id" in stated else stable_id(*identity),
        admission=fields.admission(item) if "admission_state" in stated else Admission.NEW_AND_EXISTING,
        tier=fields.tier(item) if "selection_tier" in stated else None,
        rank=place,
        fresh=fields.flag(item, "fresh", default=True),
        score=fields.score(item),
        credential=fields.credential(item),
    )


def not_empty(found: tuple[Candidate, ...]) -> tuple[Candidate, ...]:
    """Return the candidates unchanged, or raise OverlayRejected if there are none.

    In overlay formats before v1alpha2, an empty list indicates a bug in the writer.
    """
    if not found:
        raise OverlayRejected(RejectReason.NO_CANDIDATES)
    return found


def _identity(item: fields.Json) -> tuple[str, str, str, str]:
    return (
        fields.identifier(item, "kind"),
        fields.identifier(item, "name"),
        fields.identifier(item, "site"),
        fields.identifier(item, "cluster"),
    )


def _distinct(keys: Iterable[Hashable], count: int, reason: RejectReason) -> None:
    if len(set(keys)) != count:
        raise OverlayRejected(reason)
