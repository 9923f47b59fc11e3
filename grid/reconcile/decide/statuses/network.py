"""Build a GridNetwork's status and Events."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from typing import Any

from grid.contract.instants import write_instant
from grid.contract.names import OVERLAY_V1ALPHA2
from grid.contract.status import GatewayStatus
from grid.crd.conditions import ConditionUpdate, conditions
from grid.crd.gateway_conditions import gateway_conditions
from grid.crd.gateway_report import gateway_report
from grid.crd.network import GridNetwork
from grid.crd.network_status import NetworkStatus
from grid.mesh.model import MeshStatus
from grid.mesh.state_codec import whole_provider
from grid.reconcile.actions import Emit, WriteStatus
from grid.reconcile.decide import policy
from grid.reconcile.decide.bounds import candidates_bounded
from grid.reconcile.decide.gateways import Gateway
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.decide.sites import SiteState
from grid.reconcile.decide.spend import MICRO_PER_USD, NetworkSpend, budget_statuses
from grid.reconcile.decide.statuses.reporting import carry_over, event, join_names
from praxis_frozen import Frozen

_MESH_TYPES = frozenset({"MeshRunning", "SiteNameUnique", "StateFetchable"})
_ALONE = (
    "this site has no seed and no other site has called it; if the grid has others, list one in spec.seeds"
)
_NO_TCP = (
    "gossip needs TCP as well as UDP on one port, or providers go stale; behind NAT, that takes a port "
    "forward. Only UDP reaches "
)


class NetworkSummary(Frozen):
    """The inputs to a GridNetwork's status, apart from its overlays.

    site_states: the states of the network's provider sites.
    remote: the number of providers at other sites.
    unserved: a message for each gateway that gets no overlay.
    problems: spec warnings and parse errors.
    mesh: None if the mesh is starting or not configured.
    topologies: the entries of `consumerConfigStatus`.
    statuses: the polled gateways' statuses by (namespace, gateway); None if a gateway does not answer.
    """

    site_states: Mapping[str, SiteState] = field(default_factory=dict)
    remote: int = 0
    unserved: Sequence[str] = ()
    problems: Sequence[str] = ()
    mesh: MeshStatus | None = None
    topologies: Sequence[Mapping[str, Any]] = ()
    spend: NetworkSpend = field(default_factory=NetworkSpend)
    statuses: Mapping[tuple[str, str], GatewayStatus | None] = field(default_factory=dict)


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
    remote = {(each.site, whole_provider(each.provider)) for each in context.remote}
    return NetworkSummary(
        states,
        len(remote),
        context.unserved,
        problems,
        mesh,
        topologies,
        context.spend,
        observed.recent_statuses,
    )


def network_status(
    network: GridNetwork,
    outcomes: Sequence[OverlayResult],
    summary: NetworkSummary,
    now: float,
) -> Iterator[WriteStatus | Emit]:
    """Yield a GridNetwork's status write if the status has changed, and its Events.

    The Events report a phase change, spend recovered from peers, and overlays restored after an outside edit.
    """
    before = network.status or NetworkStatus()
    site_states = summary.site_states
    phase = network_phase(site_states)
    status: dict[str, Any] = {
        "gridId": network.grid_id,
        "phase": phase,
        "connectedSites": sum(site_state.verified for site_state in site_states.values()),
        "distributedProviderCount": summary.remote,
        "overlayStatus": [_overlay_status(outcome) | _report(outcome, summary) for outcome in outcomes],
        "consumerConfigStatus": list(summary.topologies),
        "budgetStatus": list(budget_statuses(network, summary.spend)),
        "conditions": conditions(
            [
                *network_conditions(phase, outcomes, summary),
                *mesh_conditions(network, before, summary.mesh),
                *gateway_conditions(network, summary.statuses),
            ],
            before.conditions,
            network.metadata.generation,
            now,
        ),
        "observedGeneration": network.metadata.generation,
    }
    if summary.spend.ledger is not None:
        status["spendLedger"] = summary.spend.ledger.model_dump(mode="json", by_alias=True, exclude_none=True)
    if network.status is None or _has_changed(NetworkStatus.model_validate(status), network.status):
        yield WriteStatus("GridNetwork", network.metadata.name, status)
        if before.phase != phase:
            note = f"{before.phase} to {phase}"
            yield event(network, "GridNetwork", phase, note, warning=phase == "Degraded")
    if summary.spend.recovered_micro_usd:
        usd = summary.spend.recovered_micro_usd / MICRO_PER_USD
        note = f"peers returned {usd:.2f} USD that this site's ledger lacked"
        yield event(network, "GridNetwork", "SpendRecovered", note, warning=False)
    for outcome in outcomes:
        if outcome.write is not None and outcome.write.restored:
            note = f"restored {outcome.write.namespace}/{outcome.write.name} after an external change"
            yield event(network, "GridNetwork", "OverlayRestored", note, warning=True)


def _has_changed(status: NetworkStatus, stored: NetworkStatus) -> bool:
    """Return whether a GridNetwork's new *status* differs from the *stored* one, and so needs a write.

    A `spendLedger.recovery` field that only *stored* lacks is no difference, because the API may have refused
    it.
    """
    if status.spend_ledger and stored.spend_ledger and stored.spend_ledger.recovery is None:
        ledger = status.spend_ledger.model_copy(update={"recovery": None})
        status = status.model_copy(update={"spend_ledger": ledger})
    return status != stored


def network_phase(site_states: Mapping[str, SiteState]) -> str:
    """Return a GridNetwork's phase from the states of its provider sites.

    It is Pending without sites, Degraded if any is Unreachable, Active if any is Active, and otherwise
    Initializing.
    """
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
    gateways = [outcome.gateway for outcome in outcomes if not outcome.gateway.site_known]
    lost = [f"{gateway.ref.name}: {_site_message(gateway)}" for gateway in gateways]
    closed = lost if any(gateway.target.view.site_error for gateway in gateways) else []
    ready = phase in {"Active", "Degraded"} and not (waiting or unserved or closed)
    reason = (
        "GatewaysNotServed"
        if unserved
        else "OverlaysWaiting"
        if waiting
        else "GridSiteMissing"
        if closed
        else phase
    )
    yield ConditionUpdate(
        "Ready",
        ready,
        reason,
        join_names([*unserved, *waiting, *closed]) or _phase_message(phase, summary.site_states),
    )
    yield ConditionUpdate(
        "GatewaysServed", not unserved, "GatewaysNotServed" if unserved else "AllServed", join_names(unserved)
    )
    yield ConditionUpdate(
        "ConsumerSitesKnown", not lost, "GridSiteMissing" if lost else "AllKnown", join_names(lost)
    )
    yield candidates_bounded(outcomes)
    duplicates = sorted({name for outcome in outcomes for name in outcome.rendered.duplicates})
    same = "omitted as duplicates of the same model, site and routingClusterRef: " if duplicates else ""
    reason = "DuplicateProviders" if duplicates else "AllDistinct"
    yield ConditionUpdate("CandidatesDistinct", not duplicates, reason, same + join_names(duplicates))
    yield ConditionUpdate(
        "SpecHonoured", not problems, "SpecInvalid" if problems else "AllHonoured", join_names(problems)
    )


def _site_message(gateway: Gateway) -> str:
    if error := gateway.target.view.site_error:
        return f"gets no candidates because {error}"
    return f"GridSite {gateway.target.site} does not exist"


def _phase_message(phase: str, site_states: Mapping[str, SiteState]) -> str:
    """Explain why a network is not Active."""
    if phase == "Pending":
        return "no provider GridSite references this network in gridNetworkRef"
    if phase == "Initializing":
        return f"no provider site is Active yet: see GridSite {join_names(site_states)}"
    lost = join_names(name for name, site_state in site_states.items() if site_state.phase == "Unreachable")
    return f"unreachable sites: {lost}" if lost else ""


def mesh_conditions(
    network: GridNetwork, before: NetworkStatus, mesh: MeshStatus | None
) -> Iterator[ConditionUpdate]:
    """Yield the mesh's conditions, keeping the stored ones while the mesh starts."""
    if mesh is None:
        if network.spec.tls.swim_key_ref is not None:
            yield from (carry_over(each) for each in before.conditions if each.type in _MESH_TYPES)
        return
    yield ConditionUpdate("MeshRunning", mesh.running, mesh.reason, mesh.message)
    if mesh.running:
        conflict = f"another node uses this site name at {mesh.taken_by}" if mesh.taken_by else ""
        yield ConditionUpdate(
            "SiteNameUnique", not conflict, "NameTaken" if conflict else "OnlyOne", conflict
        )
        blocked = _NO_TCP + join_names(mesh.without_tcp) if mesh.without_tcp else ""
        yield ConditionUpdate(
            "StateFetchable", not blocked, "TcpUnreachable" if blocked else "NoFailures", blocked
        )
        if mesh.knows_nobody:
            yield ConditionUpdate("PeersKnown", holds=False, reason="NoSeeds", message=_ALONE)


def _report(outcome: OverlayResult, summary: NetworkSummary) -> dict[str, Any]:
    """Return the `report` field of a gateway's overlay status, or {} until its status is polled."""
    key = (outcome.gateway.ref.namespace, outcome.gateway.ref.name)
    if key not in summary.statuses:
        return {}
    report = gateway_report(summary.statuses[key], outcome.rendered.overlay.candidates)
    return {"report": report.model_dump(mode="json", by_alias=True, exclude_none=True)}


def _overlay_status(outcome: OverlayResult) -> dict[str, Any]:
    overlay, gateway = outcome.rendered.overlay, outcome.gateway
    namespace, name = gateway.configmap
    reason, message = ("", "") if gateway.site_known else ("GridSiteMissing", _site_message(gateway))
    if outcome.unroutable:
        reason = "ClustersNotConfigured"
        message = f"the gateway has no upstream cluster for candidates of {join_names(outcome.unroutable)}"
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
