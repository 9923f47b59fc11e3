"""The rule for a worker that has gone quiet."""

import pytest

from forge.drill.steady import Flow, Sample, quiet_flows, rates, regular_pairs, steady_flows
from forge.plan.faults.calls import Call, CallActivity, CallSnapshot
from tests.forge.fault_run.graphs import graph

FLOW = Flow("worker", "db", 80)


def seconds(*sent):
    return [{FLOW: rate} for rate in sent]


@pytest.mark.parametrize(
    ("baseline", "expected"),
    [
        pytest.param((20, 20, 0, 20, 20, 40), {FLOW: 20}, id="five seconds of six"),
        pytest.param((20, 0, 20, 0, 20, 20), {}, id="a slow client is not watched"),
        pytest.param((20, 20, 20), {}, id="too few samples"),
    ],
)
def test_a_steady_client(baseline, expected):
    assert steady_flows(seconds(*baseline)) == expected


@pytest.mark.parametrize(
    ("later", "is_quiet"),
    [
        pytest.param((2, 2, 2, 2), False, id="a tenth is enough"),
        pytest.param((0,) * 15 + (9, 9, 0, 9, 9), False, id="after a slow back-off"),
        pytest.param((90, 90, 90, 0, 1, 0, 0, 1), True, id="a burst of reconnection"),
        pytest.param((1,) * 30, True, id="only heartbeats"),
    ],
)
def test_a_quiet_client(later, is_quiet):
    assert quiet_flows({FLOW: 20}, seconds(*later)) == ([FLOW] if is_quiet else [])


def test_replicas_are_summed_and_members_and_this_machine_are_not():
    calls = "worker-1>db-1 worker-2>db-2 etcd-1>etcd-2 machine/host>db-1"

    def sample(at, packets):
        counted = {Call(*text.split(">"), 80): CallActivity(packets=packets) for text in calls.split()}
        return Sample(at, CallSnapshot(counted))

    assert rates([sample(0, 5), sample(2, 15)], graph(calls)) == [{FLOW: 10}]


@pytest.mark.parametrize(("sent", "is_regular"), [("101101", True), ("011010", True), ("110001", False)])
def test_a_regular_caller_calls_in_each_third_of_the_baseline(sent, is_regular):
    baseline = [{FLOW: 1} if second == "1" else {} for second in sent]
    assert regular_pairs(baseline) == ({("worker", "db")} if is_regular else set())
