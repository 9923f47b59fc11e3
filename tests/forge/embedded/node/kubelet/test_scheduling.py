"""Scheduling predicates on the single node."""

from typing import Any

import pytest

from forge.embedded.node.kubelet.scheduling import unschedulable_reason

TAINT = {"key": "k", "value": "v", "effect": "NoSchedule"}


def node(*taints: dict[str, Any], **spec: Any) -> dict[str, Any]:
    return {"metadata": {"labels": {"zone": "a", "cores": "8"}}, "spec": {"taints": list(taints), **spec}}


def affinity(operator: str, *values: str, key: str = "zone") -> dict[str, Any]:
    terms = [{"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    return {"affinity": {"nodeAffinity": required}}


@pytest.mark.parametrize(
    ("spec", "where", "why"),
    [
        pytest.param({}, node(), "", id="a plain pod"),
        pytest.param({}, node(TAINT), "untolerated taint {k: v}", id="a taint"),
        pytest.param({"tolerations": [{"key": "k", "value": "v"}]}, node(TAINT), "", id="a tolerated taint"),
        pytest.param({"tolerations": [{"operator": "Exists"}]}, node(TAINT), "", id="everything tolerated"),
        pytest.param(
            {"tolerations": [{"key": "k", "value": "v", "effect": "NoExecute"}]},
            node(TAINT),
            "untolerated taint",
            id="tolerated for another effect",
        ),
        pytest.param(
            {}, node({"key": "k", "effect": "PreferNoSchedule"}), "", id="a taint that only prefers"
        ),
        pytest.param({}, node(unschedulable=True), "unschedulable", id="a cordoned node"),
        pytest.param({"nodeSelector": {"zone": "b"}}, node(), "affinity/selector", id="another zone wanted"),
        pytest.param({"nodeSelector": {"zone": "a"}}, node(), "", id="this zone wanted"),
        pytest.param(affinity("NotIn", "a"), node(), "affinity/selector", id="anywhere but here"),
        pytest.param(affinity("In", "a", "b"), node(), "", id="one of two zones"),
        pytest.param(
            {"schedulerName": "mine"},
            node(),
            "only accept pods from default-scheduler",
            id="somebody else's pod",
        ),
    ],
)
def test_scheduling_predicates(spec: dict[str, Any], where: dict[str, Any], why: str) -> None:
    found = unschedulable_reason({"spec": spec}, where)
    assert bool(found) == bool(why)
    assert why in found


@pytest.mark.parametrize(
    ("spec", "fits"),
    [
        pytest.param(affinity("Gt", "7", key="cores"), True, id="above the bound"),
        pytest.param(affinity("Gt", "8", key="cores"), False, id="not above the bound"),
        pytest.param(affinity("Lt", "10", key="cores"), True, id="below the bound as a number"),
        pytest.param(affinity("Lt", "8", key="cores"), False, id="not below the bound"),
        pytest.param(affinity("Lt", "8", key="disks"), False, id="a missing label"),
        pytest.param(affinity("Gt", "1"), False, id="a label that is no number"),
        pytest.param(affinity("Gt", "few", key="cores"), False, id="a bound that is no number"),
        pytest.param(affinity("Gt", key="cores"), False, id="no bound"),
        pytest.param(affinity("Gt", "1", "2", key="cores"), False, id="two bounds"),
        pytest.param(affinity("gt", "1", key="cores"), False, id="an unknown operator"),
    ],
)
def test_node_affinity_compares_numbers(spec: dict[str, Any], fits: bool) -> None:
    assert (unschedulable_reason({"spec": spec}, node()) == "") == fits
