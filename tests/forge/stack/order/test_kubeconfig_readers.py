"""A service that reads a file of `spec.kubeconfigs` starts after its cluster, and is replaced with it."""

import pytest

from forge.plan.values import Desired, Key, Need
from forge.stack.order.dependencies import with_dependencies
from tests.forge.spec.reading import HEAD, load_text

HUB, OPERATOR = Key("cluster", "hub"), Key("service", "operator")
MOUNT = "volumes: [{source: ./build/hub, target: /config}]"
LAB = """\
  clusters: [{name: hub}, {name: spoke}]
  kubeconfigs: [{path: build/hub, clusters: [hub]}, {path: build/spoke, clusters: [spoke]}]
  services: [{name: operator, %s}]
"""


@pytest.mark.parametrize(
    ("fields", "clusters"),
    [
        (f"image: operator, {MOUNT}", [HUB]),
        (f"image: operator, env: {{API: '{{{{ clusters.hub.apiServer }}}}'}}, {MOUNT}", [HUB]),
        ("command: manager --kubeconfig=build/hub", [HUB]),
        ("command: [sh, -c, 'KUBECONFIG=$PWD/build/hub manager']", [HUB]),
        ("command: manager, env: {KUBECONFIG: 'mine:build/hub'}", [HUB]),
        ("command: manager --kubeconfig ../build/hub, workingDir: cmd", [HUB]),
        ("command: manager --kubeconfig build/hub, workingDir: cmd", []),
        ("image: operator, args: [--kubeconfig, build/hub]", []),
    ],
)
def test_a_service_waits_for_the_cluster_of_its_file_and_is_replaced_with_it(fields, clusters):
    spec = load_text(HEAD + LAB % fields).environment
    desired = {key: Desired(key, key.name, "f", None) for key in (HUB, Key("cluster", "spoke"), OPERATOR)}
    operator = with_dependencies(spec, desired, [])[OPERATOR]
    assert list(operator.needs) == list(map(Need, clusters))
    assert list(operator.replaces_with) == clusters
