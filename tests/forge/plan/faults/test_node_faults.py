"""The order in which faults on nodes end."""

import pytest

from forge.plan.faults.node_faults import with_nodes_first
from forge.plan.faults.records import Fault, FaultMode
from forge.plan.values import Desired, Key

NODE = Fault("dev/node/dev-worker", FaultMode.PAUSE, 0)
POD = Fault("dev/node/deployment/web", FaultMode.PAUSE, 0)
CLUSTER = Fault("cluster/dev", FaultMode.PARTITION, 0)
ELSEWHERE = Fault("west/shop/deployment/web", FaultMode.PAUSE, 0)
FAULTS = (NODE, POD, CLUSTER, ELSEWHERE)
LOAD = Key("load", "dev/app")


@pytest.mark.parametrize(
    ("only", "waiting"),
    [
        pytest.param((), {POD.key, CLUSTER.key, LOAD}, id="up"),
        pytest.param((NODE.key, POD.key), {POD.key, CLUSTER.key, LOAD}, id="a restore of both"),
        pytest.param((POD.key,), set(), id="a restore of the pod leaves the node's fault"),
    ],
)
def test_the_work_in_a_cluster_waits_for_its_nodes(only, waiting):
    keys = [*(fault.key for fault in FAULTS), LOAD, Key("cluster", "dev"), Key("load", "west/app")]
    desired = with_nodes_first(FAULTS, {key: Desired(key, key.name, "", None) for key in keys}, only)
    needs = {key: [need.key for need in one.needs] for key, one in desired.items() if one.needs}
    assert needs == {key: [NODE.key] for key in waiting}
