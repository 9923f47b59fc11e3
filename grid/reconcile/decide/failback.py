"""Ramp new traffic up gradually when a provider opens.

The percentage rises in steps, because each change is a new overlay revision. The overlays are the only
persistent state: a new leader continues from their percentages.
"""

from collections.abc import Mapping
from dataclasses import replace

from grid.contract.overlay import FULL_PERCENT, Admission
from grid.crd.durations import seconds
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey

_STEP_PERCENT = 10
_STEPS = FULL_PERCENT // _STEP_PERCENT - 1


def ramp_providers(
    context: NetworkContext,
    admissions: Mapping[ProviderKey, ProviderAdmission],
    previous: Mapping[ProviderKey, ProviderAdmission],
    now: float,
) -> dict[ProviderKey, ProviderAdmission]:
    """Return *admissions* with each offer's `ramp_percent` set.

    That is the share of new traffic that a provider takes while it ramps up after opening.
    """
    step_s = seconds(context.network.spec.failback_ramp, 0.0) / _STEPS
    stored = _stored_percentages(context) if step_s and admissions.keys() - previous.keys() else {}
    ramped = dict(admissions)
    for key, admission in admissions.items():
        started_at, percent = None, FULL_PERCENT
        if step_s and _is_open(admission):
            if (last := previous.get(key)) is not None:
                started_at = last.ramp_started_at if _is_open(last) else now
            else:
                reached = stored.get((admission.capacity.site, admission.capacity.cluster), _STEP_PERCENT)
                started_at = now - (reached // _STEP_PERCENT - 1) * step_s
        if started_at is not None:
            steps = int(round(max(0.0, now - started_at) / step_s, 3))
            started_at, percent = (
                (started_at, (steps + 1) * _STEP_PERCENT) if steps < _STEPS else (None, percent)
            )
        offers = admission.offers
        if offers and offers[0].ramp_percent != percent:
            offers = tuple(replace(offer, ramp_percent=percent) for offer in offers)
        if offers is not admission.offers or started_at != admission.ramp_started_at:
            ramped[key] = replace(admission, offers=offers, ramp_started_at=started_at)
    return ramped


def _is_open(admission: ProviderAdmission) -> bool:
    return admission.admitted.state is Admission.NEW_AND_EXISTING and admission.site_context.verified


def _stored_percentages(context: NetworkContext) -> dict[tuple[str, str], int]:
    """Return the highest `ramp_percent` of each open (site, cluster) in the previous overlays."""
    found: dict[tuple[str, str], int] = {}
    for state in context.overlay_states.values():
        for candidate in state.overlay.candidates if state.overlay else ():
            if candidate.admission is Admission.NEW_AND_EXISTING:
                route = (candidate.site, candidate.cluster)
                found[route] = max(found.get(route, 0), candidate.ramp_percent)
    return found
