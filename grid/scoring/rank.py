"""Rank the providers (offers) of one model or tool for one gateway, by one of two sort keys.

    geographyFirst   admission, tier, score, freshness, stable_id
    scoreFirst       admission, freshness, score, tier, stable_id

Stable ids make the order total. Candidates whose scores are within the dead band keep their previous order,
so metric noise causes no new revision.

If no provider with a fresh report is open, those that are closed only for overload are ranked as open.
An open paid API is no reason to keep one of the grid's own servers closed, if that is healthy and has room.
"""

from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple

from grid.contract.overlay import ADMISSION_ORDER, TIER_ORDER, Admission, Tier
from grid.scoring.admission import AdmissionReason
from grid.scoring.constraints import Refusal, admitted, refuse
from grid.scoring.distance import TierCache
from grid.scoring.offer import Freshness, GatewayView, Offer
from grid.scoring.signals import LOCALITY, BackendKind, Weights
from praxis_frozen import Frozen

# About 2% of the maximum score, which is typical noise between scrapes.
DEAD_BAND = 0.25


class RoutingOrder(StrEnum):
    """Whether locality or score ranks first among candidates with the same admission state."""

    GEOGRAPHY_FIRST = "geographyFirst"
    SCORE_FIRST = "scoreFirst"


class RankingPolicy(Frozen):
    """A network's settings for ranking providers: the sort order and the weights of the score.

    `dead_band` is the score difference that two candidates must exceed to swap their previous ranks.
    """

    order: RoutingOrder = RoutingOrder.GEOGRAPHY_FIRST
    weights: Weights = field(default_factory=Weights)
    dead_band: float = DEAD_BAND


class ScoredOffer(NamedTuple):
    """A provider that a gateway may use for one model or tool, with the values that decide its rank."""

    offer: Offer
    admission: Admission
    tier: Tier
    score: float
    fresh: bool


class RejectedOffer(NamedTuple):
    """An offer that was left out of a ranking, with the constraint that rejected it."""

    offer: Offer
    refusal: Refusal


# The sort key, then the offer; a plain tuple because a reconcile builds 50,000. Stable ids are unique, so
# offers are never compared. Both orders have admission first and the negated score third.
type Row = tuple[int, int, float, int, str, Offer]


class RankingContext(Frozen):
    """The inputs that all of one gateway's rankings share: its location, policy and cached locality tiers."""

    view: GatewayView
    preference: RankingPolicy
    tiers: TierCache = field(compare=False)

    def score(self, offer: Offer) -> ScoredOffer:
        """Compute an offer's admission, tier, score and freshness for this gateway."""
        tier = Tier.UNKNOWN if offer.category is _API else self.tiers.tier(offer.place)
        score = offer.base + self.preference.weights.locality * LOCALITY[offer.category][tier]
        return ScoredOffer(offer, admitted(offer, self.view), tier, score, offer.freshness is _FRESH)


class Ranking(Frozen):
    """The providers (offers) of one model or tool that a gateway may use, best first, and the excluded ones.

    refused: offers rejected by a constraint, sorted by stable id.
    duplicates: offers left out because a ranked one has the same stable id. The most open offer is kept, then
        a fresh one, then one that takes overflow, then the first by provider name.

    Sort keys are not stored: for ten gateways they would take a tenth of the operator's memory.
    """

    context: RankingContext
    offers: tuple[Offer, ...]
    refused: tuple[RejectedOffer, ...] = ()
    duplicates: tuple[Offer, ...] = ()

    @property
    def ranked(self) -> tuple[ScoredOffer, ...]:
        """The eligible offers with their scores, best first."""
        return tuple(map(self.context.score, self.offers))

    def score(self, place: int) -> ScoredOffer:
        """Return the scored offer at a rank, where 0 is the best."""
        return self.context.score(self.offers[place])


_FRESH, _OPEN = Freshness.FRESH, Admission.NEW_AND_EXISTING
# A third-party API does not run at the site that declares it, so it gets the last tier.
_API = BackendKind.API_PROVIDER
_BY_IDENTITY = attrgetter("stable_id", "provider")


