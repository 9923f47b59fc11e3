"""Node ports are unique in the whole cluster, whatever the names and namespaces of their Services."""

import pytest

from tests.forge.embedded.in_process_api import InProcessApi

OURS = "/api/v1/namespaces/default/services"
THEIRS = "/api/v1/namespaces/kube-system/services"


@pytest.fixture
def api(tmp_path):
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def web(**spec):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"ports": [{"port": 80}], **spec},
    }


def node_ports(service):
    return [port["nodePort"] for port in service["spec"]["ports"]]


def test_an_update_does_not_get_the_node_port_of_a_namesake_in_another_namespace(api):
    theirs = api.made(THEIRS, web(type="NodePort"))
    api.made(OURS, web())
    asked = {"type": "NodePort", "ports": [{"port": 80, "nodePort": node_ports(theirs)[0]}]}
    code, refusal = api.call("PATCH", f"{OURS}/web", {"spec": asked})
    assert code == 422
    assert "provided port is already allocated" in refusal["message"]
    _, ours = api.call("PATCH", f"{OURS}/web", {"spec": {"type": "NodePort"}})
    assert node_ports(ours) != node_ports(theirs)


def test_an_update_keeps_the_services_own_address_and_node_port(api):
    before = api.made(OURS, web(type="NodePort"))
    code, after = api.call("PATCH", f"{OURS}/web", {"spec": {"selector": {"app": "web"}}})
    assert code == 200
    assert (after["spec"]["clusterIP"], node_ports(after)) == (
        before["spec"]["clusterIP"],
        node_ports(before),
    )


def test_a_port_is_not_given_the_number_that_a_later_port_asks_for(api):
    ports = [{"name": "any", "port": 80}, {"name": "fixed", "port": 443, "nodePort": 30000}]
    chosen, fixed = node_ports(api.made(OURS, web(type="NodePort", ports=ports)))
    assert chosen != fixed == 30000


def test_a_health_check_port_is_taken_too(api):
    theirs = api.made(THEIRS, web(type="LoadBalancer", externalTrafficPolicy="Local"))
    ours = api.made(OURS, web(type="NodePort"))
    assert theirs["spec"]["healthCheckNodePort"] not in node_ports(ours)


def test_a_put_without_a_resource_version_keeps_the_address_and_node_port(api):
    before = api.made(OURS, web(type="NodePort"))
    code, after = api.call("PUT", f"{OURS}/web", web(type="NodePort", selector={"app": "web"}))
    assert code == 200
    assert after["spec"] == before["spec"] | {"selector": {"app": "web"}}


def test_a_put_without_a_resource_version_cannot_take_another_services_node_port(api):
    (taken,) = node_ports(api.made(THEIRS, web(type="NodePort")))
    api.made(OURS, web())
    code, refusal = api.call(
        "PUT", f"{OURS}/web", web(type="NodePort", ports=[{"port": 80, "nodePort": taken}])
    )
    assert code == 422
    assert "provided port is already allocated" in refusal["message"]
