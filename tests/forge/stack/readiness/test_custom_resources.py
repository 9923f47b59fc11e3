"""A custom resource is judged by the conventions of kstatus, and is ready only on evidence."""

import pytest

from forge.plan.readiness.patience import Clock, Decision, Expectation, decide
from forge.stack.readiness.conditions import parse_condition
from forge.stack.readiness.custom_resources import AwaitedState, is_custom, judge_resource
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
def test_every_condition_is_named_and_none_is_recommended(place):
    status = having(NotReady="True", Programmed="False")
    status["conditions"][0]["message"] = "unsupported version"
    remark = judge_resource(database("db") | {"status": place(status) | {"phase": "New"}}).remark
    assert remark == (
        "not judged: it has no Ready condition; NotReady is True (unsupported version); Programmed is False; "
        "its phase is New; add a `wait` step that says what ready means"
    )


BY_PARENT = 'jsonpath={.status.parents[0].conditions[?(@.type=="Accepted")].status}=True'


@pytest.mark.parametrize(
    ("condition", "status", "if_lasting", "otherwise"),
    [
        ("Programmed", having(Programmed="True"), "ready", "ready"),
        ("Programmed", having(Programmed="False"), "not ready", "not judged"),
        ("Programmed", true_at(Programmed=1), "not ready", "not judged"),
        ("Programmed", None, "not ready", "not judged"),
        ("Programmed", having(Programmed="False", Ready="True"), "not ready", "ready"),
        ("Programmed", having(Programmed="True", Ready="False"), "not ready", "not ready"),
        ("Programmed", having(Programmed="True", Stalled="True"), "failed", "failed"),
        ("example.test/app-ready", having(**{"example.test/app-ready": "True"}), "ready", "ready"),
        (BY_PARENT, {"parents": [true_at(Accepted=2, Other=1)]}, "ready", "ready"),
        (BY_PARENT, {"parents": [true_at(Accepted=1, Other=2)]}, "not ready", "not judged"),
        ("jsonpath={.metadata.generation}=2", None, "not judged", "not judged"),
    ],
    ids=str,
)
def test_a_status_beside_a_wait_step(condition, status, if_lasting, otherwise):
    resource = database("db") | {"metadata": {"name": "db", "generation": 2}, "status": status}
    states = [AwaitedState(parse_condition(condition), is_lasting) for is_lasting in (True, False)]
    assert [judge_resource(resource, state).state for state in states] == [if_lasting, otherwise]


@pytest.mark.parametrize(
    ("path", "seen", "is_met"),
    [(".status.size", 2, True), (".status.size", 1, False), (".spec.size", 1, True)],
)
def test_a_value_in_an_older_status_proves_nothing(path, seen, is_met):
    resource = {
        "metadata": {"generation": 2},
        "spec": {"size": 3},
        "status": {"size": 3, "observedGeneration": seen},
    }
    assert AwaitedState(parse_condition(f"jsonpath={{{path}}}=3")).is_met_by(resource) is is_met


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
