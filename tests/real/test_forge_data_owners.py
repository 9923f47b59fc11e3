"""An object holds data if Kubernetes would delete a claim or a Namespace with it."""

import json
from itertools import pairwise

import pytest

from tests.real.stack_lab import MANIFEST, MAP

pytestmark = pytest.mark.apiserver

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
KINDS = {
    "ConfigMap": {"apiVersion": "v1"},
    "Role": {"apiVersion": "rbac.authorization.k8s.io/v1"},
    "ClusterRole": {"apiVersion": "rbac.authorization.k8s.io/v1"},
    "Pod": {"apiVersion": "v1", "spec": {"containers": [{"name": "c", "image": "i"}]}},
    "PersistentVolumeClaim": {"apiVersion": "v1", "spec": CLAIM},
    "Namespace": {"apiVersion": "v1"},
}


def manifest(kind, owner=None):
    metadata = {"name": "NS-it"}
    if kind not in ("ClusterRole", "Namespace"):
        metadata["namespace"] = "NS"
    if owner:
        metadata["ownerReferences"] = [owner]
    return json.dumps({**KINDS[kind], "kind": kind, "metadata": metadata})


def reference(lab, kind):
    uid = lab.get(f"{kind}/{lab.namespace}-it", ".metadata.uid")
    return {"apiVersion": KINDS[kind]["apiVersion"], "kind": kind, "name": "NS-it", "uid": uid}


def drop_the_first_owner(lab, chain):
    """The lab applies the first kind. Each further one is made outside it, owned by the one before."""
    kinds = chain.split()
    lab.write("m.yaml", manifest(kinds[0]))
    lab.up(MANIFEST)
    lab.run("kubectl wait --for=create serviceaccount/default --timeout=90s")
    for owner, kind in pairwise(kinds):
        lab.write("owned.json", manifest(kind, reference(lab, owner)))
        lab.run(f"kubectl create -f {lab.forge.folder}/owned.json")
    lab.write("m.yaml", MAP % ("other", "one"))
    return kinds[0]


@pytest.mark.parametrize(
    "chain",
    [
        pytest.param("Role PersistentVolumeClaim", marks=pytest.mark.long),
        pytest.param("ConfigMap PersistentVolumeClaim", marks=pytest.mark.long),
        "ClusterRole Role PersistentVolumeClaim",
        "ClusterRole Namespace",
    ],
)
def test_pruning_an_owner_of_data_is_announced_and_left_to_up(lab, chain):
    kind = drop_the_first_owner(lab, chain)
    assert "FG0874" in lab.forge("stack", "apply", "east", "app", check=2).stderr
    assert reference(lab, kind)["uid"]
    assert f"may delete the data in {kind} " in lab.forge("plan").stdout
    lab.forge("up", "--delete-data")
    assert not reference(lab, kind)["uid"]


def test_an_ephemeral_volume_is_no_data(lab):
    kind = drop_the_first_owner(lab, "Role Pod PersistentVolumeClaim")
    lab.forge("stack", "apply", "east", "app")
    assert not reference(lab, kind)["uid"]
