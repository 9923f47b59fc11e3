"""The routes that each node of a flat network gets."""

import pytest

from forge.host.clusters.kind import routes
from forge.plan.resources import FlatMember, RoutesResource

EAST = FlatMember("east", "10.1.0.0/17", "10.1.128.0/17")
WEST = FlatMember("west", "10.2.0.0/17", "10.2.128.0/17")
NORTH = FlatMember("north", "10.3.0.0/17", "10.3.128.0/17")
WANTED = RoutesResource(EAST, (WEST, NORTH), "172.30.0.0/16", "forge.test", has_cni=True)
GATEWAYS = {"east": "172.30.0.2", "west": "172.30.0.4", "north": "172.30.0.6"}


@pytest.mark.parametrize(
    ("address", "gateways", "to_west", "to_north"),
    [
        pytest.param("172.30.0.2", GATEWAYS, "172.30.0.4", "172.30.0.6", id="the gateway goes to each peer's"),
        pytest.param("172.30.0.3", GATEWAYS, "172.30.0.2", "172.30.0.2", id="a worker goes to its own gateway"),
        pytest.param("172.30.0.2", GATEWAYS | {"west": None}, None, "172.30.0.6", id="a peer is down"),
    ],
)  # fmt: skip
def test_a_node_routes_the_pods_and_services_of_every_peer(address, gateways, to_west, to_north):
    assert routes.next_hops(address, gateways, WANTED) == {
        "10.2.0.0/17": to_west,
        "10.2.128.0/17": to_west,
        "10.3.0.0/17": to_north,
        "10.3.128.0/17": to_north,
    }
