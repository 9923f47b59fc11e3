"""Render a gateway's overlay deterministically from the providers' offers.

    offers by capability -> rank each -> candidates -> list 1,024, pack more -> digest -> revision, validity

The revision increments only when the digest changes. An unchanged overlay keeps its bytes, including scores,
until half its validity has passed. An idle grid therefore rarely writes, and an expired overlay means that
the operator is down.

Changes of rank and load alone cause at most one revision in ten seconds, because each costs several API
writes. A provider that becomes heavily overloaded is published at once.

An overlay without candidates is still published, so that the gateway stops using old routes.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from operator import attrgetter, is_

from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import (
    MAX_ALL_CANDIDATES,
    MAX_CANDIDATES,
    Candidate,
    Format,
    Overlay,
    PackedCandidates,
    Tier,
    is_identifier,
)
from grid.contract.write import digest_of, routed_text
from grid.overlay.limits import allocate_slots, pack_to_size, trim_to_size
from grid.overlay.target import OverlayTarget, RenderedOverlay
from grid.overlay.unchecked import unchecked_models
from grid.scoring.constraints import Refusal
from grid.scoring.distance import TierCache
from grid.scoring.load_weight import STEPS
from grid.scoring.offer import Offer
from grid.scoring.rank import Ranking, RankingContext, RankingPolicy, ScoredOffer, rank

Capability = tuple[str, str]
type Offers = Mapping[Capability, Sequence[Offer]]
# Stable ids in the previous overlay's rank order.
type PreviousOrder = tuple[str, ...]

_MAX_UNAVAILABLE_BYTES = 32_000
_FORBIDDEN = frozenset(
    {Refusal.ACCESS_POLICY, Refusal.GATEWAY_SITE_UNKNOWN, Refusal.RESIDENCY, Refusal.EXTERNAL_EGRESS}
)
_RANK = attrgetter("rank")
PACE_S = 10.0
_PACED = frozenset({"rank", "score", "load_percent", "learned_concurrency"})
_UNPACED = attrgetter(*(each.name for each in fields(Candidate) if each.name not in _PACED))


@dataclass(slots=True)
class CachedRanking:
    """The cached ranking of one model's or tool's providers, with the inputs that it came from.

    Its overlay candidates and their JSON lines are built on first use.
    """

    offers: tuple[Offer, ...]
    order: PreviousOrder
    ranking: Ranking
    candidates: list[Candidate] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)

    def best(self, count: int) -> list[Candidate]:
        """Return the best *count* candidates, reusing those already built."""
        for place in range(len(self.candidates), count):
            self.candidates.append(_candidate(self.ranking.score(place), place))
        return self.candidates[:count]

    def best_texts(self, count: int) -> list[str]:
        # Gateways in similar locations produce identical lines, so share them.
        self.texts += [sys.intern(routed_text(each)) for each in self.best(count)[len(self.texts) :]]
        return self.texts[:count]


@dataclass(slots=True)
class OverlayContent:
    """The candidates that fit in a gateway's overlay, with their JSON lines and digest.

    It also records what is missing: dropped and duplicate candidates, and unavailable models and routes.
    """

    rankings: list[CachedRanking]
    candidates: tuple[Candidate, ...]
    texts: tuple[str, ...]
    digest: str
    dropped: int
    duplicates: tuple[str, ...]
    unavailable_models: frozenset[str]
    unavailable_routes: frozenset[tuple[str, str, bool]]
    packed: PackedCandidates | None
    unserved: tuple[tuple[str, str, str], ...]
    unchecked_models: frozenset[str]


@dataclass(slots=True)
class RenderCache:
    """One gateway's previous rankings, so that only changed capabilities are ranked again.

    Entries are reused only for equal inputs, so the cache never affects the result.
    """

    target: OverlayTarget | None = None
    preference: RankingPolicy | None = None
    context: RankingContext | None = None
    rankings: dict[Capability, CachedRanking] = field(default_factory=dict)
    previous: Overlay | None = None
    orders: dict[Capability, PreviousOrder] = field(default_factory=dict)
    content: OverlayContent | None = None


def render(
    target: OverlayTarget,
    offers: Offers,
    preference: RankingPolicy,
    previous: Overlay | None,
    now: float,
    cache: RenderCache | None = None,
    *,
    renew: bool = True,
    pace: bool = False,
) -> RenderedOverlay:
    """Render the overlay for *target*, or return *previous* again if no new one is due.

    offers: keyed by (kind, name).
    previous: the gateway's last overlay, which supplies the prior order and revision.
    renew: if True, unchanged content gets a new validity period once half of the old one has passed.
    pace: if True, a *previous* that is younger than 10 s is kept when only ranks and load have changed.
    """
    cache = RenderCache() if cache is None else cache
    if cache.target != target or cache.preference != preference:
        cache.target, cache.preference, cache.rankings, cache.content = target, preference, {}, None
        cache.context = RankingContext(target.view, preference, TierCache(target.view.place))
    rankings = _rank_all(target, offers, preference, previous, cache)
    if cache.content is None or not _are_identical(cache.content.rankings, rankings):
        cache.content = _build_content(target, rankings)
    content, digest = cache.content, cache.content.digest
    if (
        previous is not None
        and (previous.digest == digest or (pace and _can_wait(previous, target, content, now)))
        and previous.unavailable_models == content.unavailable_models
        and previous.exhausted_tenants == target.exhausted_tenants
        and previous.unavailable_routes == content.unavailable_routes
        and previous.unchecked_models == content.unchecked_models
        and previous.budget_resets == target.budget_resets
        and not (renew and _needs_renewal(previous, target.max_age_s, now))
    ):
        return _result(previous, content, due=False)
    overlay = Overlay(
        format=Format.V1ALPHA2,
        grid_id=target.grid_id,
        network=target.network,
        gateway=target.gateway,
        site=target.site,
        digest=digest,
        candidates=content.candidates,
        revision=next_revision(previous, digest),
        generated_at=now,
        valid_until=now + target.max_age_s,
        unavailable_models=content.unavailable_models,
        exhausted_tenants=target.exhausted_tenants,
        packed=content.packed,
        unavailable_routes=content.unavailable_routes,
        budget_resets=target.budget_resets,
        unchecked_models=content.unchecked_models,
    )
    return _result(overlay, content, due=True)


def _result(overlay: Overlay, content: OverlayContent, *, due: bool) -> RenderedOverlay:
    texts = content.texts if due else None
    return RenderedOverlay(overlay, due, content.dropped, content.duplicates, texts, content.unserved)


def _can_wait(previous: Overlay, target: OverlayTarget, content: OverlayContent, now: float) -> bool:
    """Return whether a new overlay can wait: *previous* is under 10 s old, and only rank or load changed.

    It cannot wait if a provider has become heavily overloaded, or has stopped being so.
    """
    if not 0 <= now - (previous.generated_at or 0.0) < PACE_S or previous.grid_id != target.grid_id:
        return False
    old, new = ({each.stable_id: each for each in one.candidates} for one in (previous, content))
    return old.keys() == new.keys() and all(
        each is new[key] or _urgent(each) == _urgent(new[key]) for key, each in old.items()
    )


def _urgent(candidate: Candidate) -> tuple[object, bool]:
    """Return the candidate's values whose change a gateway must learn at once.

    They leave out ranks and load estimates, but include whether the provider is heavily overloaded.
    """
    return _UNPACED(candidate), candidate.load_percent == STEPS[0]


def _build_content(target: OverlayTarget, rankings: list[CachedRanking]) -> OverlayContent:
    listed, texts, packed = _apply_limits(rankings)
    candidates = listed + packed.candidates if packed else listed
    dropped = sum([len(cached.ranking.offers) for cached in rankings]) - len(candidates)
    cut = _cut_capabilities(rankings, candidates) if dropped else {}
    unserved = {(o.place.site, o.provider): o.name for offers in cut.values() for o in offers}
    unavailable_models = frozenset(_unavailable_models(rankings, cut))
    return OverlayContent(
        rankings=rankings,
        candidates=candidates,
        texts=texts,
        digest=digest_of(target.grid_id, target.network, target.gateway, target.site, texts, packed=packed),
        dropped=dropped,
        duplicates=tuple(
            sorted({twin.provider for cached in rankings for twin in cached.ranking.duplicates})
        ),
        unavailable_models=unavailable_models,
        unavailable_routes=frozenset(_unavailable_routes(rankings, unavailable_models)),
        packed=packed,
        unserved=tuple([(*provider, name) for provider, name in sorted(unserved.items())]),
        unchecked_models=unchecked_models(cached.ranking for cached in rankings),
    )


def _cut_capabilities(rankings: Sequence[CachedRanking], kept: Sequence[Candidate]) -> Offers:
    """Return the offers of each model or tool that lost all its candidates to the overlay's size limits."""
    served = {(each.kind, each.name) for each in kept}
    eligible = (cached.ranking.offers for cached in rankings if cached.ranking.offers)
    return {key: offers for offers in eligible if (key := (offers[0].kind, offers[0].name)) not in served}


