"""Set each provider's `load_percent`, by comparing its load with other providers of the same models.

The overlays are the only persistent state: a new leader continues from their percentages.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from grid.contract.overlay import FULL_PERCENT, Admission
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey
from grid.scoring.load_weight import UNLOADED, LoadWeight, backlog, weigh
from grid.scoring.signals import Weights

_OPEN = Admission.NEW_AND_EXISTING


def weigh_providers(
    context: NetworkContext,
    admissions: Mapping[ProviderKey, ProviderAdmission],
    previous: Mapping[ProviderKey, ProviderAdmission],
    now: float,
) -> dict[ProviderKey, ProviderAdmission]:
    """Return *admissions* with each provider's `load_percent` updated from its newest metrics sample.

    The percentage lowers the traffic share of a provider whose backlog is larger than that of other providers
    of the same models. It is 100 for a provider without metrics, or if scoring ignores queues and KV cache.
    """
    weights, weighed = context.rules.weights, dict(admissions)
    changed = [(key, each) for key, each in admissions.items() if each is not previous.get(key)]
    stored = _stored_weights(context) if any(key not in previous for key, _ in changed) else {}
    least: dict[tuple[str, str, bool | None], float] = {}
    for key, admission in changed:
        capacity, offers, last = admission.capacity, admission.offers, previous.get(key)
        if last is not None:
            load = last.load
        else:
            load = next((stored[each.stable_id] for each in offers if each.stable_id in stored), UNLOADED)
        if not capacity.measured or not (weights.queue_depth or weights.kv_cache):
            load = UNLOADED
        elif capacity.reading is not None and (last is None or last.capacity.reading != capacity.reading):
            own = lowest = backlog(capacity.signals, capacity.waiting, weights)
            if own:
                least = least or _least_backlogs(admissions.values(), weights)
                lowest = min([own, *(least.get((o.kind, o.name, o.external), own) for o in offers)])
            load = weigh(load, own, lowest, capacity.running, now)
        if offers and offers[0].load_percent != load.percent:
            offers = tuple(replace(offer, load_percent=load.percent) for offer in offers)
        if offers is not admission.offers or load != admission.load:
            weighed[key] = replace(admission, offers=offers, load=load)
    return weighed


def _least_backlogs(
    admissions: Iterable[ProviderAdmission], weights: Weights
) -> dict[tuple[str, str, bool | None], float]:
    """Return the lowest backlog among the usable providers of each model or tool.

    The key is (kind, name, is external), so paid APIs are not compared with the grid's own servers.
    """
    least: dict[tuple[str, str, bool | None], float] = {}
    for admission in admissions:
        own = backlog(admission.capacity.signals, admission.capacity.waiting, weights)
        for offer in admission.offers:
            if offer.trusted and (offer.admission is _OPEN or offer.overflow):
                equals = (offer.kind, offer.name, offer.external)
                least[equals] = min(own, least.get(equals, own))
    return least


def _stored_weights(context: NetworkContext) -> dict[str, LoadWeight]:
    """Return the load weights below 100% in the previous overlays, by the candidate's stable id."""
    return {
        candidate.stable_id: LoadWeight(candidate.load_percent)
        for state in context.overlay_states.values()
        for candidate in (state.overlay.candidates if state.overlay else ())
        if candidate.load_percent != FULL_PERCENT
    }
