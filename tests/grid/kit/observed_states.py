"""Build ObservedStates for tests, and apply actions to them in place of an API server.

The grid is the lab's: two edges and two providers, one pair in us-east and one in eu-west, seen from edge-control.
"""

import dataclasses
from collections.abc import Iterable
from typing import Any

from grid.crd.network import read_network
from grid.crd.network_status import NetworkStatus
from grid.crd.provider import ProviderStatus, read_provider
from grid.crd.site import SiteStatus, read_site
from grid.mesh.model import Membership, ProviderCapacity, SiteMember
from grid.reconcile.actions import (
    Action,
    Emit,
    RemoveOverlay,
    RemoveSite,
    WriteOverlay,
    WriteSite,
    WriteStatus,
    WriteTopology,
)
from grid.reconcile.apply.manifests import topology_configmap
from grid.reconcile.decide.pipeline import Decision, ReconcileState, decide
from grid.reconcile.observe.stored_overlays import parse_overlay
from grid.reconcile.observe.stored_topologies import read_topologies
from grid.reconcile.observed_state import IdentityCheck, ObservedState, SiteProbe, StoredOverlay, TlsResult
from grid.scoring.health import HealthState, ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from tests.grid.kit.resources import gateway, network, site

NOW = 1_784_980_800.0
VERIFIED = SiteProbe(TlsResult.VERIFIED, HealthState(ProviderPhase.AVAILABLE, NOW))
TRUST = {"canonicalFingerprints": ["ab" * 32]}
IDLE = Signals(queue=0.1, kv_cache=0.1)


def provider_site(name: str, region: str, **spec: Any) -> dict[str, Any]:
    endpoint = {"address": f"{name}:8443", "tls": {"serverName": f"{name}.grid.internal"}}
    return site(name, region, gatewayEndpoint=endpoint, trust=TRUST, **spec)


def capacity(place: str = "provider-east", provider: str = "sim-a", **changes: Any) -> ProviderCapacity:
    found = ProviderCapacity(
        network="production",
        site=place,
        provider=provider,
        models=("shared-model",),
        cluster=f"gateway-{place}",
        category=BackendKind.REMOTE,
        phase=ProviderPhase.AVAILABLE,
        measured=True,
        reading=1,
        signals=IDLE,
        at=NOW,
    )
    return dataclasses.replace(found, **changes)


def lab(*capacities: ProviderCapacity, spec: dict[str, Any] | None = None, **changes: Any) -> ObservedState:
    """The lab as edge-control sees it, with both providers idle unless others are given."""
    sites = [
        site("edge-control", "us-east", "edge"),
        site("edge-us-east", "us-east", "edge"),
        site("edge-eu-west", "eu-west", "edge"),
        provider_site("provider-east", "us-east"),
        provider_site("provider-west", "eu-west"),
    ]
    found = ObservedState(
        site="edge-control",
        networks=(
            read_network(
                network("production", gateway("edge-us-east"), gateway("edge-eu-west"), **(spec or {}))
            ),
        ),
        sites=tuple(read_site(each) for each in sites),
        capacities=capacities or (capacity("provider-east"), capacity("provider-west")),
        members={
            ("production", name): SiteMember(Membership.ALIVE, NOW - 60)
            for name in ("provider-east", "provider-west")
        },
        site_probes={"provider-east": VERIFIED, "provider-west": VERIFIED},
        identity=IdentityCheck(TlsResult.VERIFIED),
    )
    return dataclasses.replace(found, **changes)


def apply_actions(world: ObservedState, actions: Iterable[Action]) -> ObservedState:
    """Return the observed state after *actions*, as the API would report it."""
    for action in actions:
        match action:
            case WriteStatus():
                world = _with_status(world, action)
            case WriteOverlay():
                made = StoredOverlay(
                    action.namespace,
                    action.name,
                    action.network,
                    action.gateway,
                    action.text,
                    action.revision,
                    overlay=parse_overlay(action.text),
                )
                world = dataclasses.replace(world, stored=(*_without(world, action), made))
            case WriteTopology():
                written = read_topologies([topology_configmap(action)], {})
                world = dataclasses.replace(world, topologies={**world.topologies, **written})
            case RemoveOverlay(namespace=namespace, name=name):
                kept = {key: each for key, each in world.topologies.items() if key != (namespace, name)}
                world = dataclasses.replace(world, stored=_without(world, action), topologies=kept)
            case Emit() | WriteSite() | RemoveSite():
                pass
    return world


def settle(
    world: ObservedState, memory: ReconcileState | None = None, now: float = NOW
) -> tuple[ObservedState, Decision]:
    """Run one decide-and-apply cycle; return the new state and the decision."""
    decision = decide(world, memory or ReconcileState(), now)
    return apply_actions(world, decision.actions), decision


def _without(world: ObservedState, action: WriteOverlay | RemoveOverlay) -> tuple[StoredOverlay, ...]:
    return tuple(
        each for each in world.stored if (each.namespace, each.name) != (action.namespace, action.name)
    )


def _with_status(world: ObservedState, action: WriteStatus) -> ObservedState:
    """Statuses are read back through their schema, as the API server would prune and default them."""
    match action.kind:
        case "GridNetwork":
            status = NetworkStatus.model_validate(action.status)
            return dataclasses.replace(world, networks=_updated(world.networks, action.name, status))
        case "GridSite":
            return dataclasses.replace(
                world, sites=_updated(world.sites, action.name, SiteStatus.model_validate(action.status))
            )
        case _:
            return dataclasses.replace(
                world,
                providers=_updated(
                    world.providers, action.name, ProviderStatus.model_validate(action.status)
                ),
            )


def _updated(resources: tuple[Any, ...], name: str, status: Any) -> tuple[Any, ...]:
    return tuple(
        each.model_copy(update={"status": status}) if each.metadata.name == name else each
        for each in resources
    )


def with_provider(world: ObservedState, *documents: dict[str, Any]) -> ObservedState:
    return dataclasses.replace(world, providers=tuple(read_provider(each) for each in documents))
