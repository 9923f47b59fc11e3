"""Render a gateway's overlay deterministically from the providers' offers.

    offers by capability -> rank each -> the first 1,024 by rank -> candidates -> digest -> revision, validity

The revision increments only when the digest changes. An unchanged overlay keeps its bytes, including scores,
until half its validity has passed. An idle grid therefore rarely writes, and an expired overlay means that
the operator is down.

An overlay without candidates is still published, so that the gateway stops using old routes.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter, is_

from grid.contract.overlay import MAX_CANDIDATES, Candidate, Format, Overlay
from grid.contract.write import digest_of, routed_text
from grid.overlay.target import Rendered, Target
from grid.scoring.distance import Sight
from grid.scoring.offer import Offer
from grid.scoring.rank import Placed, Preference, Ranking, Vantage, rank

Capability = tuple[str, str]
Offers = Mapping[Capability, Sequence[Offer]]
# Stable ids in the previous overlay's rank order.
Past = tuple[str, ...]

# Leaves room for metadata within a ConfigMap's 1 MiB limit.
MAX_ROUTED_BYTES = 900_000
_RANK = attrgetter("rank")


@dataclass(slots=True)
class Shelf:
    """One capability's cached ranking, its inputs, and its lazily serialised candidates."""

    offers: tuple[Offer, ...]
    past: Past
    ranking: Ranking
    candidates: list[Candidate] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)

    def lay_out(self, count: int) -> None:
        """Build and serialise the best *count* candidates, reusing those already built."""
        for place in range(len(self.candidates), count):
            candidate = _candidate(self.ranking.placed(place), place)
            self.candidates.append(candidate)
            # Gateways in similar locations produce identical lines, so share them.
            self.texts.append(sys.intern(routed_text(candidate)))


@dataclass(slots=True)
class Laid:
    """The candidates that fit in an overlay, with their JSON lines, digest and exclusions."""

    shelves: list[Shelf]
    candidates: tuple[Candidate, ...]
    texts: tuple[str, ...]
    digest: str
    dropped: int
    duplicates: tuple[str, ...]


@dataclass(slots=True)
class Memo:
    """One gateway's previous rankings, so that only changed capabilities are ranked again.

    Entries are reused only for equal inputs, so the cache never affects the result.
    """

    target: Target | None = None
    preference: Preference | None = None
    vantage: Vantage | None = None
    shelves: dict[Capability, Shelf] = field(default_factory=dict)
    previous: Overlay | None = None
    pasts: dict[Capability, Past] = field(default_factory=dict)
    laid: Laid | None = None


def render(
    target: Target,
    offers: Offers,
    preference: Preference,
    previous: Overlay | None,
    now: float,
    memo: Memo | None = None,
    *,
    renew: bool = True,
) -> Rendered:
    """Render the overlay for *target*.

    offers: keyed by (kind, name).
    previous: the gateway's last overlay, which supplies the prior order and revision.
    renew: extend the validity of unchanged content once half of it has passed.
    """
    memo = Memo() if memo is None else memo
    if memo.target != target or memo.preference != preference:
        memo.target, memo.preference, memo.shelves, memo.laid = target, preference, {}, None
        memo.vantage = Vantage(target.view, preference, Sight(target.view.place))
    shelves = _rank_all(target, offers, preference, previous, memo)
    if memo.laid is None or not _are_one(memo.laid.shelves, shelves):
        memo.laid = _lay(target, shelves)
    laid, digest = memo.laid, memo.laid.digest
    if (
        previous is not None
        and previous.digest == digest
        and not (renew and _is_aged(previous, target.max_age_s, now))
    ):
        return Rendered(previous, due=False, dropped=laid.dropped, duplicates=laid.duplicates)
    overlay = Overlay(
        format=Format.V1ALPHA2,
        grid_id=target.grid_id,
        network=target.network,
        gateway=target.gateway,
        site=target.site,
        digest=digest,
        candidates=laid.candidates,
        revision=next_revision(previous, digest),
        generated_at=now,
        valid_until=now + target.max_age_s,
    )
    return Rendered(overlay, due=True, dropped=laid.dropped, duplicates=laid.duplicates, texts=laid.texts)


def _lay(target: Target, shelves: list[Shelf]) -> Laid:
    candidates, texts = _bounded(shelves)
    return Laid(
        shelves=shelves,
        candidates=candidates,
        texts=texts,
        digest=digest_of(target.grid_id, target.network, target.gateway, target.site, texts),
        dropped=sum([len(shelf.ranking.offers) for shelf in shelves]) - len(candidates),
        duplicates=tuple(sorted({twin.provider for shelf in shelves for twin in shelf.ranking.duplicates})),
    )


