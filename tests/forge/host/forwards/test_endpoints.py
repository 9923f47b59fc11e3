"""Which port and which pods a forward uses."""

import pytest

from forge.errors import OperationFailed
from forge.host.forwards.endpoints import Endpoint, is_embedded, port_name, ready_endpoints
from forge.plan.resources import ServiceTarget

HTTP, ADMIN = {"name": "http", "port": 80}, {"name": "admin", "port": 81}
DNS = {"name": "dns", "port": 53, "protocol": "UDP"}


def chosen(spec, port):
    return port_name({"spec": spec}, ServiceTarget("east", "web", port=port))


@pytest.mark.parametrize(
    ("ports", "port", "name"),
    [
        ([HTTP, ADMIN], 81, "admin"),
        ([HTTP, ADMIN], "http", "http"),
        ([DNS, HTTP], None, "http"),
        ([{"port": 80}], 80, ""),
    ],
)
def test_a_port_is_chosen_by_number_by_name_or_as_the_only_one(ports, port, name):
    assert chosen({"ports": ports}, port) == name


@pytest.mark.parametrize(
    ("spec", "port", "why"),
    [
        ({"ports": [HTTP, ADMIN]}, None, "`port` must choose a port; its TCP ports: 80 (http), 81 (admin)"),
        ({"ports": [HTTP]}, 8080, "it has no such port; its TCP ports: 80 (http)"),
        ({"ports": [DNS]}, "dns", "it has no such port; its TCP ports: none"),
        ({"type": "ExternalName"}, 80, "an ExternalName Service has no pods"),
    ],
)
def test_an_unusable_port_is_explained(spec, port, why):
    with pytest.raises(OperationFailed) as raised:
        chosen(spec, port)
    assert (raised.value.code, raised.value.why) == ("FG0872", why)


def test_only_ready_pods_are_used_at_their_own_port():
    def endpoint(name, **conditions):
        return {
            "addresses": ["10.0.0.1"],
            "conditions": conditions,
            "targetRef": {"kind": "Pod", "name": name},
        }

    endpoints = [endpoint("a", ready=True), endpoint("b", ready=False), {"addresses": ["10.0.0.2"]}]
    ports = [{"name": "admin", "port": 9000}, {"name": "http", "port": 8080}]
    slices = [{"metadata": {"namespace": "shop"}, "ports": ports, "endpoints": endpoints}, {"ports": None}]
    assert ready_endpoints(slices, "http") == [Endpoint("shop", "a", "10.0.0.1", 8080)]


@pytest.mark.parametrize(
    ("address", "server", "expected"),
    [
        ("127.3.0.9", "https://127.3.0.1:6443", True),
        ("10.244.0.9", "https://127.0.0.1:6443", False),
        ("127.0.0.1", "https://192.0.2.1:6443", False),
        ("127.0.0.1", "https://api.test", False),
    ],
)
def test_only_a_local_cluster_may_name_a_local_pod(address, server, expected):
    assert is_embedded(Endpoint("shop", "web", address, 80), server) is expected