def _unavailable_models(rankings: Sequence[CachedRanking], cut: Offers) -> Iterator[str]:
    """Yield the models without a candidate, because they are down or did not fit in the overlay (*cut*).

    Models that the gateway may not use are not revealed, and the list ends at 32,000 bytes.
    """
    size = 0
    down = (
        cached.offers[0]
        for cached in rankings
        if not cached.ranking.offers
        and any(each.refusal not in _FORBIDDEN for each in cached.ranking.refused)
    )
    for offer in (*down, *(offers[0] for offers in cut.values())):
        size += len(f'"{offer.name}", '.encode())
        if offer.kind == INFERENCE_MODEL and size <= _MAX_UNAVAILABLE_BYTES:
            yield offer.name


def _unavailable_routes(
    rankings: Sequence[CachedRanking], unavailable_models: frozenset[str]
) -> Iterator[tuple[str, str, bool]]:
    """Yield (model, cluster, is external) for each provider that is down while another serves its model.

    With this list, a gateway can tell a spending cap on a provider that is down from a misspelt cap, so paid
    APIs come first. The list and *unavailable_models* together are limited to 32,000 bytes.
    """
    down = set()
    for cached in rankings:
        for each in cached.ranking.refused:
            if (
                cached.ranking.offers
                and each.refusal not in _FORBIDDEN
                and each.offer.kind == INFERENCE_MODEL
            ):
                down.add((each.offer.external is not True, each.offer.name, each.offer.cluster))
                if each.offer.former_cluster:  # a cap may name that one
                    down.add((False, each.offer.name, each.offer.former_cluster))
    size = sum(len(f'"{name}", '.encode()) for name in unavailable_models)
    for is_own, model, cluster in sorted(down):
        size += len(f'["{model}", "{cluster}", false], '.encode())
        if size > _MAX_UNAVAILABLE_BYTES:
            return
        yield model, cluster, not is_own


