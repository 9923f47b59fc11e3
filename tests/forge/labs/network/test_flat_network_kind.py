"""A flat network of two clusters with workers: source addresses, restarts and leaving it."""

import json
import shlex

import pytest
import yaml

from tests.kind.fixtures import require_built_node
from tests.kind.flat import booted, on_node, planned
from tests.kind.image import TOOLBOX
from tests.kit.eventually import eventually

pytestmark = [pytest.mark.kind, pytest.mark.long]

SERVER = """
import socket
server = socket.create_server(("", 8000))
while True:
    peer, (address, _) = server.accept()
    peer.send(address.encode())
    peer.close()
"""
CLIENT = "import socket, sys; print(socket.create_connection((sys.argv[1], 8000), 3).recv(99).decode())"
LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: flat}
spec:
  runtime: {provider: docker, clusterPrefix: flat}
  clusters:
    - {name: east, flatNetwork: one, nodes: {workers: 1}, stacks: [echo]}
    - name: west
      flatNetwork: one
      nodes: {workers: 1}
      stacks: [echo]
      kindConfig: {networking: {podSubnet: 10.20.0.0/16}}
  stacks:
    echo:
      steps:
        - {type: manifest, path: echo.yaml}
        - {type: wait, resource: deployment/echo, condition: available, timeout: 3m}
        - {type: configmap, name: peer, namespace: default, data: {api: "{{ clusters.west.apiAddress }}"}}
"""
MANIFEST = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo}
spec:
  selector: {matchLabels: {app: echo}}
  template:
    metadata: {labels: {app: echo}}
    spec:
      containers: [CONTAINER]
---
apiVersion: v1
kind: Service
metadata: {name: echo}
spec: {selector: {app: echo}, ports: [{port: 8000}]}
""".replace("CONTAINER", json.dumps({"name": "echo", "image": TOOLBOX, "command": ["python3", "-c", SERVER]}))
KINDNETD = """
pods=$(awk '/podSubnet/{gsub("\\"",""); print $2; exit}' /kind/kubeadm.conf)
iptables -t nat -N KIND-MASQ-AGENT
iptables -t nat -A KIND-MASQ-AGENT -d $pods -j RETURN
iptables -t nat -A KIND-MASQ-AGENT -j MASQUERADE
iptables -t nat -A POSTROUTING -m addrtype ! --dst-type LOCAL -j KIND-MASQ-AGENT
"""
"""The official node's masquerading, which is wider than the test node's."""
NODES = [f"flat-{cluster}-{role}" for cluster in ("east", "west") for role in ("control-plane", "worker")]


@pytest.fixture(scope="module")
def forge(docker, kind, tmp_path_factory):
    require_built_node("its toolbox image")
    folder = tmp_path_factory.mktemp("flat")
    (folder / "forge.yaml").write_text(LAB)
    (folder / "echo.yaml").write_text(MANIFEST)
    with booted(folder, docker, kind) as forge:
        yield forge


def read(forge, cluster, resource, path):
    return forge("cluster", "kubectl", cluster, "--", "get", *resource.split(), f"-ojsonpath={path}").stdout


def pod_address(forge, cluster):
    return read(forge, cluster, "pods -lapp=echo", "{.items[0].status.podIP}")


def seen_as(forge, cluster, host):
    """The source address that the host sees from the cluster's pod, or an empty string."""
    command = ("exec", "deploy/echo", "--", "python3", "-c", CLIENT, host)
    return forge("cluster", "kubectl", cluster, "--", *command, check=None).stdout.strip()


def assert_joined(forge):
    for here, there in (("east", "west"), ("west", "east")):
        for host in (f"echo.default.svc.{there}.forge.test", pod_address(forge, there)):
            assert eventually(lambda: seen_as(forge, here, host)) == pod_address(forge, here)  # noqa: B023


def test_pods_on_workers_keep_their_source_address(forge, docker):
    for node in NODES:
        on_node(docker, node, KINDNETD)
    assert pod_address(forge, "west").startswith("10.20.")
    assert_joined(forge)
    assert planned(forge) == []


def test_nodes_reach_the_other_clusters_pods_and_services(forge, docker):
    for node in NODES[:2]:
        for host in (pod_address(forge, "west"), read(forge, "west", "service/echo", "{.spec.clusterIP}")):
            assert on_node(docker, node, shlex.join(["python3", "-c", CLIENT, host])).strip()


def test_a_partition_with_a_peer_cuts_the_pods_on_workers(forge):
    forge("fault", "partition", "east", "--peer=west")
    assert seen_as(forge, "east", pod_address(forge, "west")) == ""
    assert seen_as(forge, "east", "echo") != ""
    forge("fault", "restore", "east")
    assert_joined(forge)


def test_restore_brings_routes_back_to_nodes_with_new_addresses(forge, docker):
    def gateways():
        return {
            name: docker.inspect_containers([f"flat-{name}-control-plane"])[0].address
            for name in ("east", "west")
        }

    before = gateways()
    second, first = sorted(before, key=before.get)
    forge("fault", "stop", "east", "west")
    for name in before:  # as if something else had taken their addresses
        (forge.folder / f".forge/clusters/{name}/node-addresses.json").unlink()
    forge("fault", "restore", first)
    assert f"start cluster/{second}" in planned(forge)
    forge("fault", "restore", second)
    assert gateways()[first] != before[first]
    assert_joined(forge)
    forge("up")
    assert read(forge, "east", "configmap/peer", "{.data.api}") == gateways()["west"]


def test_start_brings_routes_back(forge):
    forge("stop")
    forge("start")
    assert planned(forge) == []
    assert_joined(forge)


def test_leaving_removes_the_routes_and_keeps_the_cluster(forge, docker):
    config = forge.folder / "forge.yaml"
    document = yaml.safe_load(config.read_text())
    del document["spec"]["clusters"][0]["flatNetwork"]
    config.write_text(yaml.safe_dump(document))
    assert sorted(planned(forge)) == ["remove routes/east", "update routes/west"]
    forge("up")
    for node in NODES:
        assert on_node(docker, node, "ip route show proto 70; iptables-save | sed -n '/^-A.*FORGE/p'") == ""
    assert "forge.test" not in read(forge, "east", "-nkube-system configmap/coredns", "{.data.Corefile}")
    assert planned(forge) == []
