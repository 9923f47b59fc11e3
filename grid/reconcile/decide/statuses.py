"""Build resource statuses and Events, writing a status only when it changes.

Statuses contain no ages or probe counts, so an idle grid writes only to refresh timestamps.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from grid.contract.instants import write_instant
from grid.contract.names import OVERLAY_V1ALPHA2
from grid.crd.base import Condition
from grid.crd.conditions import ConditionUpdate, are_current, conditions
from grid.crd.network import GridNetwork, NetworkStatus
from grid.crd.provider import InferenceProvider, ProviderStatus
from grid.crd.site import GridSite, SiteStatus
from grid.mesh.model import Membership, MeshStatus, ProviderCapacity, SignatureResult, SiteMember
from grid.mesh.signed_state import SIGNED_CONDITION
from grid.reconcile.actions import Emit, WriteStatus
from grid.reconcile.decide import messages, policy
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey, key_of
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.decide.providers import ProviderState, spec_warnings
from grid.reconcile.decide.sites import SiteState
from grid.reconcile.observed_state import ObservedState
from grid.scoring.admission import AdmissionReason, AdmissionState
from grid.scoring.health import ProviderPhase

_NAMES_SHOWN = 10
_PROBE_TIME_REFRESH_S = 600
_MESH_TYPES = frozenset({"MeshRunning", "SiteNameUnique"})


@dataclass(frozen=True, slots=True)
class SiteGossip:
    """The gossip-derived inputs to a GridSite's status.

    member: None if the site is not in the mesh.
    synced: the mesh has synced; until then the stored MemberAlive condition is kept.
    certificate: the gossiped PEM, or empty.
    offers, tools, agents: the site offers models, MCP tools, agents. `offers=None` keeps the stored values.
    """

    member: SiteMember | None = None
    synced: bool = True
    certificate: bytes = b""
    offers: bool | None = None
    tools: bool = False
    agents: bool = False


# The inputs for which each site's stored status is known to be current.
SiteStatusCache = Mapping[str, tuple[GridSite, SiteState, SiteGossip]]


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
    refresh_before = write_instant(int(now) - _PROBE_TIME_REFRESH_S)
    for site in observed.sites:
        name = site.metadata.name
        key = observed.mesh_key(site)
        offers = offering.get(name, (False if observed.settled else None, False, False))
        certificate = observed.certificates.get(key, b"")
        gossip = SiteGossip(observed.members.get(key), observed.settled, certificate, *offers)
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
    """Check whether lastProbeTime is old and there is a newer probe. UTC timestamps sort as text."""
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
    """Yield a changed GridSite status, and an Event if its phase or reason changed."""
    before = site.status or SiteStatus()
    pem = gossip.certificate.decode("ascii", "replace") or before.public_cert_pem
    ready = site_state.verified and not site_state.message
    updates = [ConditionUpdate("Ready", ready, site_state.reason, site_state.message)]
    updates += _membership(site_state, gossip, before)
    if site.spec.trust is not None:
        updates += _signature(gossip.member, before)
    shown = (
        before.capabilities.inference,
        before.capabilities.agent_tools,
        before.capabilities.agent_to_agent,
    )
    offers = shown if gossip.offers is None else (gossip.offers, gossip.tools, gossip.agents)
    stored = (before.phase, before.public_cert_pem, shown)
    unchanged = not force and stored == (site_state.phase, pem, offers)
    if unchanged and are_current(updates, before.conditions, site.metadata.generation):
        return
    moved = before.phase != site_state.phase
    status: dict[str, Any] = {
        **(before.model_dump(by_alias=True, exclude_none=True) if site.status else {}),
        "phase": site_state.phase,
        "reason": site_state.reason,
        "message": site_state.message,
        "conditions": conditions(updates, before.conditions, site.metadata.generation, now),
        "observedGeneration": site.metadata.generation,
    }
    status["capabilities"] = dict(zip(("inference", "agentTools", "agentToAgent"), offers, strict=True))
    if pem:
        status["publicCertPem"] = pem
    if probed_at is not None:
        status["lastProbeTime"] = write_instant(int(probed_at))
    if moved:
        status["lastTransitionTime"] = write_instant(int(now))
    yield WriteStatus("GridSite", site.metadata.name, status)
    if moved or before.reason != site_state.reason:
        note = f"{before.phase} to {site_state.phase}" if moved else site_state.phase
        warning = not ready and not _is_pending(site_state.reason)
        yield _event(site, "GridSite", site_state.reason, site_state.message or note, warning=warning)


def _membership(site_state: SiteState, gossip: SiteGossip, before: SiteStatus) -> Iterator[ConditionUpdate]:
    """Yield the MemberAlive condition. Keep the stored one until the mesh syncs, or if the site has left."""
    if gossip.member is not None:
        alive = gossip.member.state in {Membership.ALIVE, Membership.SUSPECT}
        why = messages.MEMBER_DEAD if gossip.member.state is Membership.DEAD else ""
        yield ConditionUpdate("MemberAlive", alive, gossip.member.state.capitalize(), why)
    elif not gossip.synced or site_state.phase == "Left":
        yield from (_carry_over(each) for each in before.conditions if each.type == "MemberAlive")


def _signature(member: SiteMember | None, before: SiteStatus) -> Iterator[ConditionUpdate]:
    """Yield the StateSigned condition. Keep the stored one while no state from the site is known."""
    if member is None or (result := member.signature) is None:
        yield from (_carry_over(each) for each in before.conditions if each.type == SIGNED_CONDITION)
    else:
        yield ConditionUpdate(
            SIGNED_CONDITION, result is SignatureResult.VERIFIED, result.value, messages.SIGNATURES[result]
        )


def provider_statuses(
    providers: Iterable[ProviderState], admissions: Mapping[ProviderKey, ProviderAdmission], now: float
) -> Iterator[WriteStatus | Emit]:
    """Yield the status actions for local providers. One at several sites shows its first site's admission."""
    for provider in providers:
        first = admissions.get(key_of(provider.capacities[0])) if provider.capacities else None
        yield from provider_status(provider, first.admitted if first else None, now)