def rank(
    offers: Iterable[Offer],
    view: GatewayView,
    preference: RankingPolicy,
    previous: Mapping[str, int] | None = None,
    context: RankingContext | None = None,
) -> Ranking:
    """Rank the providers of one model or tool for a gateway, leaving out those that fail a constraint.

    Args:
        previous: The ranks in the gateway's last overlay by stable id, if there was one.
        context: A reusable context for the same *view* and *preference*.
    """
    context = context or RankingContext(view, preference, TierCache(view.place))
    passed: dict[str, Offer] = {}
    refused: list[RejectedOffer] = []
    duplicates: list[Offer] = []
    for offer in offers:
        refusal = refuse(offer, view)
        if refusal is not None:
            refused.append(RejectedOffer(offer, refusal))
            continue
        twin = passed.setdefault(offer.stable_id, offer)
        if twin is not offer:
            passed[offer.stable_id], left_out = sorted(
                (twin, offer), key=lambda each: _duplicate_key(each, view)
            )
            duplicates.append(left_out)
    passed |= _last_resorts(passed, view)
    refused.sort(key=lambda item: _BY_IDENTITY(item.offer))
    duplicates.sort(key=_BY_IDENTITY)
    ordered = _sort(_rows(passed, context), preference, previous or {})
    return Ranking(context, tuple([row[5] for row in ordered]), tuple(refused), tuple(duplicates))


def _last_resorts(passed: Mapping[str, Offer], view: GatewayView) -> dict[str, Offer]:
    """Return the closed providers that must be opened as a last resort, as open copies by stable id.

    If no provider with a fresh report is open, these are the overloaded ones and those that `lastResort:
    healthy` allows. If a provider outside the grid is open, they are the grid's own servers that this setting
    allows and that are not overloaded, so that their traffic does not go to a paid API. A recovering server
    then stays closed if another of the grid's servers is open.
    """
    open_offers = [
        each for each in passed.values() if each.freshness is _FRESH and admitted(each, view) is _OPEN
    ]
    if not open_offers:
        return {
            stable_id: replace(offer, admission=_OPEN, overflow=False)
            for stable_id, offer in passed.items()
            if offer.overflow or offer.is_last_resort
        }
    if not any(offer.external for offer in open_offers):
        return {}
    has_open_server = not all(offer.external for offer in open_offers)
    opened = {}
    for stable_id, offer in passed.items():
        # An overloaded server stays closed, so that each edge decides whether load may go to a paid API.
        if offer.external or offer.overflow or not offer.is_last_resort:
            continue
        if has_open_server and offer.reason is AdmissionReason.RECOVERING:
            # Another server of the grid is open, so waiting out this server's hold-down sends no traffic to a
            # paid API.
            continue
        # Only its metrics can be stale, and an edge would prefer the fresh API to a stale server.
        opened[stable_id] = replace(offer, admission=_OPEN, freshness=_FRESH)
    return opened


def _duplicate_key(offer: Offer, view: GatewayView) -> tuple[int, bool, bool, str]:
    admission = ADMISSION_ORDER[admitted(offer, view)]
    return admission, offer.freshness is not _FRESH, not offer.overflow, offer.provider


def _rows(passed: Mapping[str, Offer], context: RankingContext) -> list[Row]:
    """Build an ascending sort key for each offer."""
    view, preference, tiers = context.view, context.preference, context.tiers
    locality, by_geography = preference.weights.locality, preference.order is RoutingOrder.GEOGRAPHY_FIRST
    rows: list[Row] = []
    for stable_id, offer in passed.items():
        tier = Tier.UNKNOWN if offer.category is _API else tiers.tier(offer.place)
        negated_score = -(offer.base + locality * LOCALITY[offer.category][tier])
        admission, nearness = ADMISSION_ORDER[admitted(offer, view)], TIER_ORDER[tier]
        stale = 0 if offer.freshness is _FRESH else 1
        if by_geography:
            # A paid API has the unknown tier, and must rank after the grid's own servers of unknown location
            # too.
            nearness += offer.category is _API
            rows.append((admission, nearness, negated_score, stale, stable_id, offer))
        else:
            rows.append((admission, stale, negated_score, nearness, stable_id, offer))
    return rows


def _sort(rows: list[Row], preference: RankingPolicy, previous: Mapping[str, int]) -> list[Row]:
    if previous and any(row[4] in previous for row in rows):
        return _sort_with_dead_band(rows, preference.dead_band, previous)
    rows.sort()
    return rows


def _sort_with_dead_band(rows: list[Row], dead_band: float, previous: Mapping[str, int]) -> list[Row]:
    """Sort candidates so that small changes of score do not reorder those of the previous ranking.

    Admission, and then locality or freshness, always decide first. Among equals, a candidate from *previous*
    overtakes another only if its score is higher by more than *dead_band*. New candidates are compared
    exactly.
    """
    first = len(previous)
    order: list[Row] = []
    for row in sorted(rows, key=lambda row: (row[:2], previous.get(row[4], first), row)):
        place = len(order)
        while place and _beats(row, order[place - 1], dead_band, previous):
            place -= 1
        order.insert(place, row)
    return order


def _beats(one: Row, other: Row, dead_band: float, previous: Mapping[str, int]) -> bool:
    if one[:2] != other[:2]:
        return False
    if one[4] in previous and other[4] in previous:
        return -one[2] > dead_band - other[2]
    return one < other
