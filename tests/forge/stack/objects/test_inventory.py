"""Listing the objects that steps declare, without running them."""

from dataclasses import replace
from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.plan.facts import RuntimeFacts
from forge.plan.objects import ObjectRef
from forge.plan.resources import StepResource
from forge.stack import step_kind as kind
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.objects.inventory import StepInventory, build_inventory
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.stack.step_lab import StepLab

OBJECT = "apiVersion: {}\nkind: {}\nmetadata: {{name: {}}}\n"


@pytest.fixture
def lab(tmp_path: Path) -> StepLab:
    lab = StepLab(tmp_path, lambda name: FakeKube(FakeCluster(), name))
    lab.tools = OfflineTools()
    lab.write("d/a.yaml", OBJECT.format("v1", "Secret", "a"))
    lab.write("d/b.yaml", OBJECT.format("lab.test/v1", "Widget", "b"))
    lab.write("t.yaml", OBJECT.format("v1", "ConfigMap", '"t-{{ cluster.name }}"'))
    lab.write("c.yaml", OBJECT.format("v1", "ConfigMap", '"c-{{ captures.east.x }}"'))
    return lab


class OfflineTools:
    """Downloads one Namespace, and fails every command."""

    def download(self, url, sha256, *, cancel) -> bytes:
        return OBJECT.format("v1", "Namespace", "from-url").encode()

    def run(self, argv, **options):
        raise OperationFailed("FG0740", "kubectl says no")


def found(lab: StepLab, *steps: str) -> StepInventory:
    desired = kind.desire(
        lab.spec(*steps), replace(lab.context(), facts=RuntimeFacts(pools={"east": ("a-b",)}))
    )
    resources = [d.resource for d in desired if isinstance(d.resource, StepResource)]
    return build_inventory(resources, lab, lab.cancel, DefaultNamespaces())


CAPTURE = '{type: capture, resource: svc/a, jsonpath: "{.x}", key: x, timeout: 1s, interval: 1s}'


@pytest.mark.parametrize(
    ("step", "objects"),
    [
        ("{type: manifest, path: d}", {("", "Secret", "", "a"), ("lab.test", "Widget", "", "b")}),
        ("{type: template-manifest, path: t.yaml}", {("", "ConfigMap", "", "t-east")}),
        ("{type: deployment, name: w, image: i}", {("apps", "Deployment", "default", "w")}),
        ("{type: service, name: w, port: 1, namespace: n}", {("", "Service", "n", "w")}),
        ("{type: configmap, name: c}", {("", "ConfigMap", "default", "c")}),
        ("{type: secret, name: s}", {("", "Secret", "default", "s")}),
        ("{type: exec, command: [x]}", set()),
        (
            "{type: metallb-auto-pool, name: p}",
            {
                ("metallb.io", "IPAddressPool", "metallb-system", "p"),
                ("metallb.io", "L2Advertisement", "metallb-system", "p-l2"),
            },
        ),
        (f"{{type: url, url: 'https://x/', sha256: {'0' * 64}}}", {("", "Namespace", "", "from-url")}),
        ("{type: configmap, name: c, when: 'a == b'}", set()),
        (
            "{type: for-each, property: zones, steps: [{type: template-manifest, path: t.yaml}]}",
            {("", "ConfigMap", "", "t-east")},
        ),
    ],
    ids=lambda value: value.split(",")[0].removeprefix("{type: ") if isinstance(value, str) else "",
)
def test_objects_declared_by_a_step(lab: StepLab, step: str, objects: set[tuple[str, str, str, str]]) -> None:
    inventory = found(lab, step)
    assert objects <= inventory.objects
    assert (len(set(inventory.refs)), inventory.unknown) == (len(objects), ())


def test_unresolvable_steps_are_reported_by_type(lab: StepLab) -> None:
    steps = (
        CAPTURE,
        "{type: template-manifest, path: c.yaml}",
        "{type: kustomize, path: d}",
        "{type: configmap, name: c}",
    )
    assert [step.type for step in found(lab, *steps).unknown] == ["template-manifest", "kustomize"]


@pytest.mark.parametrize(
    ("ref", "expected"),
    [
        (ObjectRef("v1", "Secret", "default", "a"), True),
        (ObjectRef("v1", "Secret", "elsewhere", "a"), False),
        (ObjectRef("lab.test/v2", "Widget", "default", "b"), True),
        (ObjectRef("lab.test/v1", "Widget", "", "b"), True),
        (ObjectRef("other.test/v1", "Widget", "default", "b"), False),
    ],
)
def test_object_identity_ignores_the_api_version(lab: StepLab, ref: ObjectRef, expected: bool) -> None:
    assert found(lab, "{type: manifest, path: d}").has(ref) is expected
