"""A custom resource is judged by the conventions of kstatus, and is ready only on evidence."""

import pytest
import yaml

from forge.plan.patience import Clock, Decision, Expectation, decide
from forge.stack.conditions import parse_condition
from forge.stack.custom_resources import is_custom, judge_resource
from tests.forge.kit.operands import database


def having(**conditions):
    return {"conditions": [{"type": name, "status": status} for name, status in conditions.items()]}


def true_at(**generations):
    return {
        "conditions": [
            {"type": name, "status": "True", "observedGeneration": seen} for name, seen in generations.items()
        ]
    }


@pytest.mark.parametrize(
    ("status", "state"),
    [
        (None, "not judged"),
        ("a text", "not judged"),
        ({"phase": "Failed", "conditions": {"Ready": "False"}}, "not judged"),
        (having(Available="False"), "not judged"),
        (having(Ready="True", Stalled="False", Reconciling="False"), "ready"),
        (having(Ready="False"), "not ready"),
        (having(Synced="True", Ready="False"), "not ready"),
        (having(Ready="Unknown"), "not ready"),
        (having(Ready="True", Reconciling="True"), "not ready"),
        (having(Ready="False", Stalled="True"), "failed"),
        (having(Ready="True") | {"observedGeneration": 2}, "ready"),
        (having(Ready="True") | {"observedGeneration": 1}, "not ready"),
        (having(Stalled="True") | {"observedGeneration": 1}, "not ready"),
        ({"observedGeneration": "a hash"}, "not judged"),
        (having(Available="True"), "not judged"),
        (true_at(Ready=2), "ready"),
        (true_at(Ready=1), "not ready"),
        (true_at(Ready=1) | {"observedGeneration": 2}, "not ready"),
        (true_at(Stalled=1), "not ready"),
        (true_at(Ready=2, Stalled=1, Reconciling=1), "ready"),
    ],
    ids=str,
)
def test_a_status(status, state):
    assert judge_resource({"metadata": {"generation": 2}, "status": status}).state == state


def test_a_group_below_k8s_io_may_be_a_custom_one():
    versions = ("v1", "apps/v1", "networking.k8s.io/v1", "gateway.networking.k8s.io/v1", "example.test/v1")
    assert list(map(is_custom, versions)) == [False, False, False, True, True]


@pytest.mark.parametrize(("kind", "state"), [("GridSite", "not judged"), ("GridNetwork", "not ready")])
def test_a_site_that_is_not_probed_does_not_hold_up_a_grid_lab(kind, state):
    head = {"apiVersion": "grid.praxis-proxy.io/v1alpha1", "kind": kind, "metadata": {}}
    assert judge_resource(head | {"status": having(Ready="False")}).state == state


@pytest.mark.parametrize(
    ("now", "decision"), [(13, Decision.WAIT), (15, Decision.FAIL_UNLESS_OTHERS_START), (600, Decision.FAIL)]
)
def test_an_operator_that_has_just_come_up_gets_time_to_mend_a_failure(now, decision):
    stalled = judge_resource({"metadata": {}, "status": having(Stalled="True")})
    clock = Clock(now, began=0, timeout_at=600, quiet_at=10)
    assert decide(stalled, Expectation(repair_s=4), clock) is decision


@pytest.mark.parametrize(
    "place", [lambda status: status, lambda status: {"parents": [status]}], ids=["its own", "by parent"]
)
def test_the_suggested_step_judges_the_conditions(place):
    refused = database("db") | {"status": place(having(Accepted="True", Programmed="False"))}
    working = database("db") | {"status": place(having(Accepted="True", Programmed="True"))}
    remark = judge_resource(refused).remark
    assert "Programmed is False" in remark
    step = yaml.safe_load(remark.partition("such as ")[2])
    assert step["resource"] == "database.example.test/db"
    states = [
        judge_resource(one, lambda _: [parse_condition(step["condition"])]).state
        for one in (refused, working)
    ]
    assert states == ["not judged", "ready"]


@pytest.mark.parametrize(
    ("reason", "state"),
    [("ReconcileError", "not judged"), ("ScalerNotActive", "ready"), ("NoError", "ready")],
)
def test_a_false_condition_beside_ready(reason, state):
    status = having(Ready="True", Other="False")
    status["conditions"][1]["reason"] = reason
    assert judge_resource({"metadata": {}, "status": status}).state == state


@pytest.mark.parametrize(
    ("subresource", "generation", "edited_at", "state"),
    [
        pytest.param("", 2, "10:00", "ready", id="the report itself raised the generation"),
        pytest.param("", 3, "10:00", "not ready", id="so did an edit"),
        pytest.param("", 2, "10:01", "not ready", id="the edit came last"),
        pytest.param("status", 2, "10:00", "not ready", id="a subresource raises none"),
    ],
)
def test_a_crd_without_a_status_subresource(subresource, generation, edited_at, state):
    edit = {"time": f"2026-01-01T{edited_at}:00Z", "fieldsV1": {"f:spec": {}}}
    report = {"time": "2026-01-01T10:00:00Z", "fieldsV1": {"f:status": {"f:conditions": {}}}}
    managers = [edit, report | {"subresource": subresource}]
    resource = database("db") | {"status": true_at(Ready=1)}
    resource["metadata"] |= {"generation": generation, "managedFields": managers}
    assert judge_resource(resource).state == state


def test_a_resource_that_is_being_deleted_is_not_ready():
    resource = {"metadata": {"deletionTimestamp": "2027-01-01T00:00:00Z"}, "status": having(Ready="True")}
    assert judge_resource(resource).state == "not ready"
