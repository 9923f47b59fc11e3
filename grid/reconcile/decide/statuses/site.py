"""Build a GridSite's status and Events."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from grid.contract.instants import write_instant
from grid.crd.conditions import ConditionUpdate, are_current, conditions
from grid.crd.site import GridSite, SiteStatus
from grid.mesh.model import Membership, ProviderCapacity, SignatureResult, SiteMember
from grid.mesh.signed_state import SIGNED_CONDITION
from grid.mesh.site_trust import ca_identity
from grid.reconcile.actions import Emit, WriteStatus
from grid.reconcile.decide import messages, site_fields
from grid.reconcile.decide.sites import REGION_CONDITION, SiteState
from grid.reconcile.decide.statuses.reporting import carry_over, event, is_pending
from grid.reconcile.decide.statuses.site_faults import site_faults
from grid.reconcile.decide.statuses.site_providers import ListedProvider, provider_entries, providers_by_site
from grid.reconcile.observed_state import ObservedState
from grid.seal.expiry import CA, SITE, Expiry
from praxis_frozen import Frozen

_PROBE_TIME_REFRESH_S = 600
_CURRENT = "CertificatesCurrent"
_EXPIRES = {
    SITE: "the site's certificate is valid only until {}: renew it, or see why cert-manager has not",
    CA: "its CA is valid only until {}: rotate the CA",
}


class SiteGossip(Frozen):
    """The inputs to a GridSite's status other than its phase, which come mostly from gossip.

    Attributes:
        member: The site's mesh membership, or None if it is not in the mesh.
        synced: True once the mesh has synced. Until then the stored MemberAlive condition is kept.
        certificate: The site's gossiped certificate in PEM, or empty.
        offers, tools, agents: True if the site offers models, MCP tools and agents, respectively. If `offers`
            is None, the stored values are kept.
        by_ca: True if the site is identified by its network's CA, and not by pinned certificates.
        expiring: For the local site, a warning that its certificate or CA soon expires, or "".
        faults: The false conditions that explain missing traffic, and do not affect the phase.
        providers: The providers that the site gossips. Empty for the local site.
    """

    member: SiteMember | None = None
    synced: bool = True
    certificate: bytes = b""
    offers: bool | None = None
    tools: bool = False
    agents: bool = False
    by_ca: bool = False
    expiring: str = ""
    faults: tuple[ConditionUpdate, ...] = ()
    providers: Sequence[ListedProvider] = ()


# The inputs for which each site's stored status is known to be current.
type SiteStatusCache = Mapping[str, tuple[GridSite, SiteState, SiteGossip]]


def site_statuses(
    observed: ObservedState,
    states: Mapping[str, SiteState],
    local: Iterable[ProviderCapacity],
    cache: SiteStatusCache,
    now: float,
) -> tuple[list[WriteStatus | Emit], SiteStatusCache]:
    """Return the status actions for all sites and the next cache, skipping sites with unchanged inputs."""
    actions: list[WriteStatus | Emit] = []
    current = {}
    offering = _offered_kinds((*local, *observed.capacities))
    faults = site_faults(observed)
    providers = providers_by_site(each for each in observed.capacities if each.site != observed.site)
    refresh_before = write_instant(int(now) - _PROBE_TIME_REFRESH_S)
    for site in observed.sites:
        name = site.metadata.name
        key = observed.mesh_key(site)
        offers = offering.get(name, (False if observed.settled else None, False, False))
        certificate = observed.certificates.get(
            key, observed.own_certificate if name == observed.site else b""
        )
        by_ca = ca_identity(site, observed.networks) is not None
        expiring = _expiry_warning(observed.expiries, now) if name == observed.site else ""
        gossip = SiteGossip(
            observed.members.get(key),
            observed.settled,
            certificate,
            *offers,
            by_ca,
            expiring,
            faults.get(name, ()),
            providers.get(name, ()),
        )
        inputs, cached = (site, states[name], gossip), cache.get(name)
        unchanged = cached is not None and cached[0] is site and cached[1:] == inputs[1:]
        probe = observed.site_probes.get(name)
        probed_at = probe.at + observed.clock_offset_s if probe and probe.at else None
        refresh = probed_at is not None and _needs_refresh(site, probed_at, refresh_before)
        if (refresh or not unchanged) and (
            needed := list(site_status(*inputs, now, probed_at, force=refresh))
        ):
            actions += needed
        else:
            current[name] = inputs
    return actions, current


def _expiry_warning(expiries: Iterable[Expiry], now: float) -> str:
    due = [each for each in expiries if now >= each.warn_at]
    return "; ".join(_EXPIRES[each.certificate].format(write_instant(int(each.at))) for each in due)


def _offered_kinds(capacities: Iterable[ProviderCapacity]) -> dict[str, tuple[bool, bool, bool]]:
    """Return whether each site with a provider offers models, tools and agents."""
    found: dict[str, tuple[bool, bool, bool]] = {}
    for each in capacities:
        models, tools, agents = found.get(each.site, (False, False, False))
        found[each.site] = (
            models or bool(each.models),
            tools or bool(each.tools),
            agents or bool(each.agents),
        )
    return found


def _needs_refresh(site: GridSite, probed_at: float, refresh_before: str) -> bool:
    """Return whether a GridSite's `lastProbeTime` is older than both *refresh_before* and the last probe.

    The UTC timestamps are compared as text.
    """
    stored = (site.status.last_probe_time if site.status else None) or ""
    return stored < refresh_before and stored < write_instant(int(probed_at))


def site_status(
    site: GridSite,
    site_state: SiteState,
    gossip: SiteGossip,
    now: float,
    probed_at: float | None = None,
    *,
    force: bool = False,
) -> Iterator[WriteStatus | Emit]:
    """Yield a GridSite's status write if the status has changed or *force* is set, and its Events.

    The Events report a changed phase or reason, and a certificate that newly expires soon.
    """
    before = site.status or SiteStatus()
    pem = gossip.certificate.decode("ascii", "replace") or before.public_cert_pem
    ready = site_state.verified and not site_state.message
    # An edge site with nothing to probe is never verified, and needs no verification to work.
    if site_state.reason == "AwaitingAddress":
        ready = gossip.member is None or gossip.member.state is not Membership.DEAD
    updates = [ConditionUpdate("Ready", ready, site_state.reason, site_state.message)]
    updates += _membership(site_state, gossip, before)
    if site.spec.trust is not None or gossip.by_ca:
        updates += _signature(gossip.member, before)
        updates += _region(site, gossip.member, before)
    if gossip.expiring:
        updates.append(ConditionUpdate(_CURRENT, holds=False, reason="ExpiresSoon", message=gossip.expiring))
    updates += gossip.faults
    shown = (
        before.capabilities.inference,
        before.capabilities.agent_tools,
        before.capabilities.agent_to_agent,
    )
    offers = shown if gossip.offers is None else (gossip.offers, gossip.tools, gossip.agents)
    listed = [each.model_dump(mode="json") for each in before.providers or ()]
    providers = listed if gossip.offers is None else provider_entries(gossip.providers)
    stored = (before.phase, before.public_cert_pem, shown, listed)
    unchanged = not force and stored == (site_state.phase, pem, offers, providers)
    if unchanged and are_current(updates, before.conditions, site.metadata.generation):
        return
    moved = before.phase != site_state.phase
    status: dict[str, Any] = {
        **(before.model_dump(by_alias=True, exclude_none=True, exclude={"providers"}) if site.status else {}),
        "phase": site_state.phase,
        "reason": site_state.reason,
        "message": site_state.message,
        "conditions": conditions(updates, before.conditions, site.metadata.generation, now),
        "observedGeneration": site.metadata.generation,
    }
    status["capabilities"] = dict(zip(("inference", "agentTools", "agentToAgent"), offers, strict=True))
    if providers:
        status["providers"] = providers
    if pem:
        status["publicCertPem"] = pem
    if probed_at is not None:
        status["lastProbeTime"] = write_instant(int(probed_at))
    if moved:
        status["lastTransitionTime"] = write_instant(int(now))
    yield WriteStatus("GridSite", site.metadata.name, status)
    if moved or before.reason != site_state.reason:
        note = f"{before.phase} to {site_state.phase}" if moved else site_state.phase
        warning = not ready and not is_pending(site_state.reason)
        yield event(site, "GridSite", site_state.reason, site_state.message or note, warning=warning)
    if gossip.expiring and all(each.type != _CURRENT for each in before.conditions):
        yield event(site, "GridSite", "ExpiresSoon", gossip.expiring, warning=True)


def _membership(site_state: SiteState, gossip: SiteGossip, before: SiteStatus) -> Iterator[ConditionUpdate]:
    """Yield the MemberAlive condition, which says whether gossip considers the site alive.

    For a site that is not a mesh member, the stored condition is kept while the mesh has not synced or if the
    site has left. Otherwise such a site has no condition.
    """
    if gossip.member is not None:
        alive = gossip.member.state in {Membership.ALIVE, Membership.SUSPECT}
        why = messages.MEMBER_DEAD if gossip.member.state is Membership.DEAD else ""
        yield ConditionUpdate("MemberAlive", alive, gossip.member.state.capitalize(), why)
    elif not gossip.synced or site_state.phase == "Left":
        yield from (carry_over(each) for each in before.conditions if each.type == "MemberAlive")


def _region(site: GridSite, member: SiteMember | None, before: SiteStatus) -> Iterator[ConditionUpdate]:
    """Yield a false RegionAccepted condition while a discovered site states an ungranted region.

    There is no condition if an administrator has set `spec.region`.
    """
    if not site_fields.is_discovered(site) or site_fields.REGION in site.metadata.declared:
        return
    if member is None or not member.facts.role:
        yield from (carry_over(each) for each in before.conditions if each.type == REGION_CONDITION)
    elif member.facts.region not in {"", site.spec.region}:
        why = (
            f"the site states the region {member.facts.region[:64]!r}, which it was not granted, so it "
            "counts as in no region; correct it there, invite it again with --region, or set spec.region here"
        )
        yield ConditionUpdate(REGION_CONDITION, holds=False, reason="RegionNotGranted", message=why)


def _signature(member: SiteMember | None, before: SiteStatus) -> Iterator[ConditionUpdate]:
    """Yield the StateSigned condition, which says whether the site signs its gossip with a trusted key.

    The stored condition is kept while no gossiped state from the site is known.
    """
    if member is None or (result := member.signature) is None:
        yield from (carry_over(each) for each in before.conditions if each.type == SIGNED_CONDITION)
    else:
        yield ConditionUpdate(
            SIGNED_CONDITION, result is SignatureResult.VERIFIED, result.value, messages.SIGNATURES[result]
        )