def _are_identical(before: Sequence[CachedRanking], rankings: Sequence[CachedRanking]) -> bool:
    """Compare two sequences of rankings by object identity."""
    return len(before) == len(rankings) and all(map(is_, before, rankings, strict=False))


def next_revision(previous: Overlay | None, digest: str) -> int:
    """Return the revision number for an overlay with *digest*: the previous one, plus one if it changed.

    Returns 1 if there is no previous overlay, or if it has no revision.
    """
    if previous is None or previous.revision is None:
        return 1
    return previous.revision if previous.digest == digest else previous.revision + 1


def _needs_renewal(previous: Overlay, max_age_s: float, now: float) -> bool:
    """Check whether an overlay is past half its validity, has another max age, or is dated in the future."""
    generated_at = previous.generated_at or 0.0
    # The stored max age is the difference of two timestamps, each rounded to milliseconds.
    has_other_max_age = abs((previous.max_age_s or 0.0) - max_age_s) > 0.002
    return has_other_max_age or not generated_at <= now < generated_at + max_age_s / 2


def _rank_all(
    target: OverlayTarget,
    offers: Offers,
    preference: RankingPolicy,
    previous: Overlay | None,
    cache: RenderCache,
) -> list[CachedRanking]:
    """Rank the providers of each model and tool for one gateway, reusing cached rankings where possible.

    The rankings are returned in order of (kind, name).
    """
    if cache.previous is not previous:
        cache.previous, cache.orders = previous, _previous_orders(previous)
    kept, cache.rankings = cache.rankings, {}
    for capability in sorted(offers):
        offered, order = tuple(offers[capability]), cache.orders.get(capability, ())
        cached = kept.get(capability)
        if cached is None or cached.offers != offered or cached.order != order:
            places = {stable_id: place for place, stable_id in enumerate(order)}
            cached = CachedRanking(
                offered, order, rank(offered, target.view, preference, places, cache.context)
            )
        else:
            cached.offers = offered  # a refreshed report has new offers, and identical ones compare faster
            if order:
                cache.orders[capability] = cached.order  # share the equal tuple to save memory
        cache.rankings[capability] = cached
    return list(cache.rankings.values())


