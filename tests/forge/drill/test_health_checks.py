"""Which short connections are a worker's own, and which may be those of its health check."""

import math
from types import SimpleNamespace

import pytest

from forge.drill.callers import Looks, describe
from forge.drill.steady import Sample
from forge.drill.targets import choose_targets
from forge.host.links.call_watch import check_runs
from forge.plan.faults.calls import HOST, Call, CallActivity, CallSnapshot, CheckRuns
from tests.forge.fault_run.graphs import graph, part

NOT_DUE = (99.0, math.inf)
POD = "dev/default/deployment/worker"


def worker_after(*special, name="worker", engine=None, own=(), is_called=False):
    """Describe a worker that makes one short connection, between the samples at 12 s and at 13 s."""
    calls = graph(f"{name}>db", *special, short=[f"{name}>db"])

    def sample(at):
        activity = {Call(name, "db", 80): CallActivity(connections=int(at > 12))}
        activity |= {Call(HOST, name, 80): CallActivity()} if is_called else {}
        return Sample(at, CallSnapshot(activity, check_runs=engine or {}), took_s=0.2)

    looks = Looks(*map(sample, range(4)), [sample(at) for at in range(11, 16)], own)
    (target,), _ = choose_targets(calls, [], [])
    (caller,) = describe(target, calls, looks, {}, ())
    assert caller.has_only_checks != caller.has_returned
    return caller


@pytest.mark.parametrize(
    ("runs", "has_returned"),
    [
        pytest.param(CheckRuns(((11.1, 11.5), (13.6, 13.9)), NOT_DUE), True, id="between two runs"),
        pytest.param(CheckRuns(((12.4, 12.5),), NOT_DUE), False, id="during a run"),
        pytest.param(CheckRuns(((10.0, 12.1),), NOT_DUE), False, id="at the end of a slow run"),
        pytest.param(CheckRuns(((13.1, 13.3),), NOT_DUE), False, id="while the counters were being read"),
        pytest.param(CheckRuns((), (12.5, math.inf)), False, id="when a run was due that has not ended"),
    ],
)
def test_a_check_that_the_engine_runs(runs, has_returned):
    assert worker_after(engine={"worker": runs}).has_returned == has_returned


def test_the_check_of_a_sidecar_counts_too():
    runs = {"proxy": CheckRuns(((12.4, 12.5),), NOT_DUE)}
    assert not worker_after(part("proxy", network_owner="worker"), engine=runs).has_returned


@pytest.mark.parametrize(
    ("runs_checks", "own", "has_returned"),
    [(True, (12.4, 12.5), False), (True, (14.0, 14.5), True), (False, (12.4, 12.5), True)],
)
def test_a_check_that_forge_runs(runs_checks, own, has_returned):
    assert worker_after(part("worker", runs_checks=runs_checks), own=[own]).has_returned == has_returned


@pytest.mark.parametrize(
    ("runs_checks", "is_called", "has_returned"),
    [(True, False, False), (True, True, True), (False, False, True)],
)
def test_a_pods_probe_cannot_be_told_from_its_worker(runs_checks, is_called, has_returned):
    caller = worker_after(part(POD, runs_checks=runs_checks), name=POD, is_called=is_called)
    assert caller.has_returned == has_returned


@pytest.mark.parametrize(
    ("settings", "health", "log", "next_at"),
    [
        pytest.param({"Interval": 10}, "healthy", [(1095, 1096)], 106, id="an interval after the last run"),
        pytest.param({}, "starting", [], 120, id="an interval after the start"),
        pytest.param({"StartPeriod": 60}, "starting", [], 95, id="sooner in the start period"),
        pytest.param({"Interval": 1, "Timeout": 3}, "starting", [], 95, id="an engine that makes no runs"),
    ],
)
def test_when_the_next_run_may_have_begun(settings, health, log, next_at):
    """The engine's clock is 1000 s ahead, and it is 100 s here."""
    check = {name: seconds * 10**9 for name, seconds in settings.items()}
    container = SimpleNamespace(
        health_check=check, check_runs=log, started_at=1090, state=SimpleNamespace(health=health)
    )
    runs = check_runs(container, clock_lead_s=1000, now=100)
    assert runs == CheckRuns(tuple((95, 96) for _ in log), (next_at, math.inf))
