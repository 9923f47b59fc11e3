"""Find the models whose requests should wait for a new server's health checks, rather than be paid for."""

from collections.abc import Iterable

from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Admission
from grid.scoring.admission import UNKNOWN
from grid.scoring.constraints import admitted
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness, Offer
from grid.scoring.rank import Ranking

_MAX_BYTES = 8_000


def unchecked_models(rankings: Iterable[Ranking]) -> frozenset[str]:
    """Return the models for which only paid APIs are open, while an own server awaits its first checks.

    The list ends at 8,000 bytes.
    """
    names = set()
    size = 0
    for ranking in rankings:
        if not ranking.offers or not ranking.offers[0].external:  # the best offer is an open one, if any is
            continue
        best = ranking.offers[0]
        if best.kind == INFERENCE_MODEL and _awaits_own_server(ranking):
            size += len(f'"{best.name}", '.encode())
            if size <= _MAX_BYTES:
                names.add(best.name)
    return frozenset(names)


def _awaits_own_server(ranking: Ranking) -> bool:
    view = ranking.context.view
    open_offers = [each for each in ranking.offers if admitted(each, view) is Admission.NEW_AND_EXISTING]
    if not open_offers or not all(each.external for each in open_offers):
        return False
    return any(_is_unchecked(each) for each in ranking.offers if not each.external)


def _is_unchecked(offer: Offer) -> bool:
    """Return whether a server is closed only because its first health checks have not ended."""
    is_pending = offer.phase is ProviderPhase.PENDING
    return is_pending and offer.reason in UNKNOWN and offer.freshness is Freshness.FRESH