def provider_status(
    state: ProviderState, admitted: AdmissionState | None, now: float
) -> Iterator[WriteStatus | Emit]:
    """Yield a changed InferenceProvider status, and an Event if its phase or reason changed."""
    provider, before = state.provider, state.provider.status or ProviderStatus()
    generation = provider.metadata.generation
    updates = [
        ConditionUpdate(
            "Ready", state.phase is ProviderPhase.AVAILABLE, state.reason or "Available", state.message
        )
    ]
    problems = [*spec_warnings(provider), *state.warnings]
    updates.append(
        ConditionUpdate(
            "SpecHonoured", not problems, "SpecInvalid" if problems else "AllHonoured", _names(problems)
        )
    )
    if provider.spec.metrics_config is not None and state.capacities:
        updates.append(_metrics_read(state, before))
    if admitted is not None:
        known = (
            None
            if admitted.reason is AdmissionReason.AWAITING_SAMPLE
            else admitted.state == "new_and_existing"
        )
        updates.append(
            ConditionUpdate(
                "OpenToNewWork", known, _camel(admitted.reason), messages.ADMISSION[admitted.reason]
            )
        )
    status: dict[str, Any] = {
        "phase": state.phase.value,
        "reason": state.reason,
        "matchingSites": list(state.sites),
        "conditions": conditions(updates, before.conditions, generation, now),
        "observedGeneration": generation,
    }
    if admitted is not None:
        status["admission"] = {"state": admitted.state.value, "reason": admitted.reason.value}
    if provider.status is not None and ProviderStatus.model_validate(status) == provider.status:
        return
    yield WriteStatus("InferenceProvider", provider.metadata.name, status)
    if before.phase != state.phase or (before.reason or "") != state.reason:
        warning = bool(state.reason) and not _is_pending(state.reason)
        note = state.message or f"{before.phase} to {state.phase}"
        yield _event(provider, "InferenceProvider", state.reason or "Available", note, warning=warning)


@dataclass(frozen=True, slots=True)
class NetworkSummary:
    """The inputs to a GridNetwork's status, apart from its overlays.

    site_states: the states of its provider sites.
    remote: the number of providers at other sites.
    unserved: a message for each gateway that gets no overlay.
    problems: spec warnings and parse errors.
    mesh: None if the mesh is starting or not configured.
    topologies: the entries of `consumerConfigStatus`.
    """

    site_states: Mapping[str, SiteState] = field(default_factory=dict)
    remote: int = 0
    unserved: Sequence[str] = ()
    problems: Sequence[str] = ()
    mesh: MeshStatus | None = None
    topologies: Sequence[Mapping[str, Any]] = ()


def _metrics_read(state: ProviderState, before: ProviderStatus) -> ConditionUpdate:
    """Build the MetricsRead condition, keeping the stored one until the first scrape."""
    if state.read is not None:
        why = messages.SCRAPE_ERRORS.get(state.scrape_error, "")
        return ConditionUpdate("MetricsRead", state.read, _camel(state.scrape_error) or "Read", why)
    known = [_carry_over(each) for each in before.conditions if each.type == "MetricsRead"]
    return known[0] if known else ConditionUpdate("MetricsRead", None, "AwaitingScrape")


