"""Cluster settings must match the driver."""

import pytest

from tests.forge.spec.reading import HEAD, told


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        pytest.param("driver: existing, context: prod", [], id="existing with its context"),
        pytest.param("driver: existing", ['FG0125 6:32 existing cluster "a" needs a kubeconfig context'], id="existing without"),
        pytest.param("kubeconfig: .forge/k", ["FG0125 6:24 kubeconfig is only for a cluster with driver: existing"], id="a kubeconfig without the driver"),
        pytest.param("driver: embedded, nodeImage: x", ["FG0125 6:42 nodeImage is only for a KIND cluster, and this one has driver: embedded"], id="a node image on embedded"),
        pytest.param("driver: existing, context: c, kindConfig: {}", ["FG0125 6:54 kindConfig is only for a KIND cluster, and this one has driver: existing"], id="a KIND configuration elsewhere"),
        pytest.param("driver: kind, nodeImage: x, kindConfig: {networking: {}}", [], id="KIND with both"),
        pytest.param("kindConfig: {nodes: 3}", ["FG0104 6:44 kindConfig.nodes must be a list"], id="a count for kind's nodes"),
        pytest.param("nodeImage: x", [], id="a node image where the driver is open"),
    ],
)  # fmt: skip
def test_drivers(cluster: str, expected: list[str]) -> None:
    assert told(f"  clusters: [{{name: a, {cluster}}}]\n") == expected


def test_embedded_has_no_engine_for_kind() -> None:
    head = HEAD.replace("runtime: {}", "runtime: {provider: embedded}")
    assert told("  clusters: [{name: a, driver: kind}]\n", head=head) == [
        "FG0125 6:32 the embedded runtime has no container engine for a KIND cluster"
    ]


FORWARD = "{type: core-dns-forward, zone: x.test, upstreams: [10.0.0.2]}"


@pytest.mark.parametrize(
    "steps",
    [FORWARD, f"{{type: for-each, property: p, steps: [{FORWARD}]}}"],
    ids=["in the stack", "inside for-each"],
)
def test_forwarding_needs_no_shared_network(steps: str) -> None:
    stack = f"  stacks: {{s: {{steps: [{steps}]}}}}\n"
    assert told(stack) == []
    assert told("  network: {crossCluster: true}\n" + stack) == []
    assert [line[:6] for line in told("  network: {crossCluster: yes}\n" + stack)] == ["FG0104"]


def test_a_capture_key_has_no_dots_unless_a_template_has() -> None:
    def keyed(key: str) -> list[str]:
        step = f'{{type: capture, resource: a, jsonpath: "{{.x}}", key: "{key}", timeout: 1s, interval: 1s}}'
        return told(f"  stacks: {{s: {{steps: [{{type: for-each, property: p, steps: [{step}]}}]}}}}\n")

    assert keyed("a-b") == []
    assert keyed("{{ item.name }}") == []
    assert [line[:6] for line in keyed("a.b")] == ["FG0104"]


def test_cross_cluster_networking_on_podman_warns() -> None:
    head = HEAD.replace("runtime: {}", "runtime: {provider: podman}")
    assert [line[:14] for line in told("  network: {crossCluster: true}\n", head=head)] == ["warning FG0127"]
    assert told("  network: {crossCluster: false}\n", head=head) == []


@pytest.mark.parametrize(
    ("network", "fits"),
    [
        pytest.param("subnet: 10.9.0.0/24", True, id="two pools of twenty in 256"),
        pytest.param("subnet: 10.9.0.0/27", False, id="two pools of twenty in 32"),
        pytest.param("subnet: 10.9.0.0/27, loadBalancer: {poolSize: 12}", True, id="24 in pools, 2 nodes, 3 reserved: 29 of 32"),
        pytest.param("subnet: 10.9.0.0/27, loadBalancer: {poolSize: 14}", False, id="28 in pools, 2 nodes, 3 reserved: 33 of 32"),
        pytest.param("subnet: 10.9.0.0/28, loadBalancer: {type: none}", True, id="no pools"),
        pytest.param("crossCluster: true", True, id="a subnet Forge chooses"),
    ],
)  # fmt: skip
def test_the_subnet_must_be_large_enough(network: str, fits: bool) -> None:
    found = told(
        f"  network: {{{network}}}\n  clusters: [{{name: a}}, {{name: b}}, {{name: c, driver: existing, context: x}}]\n"
    )
    assert [line[:15] for line in found] == ([] if fits else ["FG0114 6:21 the"])


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (
            "nodes: {workers: 2}, kindConfig: {nodes: [{}]}",
            "nodes is ignored because kindConfig.nodes is set",
        ),
        ("nodes: {workers: 2}, driver: existing, context: c", "nodes is ignored for an existing cluster"),
        ("driver: embedded, ports: [{host: 1, container: 1}]", "ports is only for a KIND cluster"),
        ("ports: [{host: 1, container: 1}, {host: 1, container: 2}]", 'also taken by "cluster/a"'),
    ],
)
def test_settings_that_cannot_take_effect(settings, message):
    (line,) = told(f"  clusters: [{{name: a, {settings}}}]")
    assert message in line


PORTS = "ports: [{host: 1, container: 1}]"
MAPPING = "{hostPort: 2, containerPort: 2}"


@pytest.mark.parametrize(
    ("ports", "nodes", "warns"),
    [
        pytest.param(PORTS, f"{{extraPortMappings: {MAPPING}}}", True, id="a mapping without its dash"),
        pytest.param(PORTS, f"{{extraPortMappings: [{MAPPING}, '3:3']}}", True, id="Compose's short form"),
        pytest.param(PORTS, "{role: worker}, {extraPortMappings: ['3:3']}", True, id="after a worker"),
        pytest.param(PORTS, f"{{extraPortMappings: [{MAPPING}]}}", False, id="well formed"),
        pytest.param(PORTS, "{extraPortMappings: null}", False, id="empty"),
        pytest.param(PORTS, "{}, {extraPortMappings: ['3:3']}", False, id="another node is left to kind"),
        pytest.param("ports: []", "{extraPortMappings: ['3:3']}", False, id="without ports it is left to kind"),
    ],
)  # fmt: skip
def test_port_mappings_that_the_clusters_ports_replace_get_a_warning(ports, nodes, warns):
    found = told(f"  clusters: [{{name: a, {ports}, kindConfig: {{nodes: [{nodes}]}}}}]")
    assert ["extraPortMappings" in line for line in found] == ([True] if warns else [])
