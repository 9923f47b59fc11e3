"""The grid-edge lab's NetworkPolicies admit every flow that the lab needs, and no other.

Only the slow tests on KIND enforce them, so they are evaluated here by Kubernetes' rules. Pods,
labels and ports come from the lab's manifests. Kubelet probes come from the pod's node, which is always admitted.
"""

import re
from pathlib import Path

import pytest
import yaml

LAB = Path(__file__).parents[2] / "environments" / "grid-edge"
OUTSIDE = "another namespace, another cluster or an edge"
STRANGER = "an unlabelled pod in the namespace"


def objects(kind):
    texts = (
        re.sub(r"\{\{(\{\{.*?\}\}|.)*?\}\}", "1", f.read_text().replace("{{ item.name }}", "sim"))
        for d in ("manifests", "policies", "examples")
        for f in (LAB / d).iterdir()
    )
    return [
        found for text in texts for found in yaml.load_all(text, yaml.CSafeLoader) if found["kind"] == kind
    ]


PODS = {found["metadata"]["name"]: found["spec"]["template"] for found in objects("Deployment")}
LABELS = {name: pod["metadata"]["labels"] for name, pod in PODS.items()} | {STRANGER: {}}
PORTS = {
    (p.get("protocol", "TCP"), p["containerPort"])
    for pod in PODS.values()
    for c in pod["spec"]["containers"]
    for p in c["ports"]
}
POLICIES = objects("NetworkPolicy")
ANYONE = {*LABELS, OUTSIDE}
NEEDED = {
    ("provider-gateway", "TCP", 8443): ANYONE,  # requests and gateway probes; mTLS decides
    ("grid-operator", "UDP", 7946): ANYONE,  # gossip, sealed by the SWIM key
    ("grid-operator", "TCP", 7946): ANYONE,  # state sync
    ("grid-operator", "TCP", 9090): {"grid-operator"},  # `grid-operator explain` asks the leader
    ("sim", "TCP", 8000): {"provider-gateway", "grid-operator"},  # requests; health checks and metrics
    ("workload-gateway", "TCP", 8080): set(LABELS),  # it has no client authentication
}


def selects(selector, pod):
    expressions = selector.get("matchExpressions", [])
    assert all(e["operator"] == "In" for e in expressions), "only In is evaluated"
    return (
        pod in LABELS
        and selector.get("matchLabels", {}).items() <= LABELS[pod].items()
        and all(LABELS[pod].get(e["key"]) in e["values"] for e in expressions)
    )


def admits(rule, source, protocol, port):
    peers, ports = rule.get("from", []), rule.get("ports", [])
    assert all(peer.keys() == {"podSelector"} for peer in peers), "only pod selectors are evaluated"
    assert all(p.keys() == {"port", "protocol"} and (p["protocol"], p["port"]) in PORTS for p in ports)
    from_source = not peers or any(selects(peer["podSelector"], source) for peer in peers)
    return from_source and (not ports or {"port": port, "protocol": protocol} in ports)


def admitted(policies):
    """(pod, protocol, port) -> the sources that get through, over every pair of pods and every port."""
    flows = {}
    for target in LABELS:
        applying = [p["spec"] for p in policies if selects(p["spec"]["podSelector"], target)]
        rules = [rule for spec in applying for rule in spec.get("ingress", [])] if applying else [{}]
        for port in PORTS:
            if sources := {s for s in ANYONE if any(admits(rule, s, *port) for rule in rules)}:
                flows[target, *port] = sources
    return flows


def test_exactly_the_needed_flows_are_admitted():
    assert {found["metadata"]["namespace"] for found in (*POLICIES, *objects("Deployment"))} == {
        "grid-system"
    }
    assert admitted(POLICIES) == NEEDED


def test_egress_to_the_api_dns_peers_and_edges_is_open():
    assert {kind for policy in POLICIES for kind in policy["spec"]["policyTypes"]} == {"Ingress"}


@pytest.mark.parametrize("dropped", POLICIES, ids=lambda policy: policy["metadata"]["name"])
def test_a_missing_policy_is_noticed(dropped):
    assert admitted([policy for policy in POLICIES if policy is not dropped]) != NEEDED
