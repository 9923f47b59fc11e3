"""Run admission for all providers of a network, resuming from stored state after a restart."""

from collections.abc import Mapping
from dataclasses import replace

from grid.contract.overlay import ADMISSION_ORDER, Admission
from grid.mesh.model import FRESH_FOR_S, Membership, ProviderCapacity, SiteMember
from grid.reconcile.decide.failback import ramp_providers
from grid.reconcile.decide.load_weights import weigh_providers
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import (
    AdmissionRules,
    ProviderAdmission,
    ProviderKey,
    SiteContext,
    admit_provider,
    key_of,
)
from grid.reconcile.decide.sites import location_of
from grid.reconcile.observed_state import ObservedState
from grid.scoring.admission import AdmissionReason, AdmissionState, initial_admission
from grid.scoring.distance import SiteLocation


def admit_providers(
    context: NetworkContext, previous: Mapping[ProviderKey, ProviderAdmission], now: float
) -> dict[ProviderKey, ProviderAdmission]:
    """Decide which sessions each local and remote provider of a network accepts (its admission).

    Each result also has the provider's offers, one for each model or tool, from which overlays are ranked.
    """
    from_overlays = _overlay_admissions(context) if context.grace or context.awaited or not previous else {}
    from_statuses = {} if previous else _status_admissions(context.observed)
    overloaded = _stored_overloads(context) if context.grace or context.awaited or not previous else set()
    rules = _reuse_rules(context, previous)
    admissions: dict[ProviderKey, ProviderAdmission] = {}
    sites: dict[tuple[str, bool, bool], SiteContext] = {}
    isolated = _is_isolated(context)
    for capacities, remote in ((context.local, False), (context.remote, True)):
        for capacity in capacities:
            key, route = key_of(capacity), (capacity.site, capacity.cluster)
            last = previous.get(key)
            # The grace period covers only providers that were routable at start-up.
            grace = context.grace and (last.site_context.grace if last else route in from_overlays)
            grace = grace and not capacity.has_invalid_settings
            site = sites.get((capacity.site, remote, grace))
            if site is None:
                site = _site_context(context, capacity, remote=remote, grace=grace)
                site = _suspect_if_isolated(site, last, now, isolated=isolated)
                if last is not None and last.site_context == site:
                    site = last.site_context
                sites[capacity.site, remote, grace] = site
            if last is not None:
                state = last.admitted
            elif overloaded and _was_overloaded(capacity, overloaded):
                state = AdmissionState(Admission.EXISTING_ONLY, AdmissionReason.OVERLOADED, now)
            else:
                fallback = None if remote else from_statuses.get(capacity.provider)
                state = _resume(from_overlays.get(route, fallback), now)
            admissions[key] = admit_provider(capacity, site, state, last, rules, now)
    return ramp_providers(context, weigh_providers(context, admissions, previous, now), previous, now)


def _is_isolated(context: NetworkContext) -> bool:
    """Return whether this site seems cut off: it has two or more peers, and none of them is alive.

    Peers that have left the grid are not counted.
    """
    name, observed = context.network.metadata.name, context.observed
    peers = 0
    for (network, site), member in observed.members.items():
        if network == name and site != observed.site and member.state is not Membership.LEFT:
            if member.state is Membership.ALIVE:
                return False
            peers += 1
    return peers > 1


def _suspect_if_isolated(
    site: SiteContext, last: ProviderAdmission | None, now: float, *, isolated: bool
) -> SiteContext:
    """Return *site* marked suspect instead of dead, if it was declared dead while we were cut off.

    An operator that hears none of its peers is probably isolated itself. The site stays suspect for as long
    as a provider report stays fresh, even after the isolation ends, because peers return one at a time.
    """
    member = site.member
    if member is None or member.state is not Membership.DEAD or now > member.since + FRESH_FOR_S or not last:
        return site
    suspect = replace(member, state=Membership.SUSPECT)
    before = last.site_context.member
    is_new = before is not None and before.state is not Membership.DEAD
    return replace(site, member=suspect) if (isolated and is_new) or before == suspect else site


def _reuse_rules(
    context: NetworkContext, previous: Mapping[ProviderKey, ProviderAdmission]
) -> AdmissionRules:
    """Return the network's admission rules, reusing the last reconcile's object if it is equal.

    The fast path for unchanged providers compares the rules by identity.
    """
    name = context.network.metadata.name
    rules = next((each.rules for key, each in previous.items() if key[0] == name), context.rules)
    return rules if rules == context.rules else context.rules


def _site_context(
    context: NetworkContext, capacity: ProviderCapacity, *, remote: bool, grace: bool
) -> SiteContext:
    site = context.sites.get(capacity.site)
    member = context.observed.members.get((capacity.network, capacity.site)) if remote else None
    if remote and member is None and capacity.site in context.awaited:
        # A relayed report can arrive before its site's membership update.
        member = SiteMember(Membership.ALIVE, context.observed.started_at)
    return SiteContext(
        place=location_of(site) if site else SiteLocation(capacity.site),
        verified=site is not None and context.site_states[capacity.site].verified,
        remote=remote,
        member=member,
        grace=grace,
    )


def _resume(stored: Admission | None, now: float) -> AdmissionState:
    """Start a provider's state machine from its stored admission, if it has one."""
    if stored is None:
        return initial_admission(now)
    reason = AdmissionReason.OPEN if stored is Admission.NEW_AND_EXISTING else AdmissionReason.RECOVERING
    return AdmissionState(stored, reason, now, released_at=now)


def _stored_overloads(context: NetworkContext) -> set[tuple[str, ...]]:
    """Return the providers that the stored overlays and statuses show as closed only by overload.

    Each entry is a (site, provider) from a status, or a (site, cluster, model or tool) from an overlay. Both
    sources are needed: an overlay shows a model's last provider as open even when it is overloaded, and an
    older operator's overlay gives no reason.
    """
    found: set[tuple[str, ...]] = {
        (candidate.site, candidate.cluster, candidate.name)
        for state in context.overlay_states.values()
        for candidate in (state.overlay.candidates if state.overlay else ())
        if candidate.overflow
    }
    busy = {
        each.metadata.name
        for each in context.observed.providers
        if each.status
        and each.status.admission
        and each.status.admission.reason == AdmissionReason.OVERLOADED
    }
    return found | {(each.site, each.provider) for each in context.local if each.provider in busy}


def _was_overloaded(capacity: ProviderCapacity, overloaded: set[tuple[str, ...]]) -> bool:
    names = (*capacity.models, *capacity.tools)
    keys = [(capacity.site, capacity.provider), *((capacity.site, capacity.cluster, name) for name in names)]
    return not overloaded.isdisjoint(keys)


def _overlay_admissions(context: NetworkContext) -> dict[tuple[str, str], Admission]:
    """Return the most permissive admission of each (site, cluster) in the previous overlays."""
    admissions: dict[tuple[str, str], Admission] = {}
    for state in context.overlay_states.values():
        for candidate in state.overlay.candidates if state.overlay else ():
            route = (candidate.site, candidate.cluster)
            before = admissions.get(route, Admission.NONE)
            admissions[route] = min(before, candidate.admission, key=ADMISSION_ORDER.__getitem__)
    return admissions


def _status_admissions(observed: ObservedState) -> dict[str, Admission]:
    """Return the admission in each local provider's status, skipping those that were never sampled."""
    return {
        provider.metadata.name: Admission(provider.status.admission.state)
        for provider in observed.providers
        if provider.status
        and provider.status.admission
        and provider.status.admission.reason != AdmissionReason.AWAITING_SAMPLE
    }
