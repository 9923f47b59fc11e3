"""Pods have their own listeners, and the names of a real cluster."""

import sys

import pytest

from forge.embedded.node.names import pod_names
from forge.embedded.process.hosts import Host
from tests.forge.kit.embedded_node import fetch
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

SERVICES = [
    {"metadata": {"name": "web", "namespace": "shop"}, "spec": {"clusterIP": "127.9.1.1"}},
    {"metadata": {"name": "db", "namespace": "data"}, "spec": {"clusterIP": "None"}},
    {
        "metadata": {"name": "sql", "namespace": "shop"},
        "spec": {"externalName": "db.data.svc.cluster.local."},
    },
]
SLICE = {
    "metadata": {"namespace": "data", "labels": {"kubernetes.io/service-name": "db"}},
    "addressType": "IPv4",
    "endpoints": [
        {"addresses": ["127.9.2.1"], "hostname": "db-0"},
        {"addresses": ["127.9.2.2"], "conditions": {"ready": False}},
    ],
}


@pytest.mark.parametrize(
    ("name", "addresses"),
    [
        ("web", ["127.9.1.1"]),
        ("web.shop", ["127.9.1.1"]),
        ("web.shop.svc", ["127.9.1.1"]),
        ("web.shop.svc.cluster.local", ["127.9.1.1"]),
        ("db", None),
        ("db.data", ["127.9.2.1"]),
        ("db-0.db.data.svc", ["127.9.2.1"]),
        ("sql", ["127.9.2.1"]),
        ("cache", ["127.9.0.2"]),
        ("me", ["127.9.2.9"]),
    ],
)
def test_what_a_name_means_to_a_pod(name, addresses):
    outside = {"cache": ["127.9.0.2"], "web": ["127.9.0.3"]}
    assert pod_names(Host("127.9.2.9", "me", "shop"), SERVICES, [SLICE], outside).get(name) == addresses


@pytest.mark.slow
@pytest.mark.needs("curl")
def test_pods_share_a_port_and_reach_each_other_by_name(request, tmp_path):
    port = free_port()
    serve = f"uname -n >index.html; exec {sys.executable} -m http.server {port}"
    hosts = ("$HOSTNAME", "localhost", "web", "web.default.svc.cluster.local", "cache")
    calls = " && ".join(f"curl -fs {host}:{port}" for host in hosts)
    client = f"(until ({calls}) >seen; do sleep 0.2; done; mv seen {tmp_path}) & {serve}"
    steps = [
        {"type": "deployment", "name": "web", "image": "sh", "args": [serve]},
        {"type": "service", "name": "web", "port": port},
        {"type": "deployment", "name": "client", "image": "sh", "args": [client]},
    ]
    write_lab(
        tmp_path,
        images=[{"name": "sh", "process": ["sh", "-c"]}],
        services=[{"name": "cache", "image": "sh", "args": [serve]}],
        clusters=[{"name": "east", "stacks": ["web"]}],
        stacks={"web": {"steps": steps}},
        forwards=[{"name": "web", "cluster": "east", "localPort": port}],
    )
    with running_lab(request, "embedded", tmp_path, None):
        eventually((tmp_path / "seen").exists)
        assert fetch("127.0.0.1", port).startswith("web-")
    answers = [hostname.partition("-")[0] for hostname in (tmp_path / "seen").read_text().split()]
    assert answers == ["client", "client", "web", "web", "cache"]
