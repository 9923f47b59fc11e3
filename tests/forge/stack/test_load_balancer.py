"""Only the first step that may need MetalLB waits for it."""

import pytest

from forge.host.files import LabFiles
from forge.kinds.load_balancer import METALLB
from forge.plan.resources import BalancerResource
from forge.plan.values import Desired, Key, Need
from forge.spec.load import load_text
from forge.stack.dependencies import with_dependencies
from forge.stack.flatten import flatten

FILE = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: docker}
  clusters: [{name: east, stacks: [app]}]
  stacks: {app: {steps: [%s, {type: exec, command: [date]}]}}
  services: [{name: web, image: "app:1", after: [east/app]}]
"""
CAPTURE = "{type: capture, resource: service/x, jsonpath: '%s', key: ip, timeout: 5s, interval: 1s}"
BALANCER, WEB = Key("balancer", "east"), Key("service", "web")


@pytest.mark.parametrize(
    ("step", "waits"),
    [
        ("{type: manifest, path: service.yaml}", False),
        ("{type: configmap, name: a, data: {a: b}}", False),
        (CAPTURE % "{.spec.clusterIP}", False),
        (CAPTURE % "{.status.loadBalancer.ingress[0].ip}", True),
        ("{type: manifest, path: pools}", True),
        ("{type: template-manifest, path: pools/pool.yaml}", True),
        ("{type: manifest, path: written-later.yaml}", True),
        ("{type: configmap, name: a, namespace: metallb-system, data: {a: b}}", True),
        ("{type: wait, resource: deployment/x, condition: available, timeout: 5s}", True),
        ("{type: kustomize, path: pools}", True),
    ],
)
def test_which_step_waits(tmp_path, step, waits):
    (tmp_path / "service.yaml").write_text("kind: Service\nspec: {type: LoadBalancer}\n")
    (tmp_path / "pools").mkdir()
    (tmp_path / "pools" / "pool.yaml").write_text("apiVersion: metallb.io/v1beta1\n")
    spec = load_text(FILE % step).environment
    steps = flatten(spec)
    resources = (*steps, (WEB, None), (BALANCER, BalancerResource("east", "10.0.0.1-10.0.0.9", METALLB)))
    desired = {key: Desired(key, "", "f", resource) for key, resource in resources}
    ordered = with_dependencies(spec, desired, steps, LabFiles(tmp_path, tmp_path / ".forge"))
    assert [key for key, d in ordered.items() if Need(BALANCER) in d.needs] == [
        steps[0 if waits else 1][0],
        WEB,
    ]
