"""The guide's patch of a live object, on the CoreDNS that kubeadm installs."""

import json

import pytest
import yaml

from tests.kit.guides import blocks

pytestmark = [pytest.mark.kind, pytest.mark.long]


def test_the_guides_patch_of_coredns_applies_and_is_undone(kind, forge):
    (text,) = (block for block in blocks("docs/guides/forge/stacks.md", "yaml") if "type: patch" in block)
    name = forge.folder.name
    spec = {
        "runtime": {"provider": "docker", "clusterPrefix": name},
        "network": {"loadBalancer": {"type": "none"}},
        "clusters": [{"name": "dev", "nodeImage": kind.node_image, "stacks": ["dns"]}],
        "stacks": {"dns": {"steps": yaml.safe_load(text)}},
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": name}}

    def replicas_after_up():
        (forge.folder / "forge.yaml").write_text(json.dumps(head | {"spec": spec}))
        forge("up")
        assert forge.data("plan")["changes"] == []
        get = (
            "kubectl",
            "--namespace=kube-system",
            "get",
            "deployment/coredns",
            "-ojsonpath={.spec.replicas}",
        )
        return forge("test", "--", *get).stdout

    assert replicas_after_up() == "1"
    spec["clusters"][0]["stacks"] = []
    assert replicas_after_up() == "2"
