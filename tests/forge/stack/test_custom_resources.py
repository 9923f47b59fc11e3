"""A custom resource is judged as kstatus would judge it."""

import pytest

from forge.plan.patience import Clock, Decision, Expectation, decide
from forge.stack.custom_resources import is_custom, judge_resource


def having(**conditions):
    return {"conditions": [{"type": name, "status": status} for name, status in conditions.items()]}


@pytest.mark.parametrize(
    ("status", "state"),
    [
        (None, "ready"),
        ("a text", "ready"),
        ({"phase": "Failed", "conditions": {"Ready": "False"}}, "ready"),
        (having(Available="False"), "ready"),
        (having(Ready="True", Stalled="False", Reconciling="False"), "ready"),
        (having(Ready="False"), "not ready"),
        (having(Ready="Unknown"), "not ready"),
        (having(Ready="True", Reconciling="True"), "not ready"),
        (having(Ready="False", Stalled="True"), "failed"),
        (having(Ready="True") | {"observedGeneration": 2}, "ready"),
        (having(Ready="True") | {"observedGeneration": 1}, "not ready"),
        (having(Stalled="True") | {"observedGeneration": 1}, "not ready"),
        ({"observedGeneration": "a hash"}, "ready"),
    ],
    ids=str,
)
def test_a_status(status, state):
    assert judge_resource({"metadata": {"generation": 2}, "status": status}).state == state


def test_a_group_below_k8s_io_may_be_a_custom_one():
    versions = ("v1", "apps/v1", "networking.k8s.io/v1", "gateway.networking.k8s.io/v1", "example.test/v1")
    assert list(map(is_custom, versions)) == [False, False, False, True, True]


@pytest.mark.parametrize(("kind", "state"), [("GridSite", "ready"), ("GridNetwork", "not ready")])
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
