"""Only the first step that may need MetalLB waits for it."""

import pytest

from forge.host.files import LabFiles
from forge.kinds.load_balancer import METALLB
from forge.plan.resources import BalancerResource
from forge.plan.values import Desired, Key, Need
from forge.stack.order.dependencies import with_dependencies
from forge.stack.order.flatten import flatten
from tests.forge.spec.reading import load_text

FILE = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: docker}
  clusters: [{name: east, stacks: [app], properties: {l: [x]}}]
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
        ("{type: for-each, property: l, steps: [{type: manifest, path: service.yaml}]}", False),
        ("{type: for-each, property: l, steps: [{type: manifest, path: pools}]}", True),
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


@pytest.mark.parametrize(
    ("more", "before"), [("", 2), (CAPTURE % "{.status.loadBalancer}", 2), ("{type: kustomize, path: k}", 3)]
)
def test_a_custom_cni_is_installed_before_metallb(more, before):
    cni = "{type: helm, release: cni, chart: c, version: '1'}, {type: wait, resource: ds/cni, condition: available, timeout: 5s}"
    text = (FILE % "{type: exec, command: [app]}").replace(
        "stacks: {", f"stacks: {{cni: {{steps: [{cni}, {more}]}}, "
    )
    text = text.replace(
        "stacks: [app]", "stacks: [cni, app], kindConfig: {networking: {disableDefaultCNI: true}}"
    )
    spec = load_text(text).environment
    steps = flatten(spec)
    resources = (*steps, (BALANCER, BalancerResource("east", "10.0.0.1-10.0.0.9", METALLB)))
    ordered = with_dependencies(spec, {key: Desired(key, "", "f", r) for key, r in resources}, steps)
    assert Need(steps[before - 1][0]) in ordered[BALANCER].needs
    assert [key for key, d in ordered.items() if Need(BALANCER) in d.needs] == [steps[before][0]]
