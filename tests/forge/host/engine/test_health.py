"""Health checks on a machine that cannot reach container addresses."""

import shutil
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from forge.plan.resources import HealthCheck, PortBinding, ProbeType, Secret
from tests.forge.host.docker_lab import attached, host, make_service, network, owner
from tests.forge.kit.desktop import block_host_to_bridge
from tests.forge.kit.host_contract import FINGERPRINT, NETWORK, free_port, lab, other_owner, program
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, library_files, python_files, tar

__all__ = ["free_port", "host", "lab", "make_service", "network", "other_owner", "owner", "program"]

pytestmark = pytest.mark.docker

HTTP = HealthCheck(ProbeType.HTTP, 8080, timeout_s=20)
TCP = replace(HTTP, type=ProbeType.TCP)
DISTROLESS = "praxis.test/distroless:dev"


@pytest.fixture
def web(lab, docker, network, make_service, program):
    """A server with an empty PATH. Each probe tool is in a directory of its own, /with-NAME."""
    if docker.image_id(DISTROLESS) is None:
        bash, busybox = (Path(shutil.which(name)) for name in ("bash", "busybox"))
        tools = {"/with-bash/bash": bash, "/with-nc/nc": busybox, "/with-nc/sh": busybox}
        import_tree(
            docker, DISTROLESS, tar(python_files() | tools | library_files([bash, busybox])), "ENV PATH=/none"
        )
    lab.host.create_network(NETWORK, network, lab.owner, FINGERPRINT)
    args = ("/opt/python/bin/python3", *program.serve(8080)[1:])
    return make_service("web", args, image=DISTROLESS, **attached(network, 7))


@pytest.fixture
def blocked(network, web):
    with block_host_to_bridge(network.subnet):
        with pytest.raises(OSError, match="unreachable"):
            socket.create_connection((web.address, 8080))
        yield


def assert_checks_work(lab, service):
    observed = lab.create(service)
    lab.says(observed, "ready")
    checks = (TCP, HTTP, replace(HTTP, path="/missing"))
    results = [lab.host.probe(observed, service, check) for check in checks]
    assert [(r.ok, r.detail) for r in results] == [
        (True, "connected"),
        (True, "HTTP 200"),
        (False, "HTTP 404"),
    ]
    return observed


@pytest.mark.long
def test_nothing_is_published_where_the_bridge_is_reachable(lab, docker, web):
    assert docker.container(assert_checks_work(lab, replace(web, health=HTTP)).id).ports == ()


@pytest.mark.long
def test_the_health_port_is_published_on_loopback(lab, docker, web, blocked):
    observed = assert_checks_work(lab, replace(web, health=HTTP))
    assert [(p.bind, p.container) for p in docker.container(observed.id).ports] == [("127.0.0.1", 8080)]
    docker.post(f"/containers/{observed.id}/restart")  # picks another host port
    eventually(lambda: lab.host.probe(observed, web, HTTP).ok)


@pytest.mark.long
@pytest.mark.parametrize("bind", ["127.0.0.2", "0.0.0.0"])
def test_a_port_that_the_user_published_is_used(lab, docker, web, blocked, free_port, bind):
    observed = assert_checks_work(lab, replace(web, health=HTTP, ports=(PortBinding(bind, free_port, 8080),)))
    assert {port.host for port in docker.container(observed.id).ports} == {free_port}


def test_the_port_proxy_alone_does_not_pass_a_tcp_check(lab, web, blocked, monkeypatch):
    monkeypatch.setattr("forge.probes.network._PROXY_CLOSE_S", 20)
    service = replace(web, health=replace(TCP, port=8081))
    observed = lab.create(service)
    assert not lab.host.probe(observed, service, service.health).ok
    assert "no bash, python3 or nc" in lab.host.probe(observed, service, HTTP).detail


@pytest.mark.parametrize(
    "path",
    [
        "/with-bash",
        pytest.param("/opt/python/bin", marks=pytest.mark.long),
        pytest.param("/with-nc", marks=pytest.mark.long),
    ],
)
def test_an_unpublished_port_is_checked_from_inside(lab, web, blocked, path):
    observed = assert_checks_work(lab, replace(web, env={"PATH": Secret(path)}))
    for check in (TCP, HTTP):
        assert not lab.host.probe(observed, web, replace(check, port=8081)).ok
