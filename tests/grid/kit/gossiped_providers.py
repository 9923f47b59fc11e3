"""Carry an InferenceProvider from its own operator, through gossip, into another operator's overlays."""

from grid.mesh.gossip import GossipPublisher, GossipReceiver, LocalSiteInfo
from grid.swim.messages import FactReceived, Lane
from tests.grid.kit.observed_states import NOW, capacity, lab, settle, with_provider
from tests.grid.kit.resources import provider

SITE = "provider-east"


def publish(publisher, capacities, revision=1):
    return dict(publisher.due(capacities, LocalSiteInfo(), revision, NOW))[Lane.STATE]


def receive(payload):
    receiver = GossipReceiver("production")
    receiver.handle(FactReceived(Lane.STATE, SITE, 1, payload, True), 0, NOW)
    return receiver.capacities()


def announce(**spec):
    """Return the provider gateway's topology, the gossip payload and the control cluster's state."""
    gateway = {"providerGateway": {"name": "provider-gateway", "namespace": "grid-system"}}
    own, decision = settle(
        with_provider(lab(capacity("provider-west"), spec=gateway, site=SITE), provider(**spec))
    )
    payload = publish(GossipPublisher(SITE), decision.published)
    control, _ = settle(lab(*receive(payload), spec={"failbackRamp": "1m"}))
    return own.topologies["grid-system", "grid-routes-production"].data["topology.json"], payload, control
