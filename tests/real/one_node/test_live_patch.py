"""The guide's patch of a live object, on the CoreDNS that kubeadm installs."""

import json

import pytest
import yaml

from tests.kit.guides import blocks

pytestmark = [pytest.mark.kind, pytest.mark.long]


def test_the_guides_patch_of_coredns_applies_once(kind, forge):
    (text,) = (block for block in blocks("docs/guides/forge/stacks.md", "yaml") if "Corefile" in block)
    name = forge.folder.name
    spec = {
        "runtime": {"provider": "docker", "clusterPrefix": name},
        "network": {"loadBalancer": {"type": "none"}},
        "clusters": [{"name": "dev", "nodeImage": kind.node_image, "stacks": ["dns"]}],
        "stacks": {"dns": {"steps": yaml.safe_load(text)}},
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": name}}
    (forge.folder / "forge.yaml").write_text(json.dumps(head | {"spec": spec}))

    def kubectl(*arguments):
        return forge("test", "--", "kubectl", "--namespace=kube-system", *arguments).stdout

    for _ in range(2):
        forge("up")
        forge("status")
        assert kubectl("get", "configmap/coredns", "-ojsonpath={.data.Corefile}").count("\n    log\n") == 1
    kubectl("rollout", "restart", "deployment/coredns")
    kubectl("rollout", "status", "deployment/coredns", "--timeout=120s")  # CoreDNS accepts the file