def summarise(context: NetworkContext, topologies: Sequence[Mapping[str, Any]]) -> NetworkSummary:
    """Collect a network's site states and warnings for its status."""
    observed, network = context.observed, context.network
    problems = list(policy.spec_warnings(network, observed.namespace))
    if observed.site not in context.site_states:
        problems.append(f"the operator's own GridSite {observed.site} does not exist")
    problems += [f"{name}: {'; '.join(errors)}" for name, errors in observed.unreadable.items()]
    problems += [f"{each['gatewayName']}: {each['message']}" for each in topologies if each["message"]]
    states = {name: context.site_states[name] for name, s in context.sites.items() if s.spec.role != "edge"}
    mesh = observed.meshes.get(network.metadata.name)
    return NetworkSummary(states, len(context.remote), context.unserved, problems, mesh, topologies)


def network_status(
    network: GridNetwork,
    outcomes: Sequence[OverlayResult],
    summary: NetworkSummary,
    now: float,
) -> Iterator[WriteStatus | Emit]:
    """Yield a changed GridNetwork status, and Events for phase changes and restored overlays."""
    before = network.status or NetworkStatus()
    site_states = summary.site_states
    phase = network_phase(site_states)
    status: dict[str, Any] = {
        "gridId": network.grid_id,
        "phase": phase,
        "connectedSites": sum(site_state.verified for site_state in site_states.values()),
        "distributedProviderCount": summary.remote,
        "overlayStatus": [_overlay_status(outcome) for outcome in outcomes],
        "consumerConfigStatus": list(summary.topologies),
        "budgetStatus": _budgets(network),
        "conditions": conditions(
            [*network_conditions(phase, outcomes, summary), *mesh_conditions(network, before, summary.mesh)],
            before.conditions,
            network.metadata.generation,
            now,
        ),
        "observedGeneration": network.metadata.generation,
    }
    if network.status is None or NetworkStatus.model_validate(status) != network.status:
        yield WriteStatus("GridNetwork", network.metadata.name, status)
        if before.phase != phase:
            note = f"{before.phase} to {phase}"
            yield _event(network, "GridNetwork", phase, note, warning=phase == "Degraded")
    for outcome in outcomes:
        if outcome.write is not None and outcome.write.restored:
            note = f"restored {outcome.write.namespace}/{outcome.write.name} after an external change"
            yield _event(network, "GridNetwork", "OverlayRestored", note, warning=True)


def network_phase(site_states: Mapping[str, SiteState]) -> str:
    """Derive the phase: Pending without sites, Initializing until one is Active, Degraded if one is lost."""
    phases = {site_state.phase for site_state in site_states.values()}
    if not phases:
        return "Pending"
    if "Unreachable" in phases:
        return "Degraded"
    return "Active" if "Active" in phases else "Initializing"


def network_conditions(
    phase: str, outcomes: Sequence[OverlayResult], summary: NetworkSummary
) -> Iterator[ConditionUpdate]:
    """Yield a GridNetwork's conditions for readiness, gateways, candidates and spec warnings."""
    waiting = [
        outcome.gateway.ref.name + (f": {outcome.failed}" if outcome.failed else "")
        for outcome in outcomes
        if outcome.phase == "Rendered"
    ]
    unserved, problems = summary.unserved, summary.problems
    ready = phase in {"Active", "Degraded"} and not waiting and not unserved
    reason = "GatewaysNotServed" if unserved else "OverlaysWaiting" if waiting else phase
    yield ConditionUpdate(
        "Ready", ready, reason, _names([*unserved, *waiting]) or _phase_message(phase, summary.site_states)
    )
    yield ConditionUpdate(
        "GatewaysServed", not unserved, "GatewaysNotServed" if unserved else "AllServed", _names(unserved)
    )
    gateways = [outcome.gateway for outcome in outcomes if not outcome.gateway.site_known]
    lost = [f"{gateway.ref.name}: GridSite {gateway.target.site} does not exist" for gateway in gateways]
    yield ConditionUpdate(
        "ConsumerSitesKnown", not lost, "GridSiteMissing" if lost else "AllKnown", _names(lost)
    )
    full = [
        f"{o.gateway.ref.name}: {o.rendered.dropped} candidates dropped"
        for o in outcomes
        if o.rendered.dropped
    ]
    yield ConditionUpdate(
        "CandidatesBounded", not full, "TooManyCandidates" if full else "WithinBounds", _names(full)
    )
    duplicates = sorted({name for outcome in outcomes for name in outcome.rendered.duplicates})
    same = "omitted as duplicates of the same model, site and routingClusterRef: " if duplicates else ""
    reason = "DuplicateProviders" if duplicates else "AllDistinct"
    yield ConditionUpdate("CandidatesDistinct", not duplicates, reason, same + _names(duplicates))
    yield ConditionUpdate(
        "SpecHonoured", not problems, "SpecInvalid" if problems else "AllHonoured", _names(problems)
    )


