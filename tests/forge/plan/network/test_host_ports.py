"""Automatic host ports are free, distinct and stable."""

import pytest

from forge.errors import OperationFailed
from forge.plan.network.host_ports import allocate_ports, host_ports
from tests.forge.kit.fake_lab import file
from tests.forge.spec.reading import load_text

SPEC = load_text(file("name: a, ports: ['80', '80/udp', '20000:81', '20000:81/udp']")).environment


def test_busy_and_fixed_ports_are_skipped_and_recorded_ones_kept():
    ports = allocate_ports(SPEC, {}, lambda port: port.host < 20_003)
    assert sorted(ports.values()) == [20_001, 20_002]
    assert allocate_ports(SPEC, {**ports, "removed": 25_000}, lambda _: False) == ports


def test_no_free_port_is_an_error():
    with pytest.raises(OperationFailed, match="no host port"):
        allocate_ports(SPEC, {}, lambda _: False)


def test_services_clusters_and_forwards_share_one_list():
    text = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: ports}
spec:
  services: [{name: dns, image: dns:1, ports: ["5353:53/udp"]}]
  clusters: [{name: east, ports: ["8443:30443"]}]
  forwards: [{name: web, cluster: east, localPort: 8080}]
"""
    listed = host_ports(load_text(text).environment, {})
    assert [(str(key), port.host, port.protocol) for key, port in listed] == [
        ("service/dns", 5353, "udp"),
        ("cluster/east", 8443, "tcp"),
        ("forward/web", 8080, "tcp"),
    ]
