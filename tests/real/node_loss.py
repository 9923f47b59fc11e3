"""Checks of a fault on a worker node, which hold for a lab and for an attached cluster alike."""

import json
import os
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import httpx

from tests.forge.kit.desktop import DESKTOP_ADDRESS, desktop_address
from tests.kit.eventually import eventually
from tests.real.plain_kind.cluster import pod_spec, service, workload

NAMESPACE = "spread"
KUBELET_PORT = 10250
NODE_PORT = 30090
PROGRAM = """
import http.server, socket
class Named(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(socket.gethostname().encode())
http.server.ThreadingHTTPServer(("", 8080), Named).serve_forever()
"""
SHOWN_AS = {"stop": "stopped", "kill": "killed", "pause": "paused", "partition": "partitioned"}


def spread_objects():
    """Return a Deployment with a replica on each of two workers, and its Service."""
    spec = pod_spec(PROGRAM)
    del spec["tolerations"]
    apart = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "web"}}}
    on_worker = {"key": "node-role.kubernetes.io/control-plane", "operator": "DoesNotExist"}
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    spec["affinity"] = {
        "podAntiAffinity": {required: [apart]},
        "nodeAffinity": {required: {"nodeSelectorTerms": [{"matchExpressions": [on_worker]}]}},
    }
    exposed = service("web", "web", [{"port": 8080, "nodePort": NODE_PORT}], type="NodePort")
    return workload("Deployment", "web", spec, replicas=2), exposed


class Spread:
    """The objects of `spread_objects`, running in the cluster that Forge calls *cluster*."""

    def __init__(self, forge, cluster):
        self.forge = forge
        self.cluster = cluster
        self.control_plane, *self.workers = sorted(node["metadata"]["name"] for node in self.get("nodes"))
        self.node = self.workers[1]
        self.target = f"{cluster}/node/{self.node}"
        self.web = f"{cluster}/{NAMESPACE}/deployment/web"
        self.url = f"http://{self.address_of(self.control_plane)}:{NODE_PORT}/"

    def kubectl(self, *arguments):
        return self.forge("cluster", "kubectl", self.cluster, "--", "-n", NAMESPACE, *arguments).stdout

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))["items"]

    def docker(self, *arguments):
        environ = {**os.environ, **self.forge.env}
        return subprocess.check_output(["docker", *arguments], env=environ, text=True).strip()

    def inspect(self, template, node=None):
        return self.docker("inspect", f"--format={template}", node or self.node)

    def address_of(self, node):
        return self.inspect("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", node)

    def rules(self):
        programs = ("iptables", "ip6tables")
        return [self.docker("exec", self.node, program, "-t", "mangle", "-S") for program in programs]

    def pod_on(self, node):
        (pod,) = self.get("pods", "-l", "app=web", f"--field-selector=spec.nodeName={node}")
        return pod["metadata"]["name"]

    def faults(self):
        return [fault["name"] for fault in self.forge.data("fault", "list")["faults"]]

    def answers(self):
        """Send 20 requests on new connections. Return the pods that answered, and None for any failure."""

        def ask(_):
            try:
                return client.get(self.url).text
            except httpx.TransportError:
                return None

        with httpx.Client(trust_env=False, timeout=3) as client, ThreadPoolExecutor(4) as pool:
            return set(pool.map(ask, range(20)))

    def await_both_replicas(self):
        eventually(self.answers, lambda pods: len(pods) == 2 and None not in pods, 120)

    def assert_whole(self):
        """No fault is left, and Kubernetes reports the node and both replicas as ready, without a wait."""
        assert self.faults() == []
        ready = ("wait", "--for=condition=Ready", "--timeout=0")
        self.kubectl(*ready, f"node/{self.node}")
        self.kubectl(*ready, "pods", "-l", "app=web")
        assert not any("FORGE" in rules for rules in self.rules())
        self.await_both_replicas()


def check_fault(spread, fault):
    """Requests fail, then succeed while the fault lasts, and the restore leaves the node as it was."""
    forge = spread.forge
    survivor = spread.pod_on(spread.workers[0])
    spread.await_both_replicas()
    before = spread.rules(), spread.inspect("{{.HostConfig.RestartPolicy}}")

    said = forge("fault", fault, spread.target).stderr
    assert "45 s" in said
    assert "five more minutes" in said
    assert spread.answers() == {survivor, None}
    if fault == "partition":
        check_that_only_this_machine_reaches_the_node(spread)
    eventually(spread.answers, lambda pods: pods == {survivor}, 150)

    status = forge("status", check=None).stdout
    cluster_row, node_row = (line.split() for line in status.splitlines() if is_row(line, spread))
    assert cluster_row[1] == "running"
    assert node_row[1:] == [SHOWN_AS[fault], "(fault)"]
    assert "lost its effect" not in status

    forge("fault", "restore", spread.target)
    spread.assert_whole()
    assert (spread.rules(), spread.inspect("{{.HostConfig.RestartPolicy}}")) == before
    return said


def check_that_only_this_machine_reaches_the_node(spread):
    address = spread.address_of(spread.node)
    with desktop_address(address):
        for source in ("", DESKTOP_ADDRESS):
            socket.create_connection((address, KUBELET_PORT), 30, (source, 0)).close()
    call = f"use IO::Socket::INET; print IO::Socket::INET->new(PeerAddr => '{address}:{KUBELET_PORT}', Timeout => 1)"
    assert spread.docker("exec", spread.control_plane, "perl", "-e", call) == ""


def is_row(line, spread):
    return line.split()[:1] in ([f"cluster/{spread.cluster}"], [spread.target])


def check_interruptions(spread, fault):
    """Forge is killed between recording a fault and injecting it, and then while it restores one."""
    forge = spread.forge
    assert forge.killed_at(1, "fault", fault, spread.target)
    assert spread.faults() == [spread.target]
    forge("fault", "restore", "--all")
    spread.assert_whole()

    forge("fault", fault, spread.target)
    with forge.running("fault", "restore", "--all"):
        eventually(lambda: spread.inspect("{{.State.Status}}") == "running")
        eventually(lambda: "FORGE" not in spread.rules()[0])
    forge("fault", "restore", "--all")
    spread.assert_whole()


def check_order_of_restores(spread, *ending):
    """A pod's faults cannot end while its node is paused, so the command *ending* restores the node first."""
    forge = spread.forge
    pod = ("--pod", spread.pod_on(spread.node))
    forge("fault", "partition", spread.web, *pod)
    forge("fault", "pause", spread.web, *pod)
    forge("fault", "pause", spread.target)
    failed = forge("fault", "restore", spread.web, check=1)
    assert "fault restore --all" in failed.stdout + failed.stderr
    assert len(spread.faults()) == 3
    forge(*ending)
    assert "T" not in spread.docker("exec", spread.node, "ps", "-eo", "state=")
    spread.await_both_replicas()