def _previous_orders(previous: Overlay | None) -> dict[Capability, PreviousOrder]:
    """Return the candidate ids of each model or tool in the overlay *previous*, best rank first."""
    found: dict[Capability, list[Candidate]] = {}
    for candidate in () if previous is None else previous.candidates:
        found.setdefault((candidate.kind, candidate.name), []).append(candidate)
    return {
        capability: tuple([candidate.stable_id for candidate in sorted(same, key=_RANK)])
        for capability, same in found.items()
    }


def _candidate(scored: ScoredOffer, place: int) -> Candidate:
    offer, region = scored.offer, scored.offer.runs_at.region
    region = region if is_identifier(region) else ""
    # Readers infer that a candidate with a region and a known tier is inside the grid (see
    # `Candidate.may_be_external`), so the field is omitted for it.
    is_implied = offer.external is False and region and scored.tier is not Tier.UNKNOWN
    return Candidate(
        kind=offer.kind,
        name=offer.name,
        site=offer.place.site,
        cluster=offer.cluster,
        stable_id=offer.stable_id,
        admission=scored.admission,
        tier=scored.tier,
        rank=place,
        fresh=scored.fresh,
        score=round(scored.score, 4),
        credential=offer.credential,
        weight=offer.weight,
        ramp_percent=offer.ramp_percent,
        region=region,
        external=None if is_implied else offer.external,
        load_percent=offer.load_percent,
        max_concurrency=offer.max_concurrency,
        learned_concurrency=offer.learned_concurrency,
        overflow=offer.overflow,
        former_cluster=offer.former_cluster,
        api_clusters=offer.api_clusters,
    )


def _apply_limits(
    rankings: Sequence[CachedRanking],
) -> tuple[tuple[Candidate, ...], tuple[str, ...], PackedCandidates | None]:
    """Return the candidates for an overlay's plain list, their JSON lines, and the rest compressed.

    The compressed part holds as many as fit, and is None if none remain or fit.
    """
    counts = [len(cached.ranking.offers) for cached in rankings]
    shares = list(zip(rankings, allocate_slots(counts, MAX_CANDIDATES), strict=True))
    listed, texts = trim_to_size(
        [each for cached, count in shares if count for each in cached.best(count)],
        [text for cached, count in shares if count for text in cached.best_texts(count)],
    )
    if len(listed) == sum(counts):
        return listed, texts, None
    taken = {each.stable_id for each in listed}
    shares = list(zip(rankings, allocate_slots(counts, MAX_ALL_CANDIDATES), strict=True))
    others = [each for cached, count in shares for each in cached.best(count) if each.stable_id not in taken]
    return listed, texts, pack_to_size(others, texts)
