"""The `namespace` step, and the field of that name on the steps that apply manifests."""

import pytest

from forge.errors import OperationFailed

CREATE = "{type: namespace, name: shop, labels: {mesh: '{{ cluster.name }}'}}"
OBJECTS = """\
{apiVersion: v1, kind: ConfigMap, metadata: {name: plain}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: placed, namespace: %s}}
"""


def test_a_namespace_gets_its_labels(fake):
    lab, cluster = fake
    lab.run(CREATE)
    assert cluster.objects["v1", "Namespace", "", "shop"]["metadata"]["labels"]["mesh"] == "east"


@pytest.mark.parametrize("kind", ["manifest", "template-manifest"])
def test_objects_go_into_the_steps_namespace_and_move_with_it(fake, kind):
    lab, cluster = fake
    lab.write("app.yaml", OBJECTS % "shop")
    lab.run(CREATE, f"{{type: {kind}, path: app.yaml, namespace: shop}}")
    assert cluster.inventory() == {"Namespace shop", "ConfigMap shop/plain", "ConfigMap shop/placed"}

    lab.run(CREATE, f"{{type: {kind}, path: app.yaml}}")
    assert cluster.inventory() == {"Namespace shop", "ConfigMap default/plain", "ConfigMap shop/placed"}


def test_an_object_of_another_namespace_is_refused_as_by_kubectl(fake):
    lab, cluster = fake
    lab.write("app.yaml", OBJECTS % "default")
    with pytest.raises(OperationFailed, match="ConfigMap default/placed is not in the step's namespace"):
        lab.run(CREATE, "{type: manifest, path: app.yaml, namespace: shop}")
    assert cluster.inventory() == {"Namespace shop"}
