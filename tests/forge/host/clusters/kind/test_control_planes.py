"""A cluster of control planes alone runs pods and announces load balancers."""

from copy import deepcopy

import pytest

from forge.errors import OperationFailed
from forge.host.clusters.kind.control_planes import open_to_pods

ROLE = "node-role.kubernetes.io/control-plane"
EXCLUDED = "node.kubernetes.io/exclude-from-external-load-balancers"
USERS_TAINT = {"key": "gpu", "effect": "NoSchedule"}


def control_plane(name):
    taints = [{"key": ROLE, "effect": "NoSchedule"}, USERS_TAINT]
    return {"metadata": {"name": name, "labels": {ROLE: "", EXCLUDED: ""}}, "spec": {"taints": taints}}


class Nodes:
    """An API that answers the first writes with a conflict."""

    def __init__(self, *nodes, conflicts=0):
        self.nodes = {node["metadata"]["name"]: node for node in nodes}
        self.conflicts = conflicts

    def get(self, _path):
        return 200, {"items": deepcopy(list(self.nodes.values()))}

    def put(self, path, node):
        self.conflicts -= 1
        if self.conflicts >= 0:
            return 409, None
        self.nodes[path.rpartition("/")[2]] = node
        return 200, node


@pytest.mark.parametrize("conflicts", [0, 4])
def test_only_kubeadms_taint_and_label_are_removed(conflicts):
    api = Nodes(*map(control_plane, "abc"), conflicts=conflicts)
    open_to_pods(api, "east")
    assert [node["spec"]["taints"] for node in api.nodes.values()] == [[USERS_TAINT]] * 3
    assert [node["metadata"]["labels"] for node in api.nodes.values()] == [{ROLE: ""}] * 3


def test_a_cluster_with_a_worker_is_left_alone():
    api = Nodes(control_plane("a"), {"metadata": {"name": "w"}})
    open_to_pods(api, "east")
    assert api.nodes["a"] == control_plane("a")


def test_lasting_conflicts_are_an_error():
    with pytest.raises(OperationFailed) as failed:
        open_to_pods(Nodes(*map(control_plane, "ab"), conflicts=1000), "east")
    assert (failed.value.code, failed.value.why) == ("FG0703", "its API answered with 409")