def _are_one(before: Sequence[Shelf], shelves: Sequence[Shelf]) -> bool:
    """Compare two sequences of rankings by object identity."""
    return len(before) == len(shelves) and all(map(is_, before, shelves))


def next_revision(previous: Overlay | None, digest: str) -> int:
    """Return the previous revision, plus one if the digest changed, whichever replica wrote it."""
    if previous is None or previous.revision is None:
        return 1
    return previous.revision if previous.digest == digest else previous.revision + 1


def _is_aged(previous: Overlay, max_age_s: float, now: float) -> bool:
    """Check whether an overlay is past half its validity, has another max age, or is dated in the future."""
    generated_at = previous.generated_at or 0.0
    return not generated_at <= now < generated_at + max_age_s / 2 or previous.max_age_s != max_age_s


def _rank_all(
    target: Target, offers: Offers, preference: Preference, previous: Overlay | None, memo: Memo
) -> list[Shelf]:
    """Rank the offers of every capability, sorted by (kind, name)."""
    if memo.previous is not previous:
        memo.previous, memo.pasts = previous, _pasts(previous)
    kept, memo.shelves = memo.shelves, {}
    for capability in sorted(offers):
        offered, past = tuple(offers[capability]), memo.pasts.get(capability, ())
        shelf = kept.get(capability)
        if shelf is None or shelf.offers != offered or shelf.past != past:
            places = {stable_id: place for place, stable_id in enumerate(past)}
            shelf = Shelf(offered, past, rank(offered, target.view, preference, places, memo.vantage))
        elif past:
            memo.pasts[capability] = shelf.past  # share the equal tuple to save memory
        memo.shelves[capability] = shelf
    return list(memo.shelves.values())


def _pasts(previous: Overlay | None) -> dict[Capability, Past]:
    """Return each capability's stable ids in *previous*, sorted by rank."""
    found: dict[Capability, list[Candidate]] = {}
    for candidate in () if previous is None else previous.candidates:
        found.setdefault((candidate.kind, candidate.name), []).append(candidate)
    return {
        capability: tuple([candidate.stable_id for candidate in sorted(same, key=_RANK)])
        for capability, same in found.items()
    }


def _candidate(placed: Placed, place: int) -> Candidate:
    offer = placed.offer
    return Candidate(
        kind=offer.kind,
        name=offer.name,
        site=offer.place.site,
        cluster=offer.cluster,
        stable_id=offer.stable_id,
        admission=placed.admission,
        tier=placed.tier,
        rank=place,
        fresh=placed.fresh,
        score=round(placed.score, 4),
        credential=offer.credential,
    )


def _bounded(shelves: Sequence[Shelf]) -> tuple[tuple[Candidate, ...], tuple[str, ...]]:
    """Apply the count and size limits, dropping the lowest ranks across all capabilities first."""
    counts = _shares([len(shelf.ranking.offers) for shelf in shelves])
    candidates: list[Candidate] = []
    texts: list[str] = []
    for shelf, count in zip(shelves, counts, strict=True):
        shelf.lay_out(count)
        candidates += shelf.candidates[:count]
        texts += shelf.texts[:count]
    if not _fits(texts):
        kept = _cut(candidates, texts)
        return tuple([candidates[place] for place in kept]), tuple([texts[place] for place in kept])
    return tuple(candidates), tuple(texts)


def _shares(counts: Sequence[int]) -> list[int]:
    """Divide the 1,024 candidate slots among capabilities round-robin."""
    shares = [0] * len(counts)
    room = MAX_CANDIDATES
    for depth in range(max(counts, default=0)):
        takers = [number for number, count in enumerate(counts) if count > depth][:room]
        for number in takers:
            shares[number] += 1
        room -= len(takers)
    return shares


def _fits(texts: Sequence[str]) -> bool:
    # A character takes at most 4 bytes, so most documents pass without being encoded.
    return (
        4 * sum(map(len, texts)) <= MAX_ROUTED_BYTES
        or sum([len(text.encode()) for text in texts]) <= MAX_ROUTED_BYTES
    )


def _cut(candidates: Sequence[Candidate], texts: Sequence[str]) -> list[int]:
    """Return the indexes of the best-ranked candidates that fit the size limit."""
    kept: list[int] = []
    size = 0
    for place in sorted(range(len(texts)), key=lambda place: candidates[place].rank):
        size += len(texts[place].encode())
        if size > MAX_ROUTED_BYTES:
            break
        kept.append(place)
    return sorted(kept)
