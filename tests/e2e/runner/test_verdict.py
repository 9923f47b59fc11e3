"""Only requests in flight at a killed process may fail, and every time has a bound."""

import pytest

from e2e.bounds import Bound, LabTimings, default_bound
from e2e.runner.observations import ProviderKill, TrafficSample
from e2e.runner.verdict import failed_requests, judge_times, judge_traffic, with_evidence
from forge.api import FaultSpan, MeasuredTime, parse_bounds
from forge.api.evidence import HOLD_LONGER

KILL = ProviderKill("east-a", at=10.0, gone_by=11.0)


def failed(at, took_s=0.1, status=502, cluster="east-a", error="upstream_reset"):
    return TrafficSample(at, took_s, status, f"id-{at}", error, cluster)


@pytest.mark.parametrize("at", [9.95, 10.5, 10.95])
def test_a_request_in_flight_at_the_kill_passes_and_is_listed(at):
    verdict = judge_traffic([failed(at)], [KILL], 0)
    assert verdict.ok
    assert verdict.evidence[-1].claim == f"request id-{at}"
    assert (
        verdict.evidence[-1].seen == "502 upstream_reset from east-a, in flight when the provider was killed"
    )


@pytest.mark.parametrize(
    ("sent", "kills"),
    [
        pytest.param(failed(10.5), [], id="nothing was killed"),
        pytest.param(failed(9.8), [KILL], id="ended before the kill"),
        pytest.param(failed(11.01), [KILL], id="sent after the kill"),
        pytest.param(failed(10.5, cluster="east-b"), [KILL], id="another provider"),
        pytest.param(failed(10.5, cluster=""), [KILL], id="not in the edge's log"),
        pytest.param(failed(10.5, error="upstream_connect_failed"), [KILL], id="never reached the provider"),
        pytest.param(failed(10.5, status=0, error="TimeoutError"), [KILL], id="no response from the edge"),
    ],
)
def test_any_other_failure_fails_the_scenario(sent, kills):
    assert judge_traffic([sent], kills, 0).fault.startswith("1 of 1 requests failed")


def test_a_slow_kill_command_does_not_excuse_requests_sent_after_the_first_failure():
    failures = failed_requests([failed(10.3), failed(10.1), failed(10.15)], [KILL])
    assert [failure.in_flight for failure in failures] == [True, True, False]


def test_no_traffic_is_a_failure():
    assert not judge_traffic([], [], 0).ok


@pytest.mark.parametrize(
    ("seconds", "fault"),
    [
        (2.0, ""),
        (2.1, "drain took 2.100 s, over its bound of 2 s"),
        (-0.1, "drain is negative (-0.100 s): the components' clocks disagree"),
    ],
)
def test_every_measurement_is_compared_with_its_bound(seconds, fault):
    assert judge_times([MeasuredTime("drain", seconds, 2), MeasuredTime("drain", 1, 2)], 0).fault == fault


def test_default_bounds_follow_the_lab():
    quick, slow = LabTimings(1, 1, 1, 1, 1), LabTimings(2, 3, 4, 9, 5)
    growth = {name: default_bound(name, slow) - default_bound(name, quick) for name in Bound}
    expected = {"convergence": 1, "recovery": 2, "takeover": 3, "rejoin": 3, "unready": 4}
    assert {name: seconds for name, seconds in growth.items() if seconds} == expected


def test_the_last_value_of_a_bound_wins():
    assert parse_bounds(["drain=1", "request=0.5", "drain=2"]) == {"drain": 2, "request": 0.5}


@pytest.mark.parametrize(
    ("span", "crashes", "problem"),
    [
        pytest.param(FaultSpan("a", "kill a", 0, 1, 3, 4), "", "", id="a request met it"),
        pytest.param(FaultSpan("a", "kill a", 0, 1, 1.5, 4), "", f"no request was sent while `kill a` was in effect; {HOLD_LONGER}", id="none did"),
        pytest.param(FaultSpan("a", "kill a", 0, 1, lapse="it runs"), "", "`kill a` did not last: it runs", id="it lapsed"),
        pytest.param(FaultSpan("a", "kill a", 0, float("inf")), "", "`kill a` never took effect", id="it never began"),
        pytest.param(FaultSpan("a", "kill a", 0, 1), "b exited", "b exited", id="another service crashed"),
    ],
)  # fmt: skip
def test_the_traffic_passes_only_with_evidence(span, crashes, problem):
    sent = [TrafficSample(2, 0.1, 200, "one")]
    verdict = with_evidence(judge_traffic(sent, [], 5), sent, [span], crashes, due=10)
    assert verdict.fault == problem
    assert verdict.evidence[-1].seen == "1 of 10 requests were sent"


@pytest.mark.parametrize(("due", "is_short"), [(5, False), (6, True)])
def test_traffic_of_which_every_failure_is_excused_still_needs_a_success(due, is_short):
    sent = [failed(10.5)] * 4
    verdict = with_evidence(judge_traffic(sent, [KILL], 5), sent, [], "", due)
    assert verdict.fault == "no background request succeeded"
    assert (verdict.evidence[-1].claim == "the rate was not reached") == is_short