def _phase_message(phase: str, site_states: Mapping[str, SiteState]) -> str:
    """Explain why a network is not Active."""
    if phase == "Pending":
        return "no provider GridSite references this network in gridNetworkRef"
    if phase == "Initializing":
        return f"no provider site is Active yet: see GridSite {_names(site_states)}"
    lost = _names(name for name, site_state in site_states.items() if site_state.phase == "Unreachable")
    return f"unreachable sites: {lost}" if lost else ""


def mesh_conditions(
    network: GridNetwork, before: NetworkStatus, mesh: MeshStatus | None
) -> Iterator[ConditionUpdate]:
    """Yield MeshRunning and SiteNameUnique, keeping the stored conditions while the mesh starts."""
    if mesh is None:
        if network.spec.tls.swim_key_ref is not None:
            yield from (_carry_over(each) for each in before.conditions if each.type in _MESH_TYPES)
        return
    yield ConditionUpdate("MeshRunning", mesh.running, mesh.reason, mesh.message)
    if mesh.running:
        conflict = f"another node uses this site name at {mesh.taken_by}" if mesh.taken_by else ""
        yield ConditionUpdate(
            "SiteNameUnique", not conflict, "NameTaken" if conflict else "OnlyOne", conflict
        )


def _carry_over(condition: Condition) -> ConditionUpdate:
    holds = {"True": True, "False": False}.get(condition.status)
    return ConditionUpdate(condition.type, holds, condition.reason, condition.message)


def _overlay_status(outcome: OverlayResult) -> dict[str, Any]:
    overlay, gateway = outcome.rendered.overlay, outcome.gateway
    namespace, name = gateway.configmap
    reason, message = "" if gateway.site_known else "GridSiteMissing", ""
    if outcome.unroutable:
        reason = "ClustersNotConfigured"
        message = f"the gateway has no upstream cluster for candidates of {_names(outcome.unroutable)}"
    if outcome.refused:
        reason, message = "RefusedByGateway", f"the gateway rejected the last overlay: {outcome.refused}"
    if outcome.failed:
        reason, message = "OverlayApplyFailed", outcome.failed
    return {
        "gatewayName": gateway.ref.name,
        "namespace": namespace,
        "configMapName": name,
        "schemaVersion": OVERLAY_V1ALPHA2,
        "renderedRevision": overlay.label,
        "distributedRevision": outcome.overlay_state.distributed,
        "acceptedRevision": outcome.accepted,
        "servingRevision": outcome.serving,
        "renderedAt": write_instant(int(overlay.generated_at or 0)),
        "configMapResourceVersion": outcome.resource_version,
        "contentDigest": overlay.digest,
        "candidateCount": len(overlay.candidates),
        "droppedCandidates": outcome.rendered.dropped,
        "phase": outcome.phase,
        "reason": reason,
        "message": message,
        "observedGeneration": gateway.network.metadata.generation,
    }


def _budgets(network: GridNetwork) -> list[dict[str, Any]]:
    """List the tenants' caps. Spend is zero because this version does not track it."""
    policy = network.spec.budget_policy
    tenants = sorted(policy.tenants, key=lambda tenant: tenant.tenant_id) if policy else []
    return [
        {"tenantId": tenant.tenant_id, "capUsd": tenant.cap_usd, "spendUsd": 0.0, "spendRatio": 0.0}
        for tenant in tenants
    ]


def _event(
    owner: GridNetwork | GridSite | InferenceProvider, kind: str, reason: str, note: str, *, warning: bool
) -> Emit:
    return Emit(kind, owner.metadata.name, owner.metadata.uid, reason, note[:256], warning)


def _is_pending(reason: str) -> bool:
    """Check whether a reason only means "not known yet", which needs no Warning event."""
    return reason.startswith("Awaiting")


def _names(names: Iterable[str]) -> str:
    listed = list(names)
    more = f" and {len(listed) - _NAMES_SHOWN} more" if len(listed) > _NAMES_SHOWN else ""
    return ", ".join(listed[:_NAMES_SHOWN]) + more


def _camel(reason: str) -> str:
    return "".join(part.capitalize() for part in reason.split("_"))
