"""Format a ranking as human-readable text for `grid-operator explain`."""

from collections.abc import Iterator

from grid.contract.overlay import FULL_PERCENT, Admission
from grid.scoring.admission import AdmissionReason
from grid.scoring.offer import Offer
from grid.scoring.rank import Ranking, RankingPolicy, ScoredOffer
from grid.scoring.signals import Score, score


def parts(scored: ScoredOffer, preference: RankingPolicy) -> Score:
    """Return each signal's weighted contribution to a candidate's score."""
    return score(scored.offer.signals, scored.offer.category, scored.tier, preference.weights)


def explain(ranking: Ranking, preference: RankingPolicy) -> Iterator[str]:
    """Yield one line per candidate in rank order, then one per rejected or duplicate offer."""
    for place, scored in enumerate(ranking.ranked):
        freshness = "fresh" if scored.fresh else "stale"
        yield (
            f"{place}  {_candidate_name(scored.offer.place.site, scored.offer.cluster)}: {scored.admission} "
            f"({scored.offer.reason}), {scored.tier}, {freshness}, score {scored.score:.2f} = "
            f"{_sum(parts(scored, preference))}{''.join(_load_notes(scored.offer))}"
        )
    for offer, refusal in ranking.refused:
        yield f"-  {_candidate_name(offer.place.site, offer.cluster)}: refused, {refusal}"
    for offer in ranking.duplicates:
        name = _candidate_name(offer.place.site, offer.cluster)
        yield f"-  {name}: duplicate, {offer.provider} is the same candidate"


def _candidate_name(site: str, cluster: str) -> str:
    return f"{site} by {cluster}"


def _load_notes(offer: Offer) -> Iterator[str]:
    if offer.load_percent != FULL_PERCENT:
        yield f"; load leaves {offer.load_percent}% of its weight"
    if offer.max_concurrency:
        yield f"; max concurrency {offer.max_concurrency}"
    if offer.learned_concurrency:
        yield f"; learned concurrency {offer.learned_concurrency}"
    if offer.overflow:
        yield "; takes overflow"
    elif offer.reason is not AdmissionReason.OPEN and offer.admission is Admission.NEW_AND_EXISTING:
        yield "; open because no other provider is"


def _sum(found: Score) -> str:
    return (
        f"locality {found.locality:.2f} + queue {found.queue_depth:.2f} + kv {found.kv_cache:.2f} + "
        f"prefix {found.prefix_cache:.2f} + latency {found.latency:.2f} + cost {found.cost:.2f}"
    )
