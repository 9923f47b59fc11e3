"""The one judgement of a service or workload, and how long a run waits for it."""

from dataclasses import replace

import pytest

from forge.plan.readiness.patience import PATIENCE_S, SHORT_PATIENCE_S, Clock, Decision, Expectation, decide
from forge.plan.readiness.states import (
    Cause,
    ContainerState,
    Probe,
    Program,
    Verdict,
    are_judged,
    judge,
    not_judged,
)
from forge.plan.values import EndedRun, Phase

NOW = 100.0
OLD = ContainerState(Phase.RUNNING, started_at=NOW - 4)
NEW = ContainerState(Phase.RUNNING, started_at=NOW - 3.9)
DOWN = ContainerState(Phase.STARTING, exit_code=0)


@pytest.mark.parametrize(
    ("program", "state", "reason"),
    [
        pytest.param(Program([OLD]), "ready", "", id="has stayed up"),
        pytest.param(Program([NEW]), "not ready", "must stay up for 4 s", id="has just started"),
        pytest.param(Program([replace(OLD, cpu_wait_s=0.1)]), "not ready", "must stay up", id="has waited for a CPU"),
        pytest.param(Program([replace(OLD, started_at=NOW - 31.9, cpu_wait_s=31)]), "not ready", "must stay up", id="is always busy"),
        pytest.param(Program([replace(OLD, started_at=NOW - 32, cpu_wait_s=31)]), "ready", "", id="for eight times the uptime"),
        pytest.param(Program([ContainerState(Phase.STOPPED)]), "failed", "was stopped", id="was stopped"),
        pytest.param(Program([replace(DOWN, restarts=4, pod="p", detail="BackOff")]), "failed", "4 times (BackOff)", id="the kubelet backs off"),
        pytest.param(Program([OLD], reloaded_at=NOW - 1), "not ready", "must stay up", id="has just reloaded"),
        pytest.param(Program([replace(NEW, probe=Probe.PASSED)]), "ready", "", id="has passed its probe"),
        pytest.param(Program([replace(NEW, probe=Probe.PASSED, restarts=1)]), "not ready", "after an exit", id="has passed it after a crash"),
        pytest.param(Program([replace(OLD, probe=Probe.PENDING)]), "not ready", "starting", id="sealed"),
        pytest.param(Program([replace(OLD, probe=Probe.EXHAUSTED, detail="refused")]), "failed", "refused", id="out of retries"),
        pytest.param(Program([replace(OLD, image_id="a", builds={"a", "b"})]), "ready", "", id="runs the build"),
        pytest.param(Program([replace(OLD, image_id="c", builds={"a"})]), "failed", "runs image c", id="runs another image"),
        pytest.param(Program([ContainerState(Phase.COMPLETED)]), "ready", "", id="a job that is done"),
        pytest.param(Program([ContainerState(Phase.FAILED, exit_code=0)]), "failed", "exited with 0", id="a server that is gone"),
        pytest.param(Program([replace(DOWN, restarts=2)]), "not ready", "to be restarted", id="has crashed"),
        pytest.param(Program([replace(DOWN, restarts=3)]), "failed", "keeps exiting (last with 0)", id="keeps exiting"),
        pytest.param(Program([ContainerState(Phase.BROKEN, "p", "no image")]), "failed", "pod p: no image", id="cannot start"),
        pytest.param(Program([ContainerState(Phase.PRESENT, "p", "no Secret", True)]), "not ready", "no Secret", id="lacks a Secret"),
        pytest.param(Program([OLD], Verdict(Cause.STARTING, "1 of 2")), "not ready", "1 of 2", id="lacks a replica"),
        pytest.param(Program([OLD, replace(DOWN, restarts=3), NEW]), "failed", "keeps exiting", id="the worst container counts"),
    ],
)  # fmt: skip
def test_verdicts(program, state, reason):
    verdict = judge(program, NOW, 4.0)
    assert verdict.state == state
    assert reason in verdict.reason
    assert (verdict.reason == "") == (state == "ready")


def after_runs(*lengths, **fields):
    runs = [EndedRun(sum(lengths[:index]), seconds) for index, seconds in enumerate(lengths)]
    running = ContainerState(
        Phase.RUNNING, started_at=sum(lengths), restarts=len(runs), exit_code=1, ended_runs=runs
    )
    return replace(running, **fields)


@pytest.mark.parametrize(
    ("container", "uptime_s", "state"),
    [
        pytest.param(after_runs(7, 8), 9, "not ready", id="crashes while it loads"),
        pytest.param(after_runs(7, 8, probe=Probe.PASSED), 6, "not ready", id="crashes after its probe"),
        pytest.param(after_runs(7, 8, 7, 8), 9, "failed", id="keeps doing so"),
        pytest.param(after_runs(8, pod="p", restarts=4), 6, "failed", id="a pod does"),
        pytest.param(after_runs(300, 310, 305), 200, "not ready", id="crashes every five minutes"),
        pytest.param(after_runs(7, 8, 7, 8), 15, "ready", id="crashed slowly until its database was up"),
        pytest.param(after_runs(*[1] * 11), 4, "ready", id="crashed at once until then"),
        pytest.param(after_runs(3600, 1, 1), 4, "ready", id="its database was restarted"),
        pytest.param(after_runs(8, 8), 15.9, "not ready", id="has yet to run half as long again"),
        pytest.param(after_runs(8, 8), 16, "ready", id="has done so"),
        pytest.param(after_runs(1, 1, 3600), 3600, "ready", id="has outlasted its last run"),
        pytest.param(after_runs(30), 4, "ready", id="crashed once"),
        pytest.param(after_runs(1, 1, 3600), 4, "not judged", id="crashed again after an hour"),
        pytest.param(after_runs(200, 900, 400), 4, "not judged", id="crashes now and then"),
        pytest.param(after_runs(30, 30, 30, exit_code=0), 4, "ready", id="a worker with a time limit"),
    ],
)
def test_a_program_that_runs_again(container, uptime_s, state):
    now = container.started_at + uptime_s
    assert judge(Program([container]), now, 4.0, crashes_since=0.0).state == state
    after_a_fault = judge(Program([container]), now, 4.0, crashes_since=container.started_at)
    assert after_a_fault.state == "ready"


def test_repeated_restarts_are_named_while_they_are_recent():
    program = Program([after_runs(restarts=9)])
    assert "restarted 9 times" in judge(program, 599.0, 4.0, 0.0).remark
    assert judge(program, 600.0, 4.0, 0.0).remark == ""


@pytest.mark.parametrize(
    ("quiet_at", "decision"), [(140, Decision.FAIL_UNLESS_OTHERS_START), (160, Decision.WAIT)]
)
def test_a_slow_crash_fails_only_if_its_run_began_after_all_else_was_up(quiet_at, decision):
    verdict = judge(Program([after_runs(50, 50, 50, 50)]), 240, 4.0, 0.0)
    assert decide(verdict, Expectation(SHORT_PATIENCE_S), Clock(240, 0, 600, quiet_at)) is decision


CHANGED, REQUIRED = Expectation(), Expectation(is_required=True)
UNTOUCHED, OPTED_OUT = Expectation(SHORT_PATIENCE_S), Expectation(may_fail=False)
LATER = PATIENCE_S + 21


@pytest.mark.parametrize(
    ("cause", "started_at", "expected", "now", "decision"),
    [
        (Cause.STARTING, 0, CHANGED, 59, Decision.WAIT),
        (Cause.STARTING, 0, CHANGED, 60, Decision.GIVE_UP),
        (Cause.STARTING, 30, CHANGED, 89, Decision.WAIT),
        (Cause.STARTING, 0, UNTOUCHED, 10, Decision.GIVE_UP),
        (Cause.STARTING, 0, REQUIRED, 599, Decision.WAIT),
        (Cause.STARTING, 0, REQUIRED, 600, Decision.FAIL),
        (Cause.BLOCKED, 0, CHANGED, 60, Decision.GIVE_UP),
        (Cause.BLOCKED, 0, REQUIRED, 59, Decision.WAIT),
        (Cause.BLOCKED, 0, REQUIRED, 60, Decision.FAIL),
        (Cause.HELD, 0, REQUIRED, 0, Decision.GIVE_UP),
        (Cause.TOO_NEW, 599, CHANGED, 601, Decision.WAIT),
        (Cause.CRASHED, 30, CHANGED, 599, Decision.WAIT),
        (Cause.CRASHED, 30, CHANGED, 600, Decision.FAIL),
        (Cause.KEEPS_EXITING, 19, CHANGED, LATER, Decision.WAIT),
        (Cause.KEEPS_EXITING, 19, UNTOUCHED, LATER, Decision.FAIL_UNLESS_OTHERS_START),
        (Cause.KEEPS_EXITING, 20, CHANGED, 21, Decision.FAIL_UNLESS_OTHERS_START),
        (Cause.CANNOT_START, 0, CHANGED, 9, Decision.WAIT),
        (Cause.CANNOT_START, 0, CHANGED, 10, Decision.FAIL),
        (Cause.ENDED, 0, UNTOUCHED, 0, Decision.FAIL),
        (Cause.ENDED, 0, OPTED_OUT, 0, Decision.GIVE_UP),
    ],
)
def test_decisions(cause, started_at, expected, now, decision):
    clock = Clock(now, began=0, timeout_at=600, quiet_at=20, installed_at=10)
    assert decide(Verdict(cause, started_at=started_at), expected, clock) is decision


@pytest.mark.parametrize(
    ("parts", "expected"),
    [
        ([], False),
        ([not_judged()], False),
        ([Verdict(remark="restarted"), not_judged()], True),
        ([Verdict(), not_judged("Accepted is False")], False),
    ],
)
def test_a_whole_is_judged_by_evidence_and_without_doubt(parts, expected):
    assert are_judged(parts) == expected


@pytest.mark.parametrize(("code", "reason"), [(None, "out of memory"), (137, "exited with 137")])
def test_an_exit_is_told_by_its_code_if_it_has_one(code, reason):
    assert (
        judge(Program([ContainerState(Phase.FAILED, detail="out of memory", exit_code=code)])).reason
        == reason
    )


def test_a_look_without_a_clock_asks_for_no_uptime():
    assert judge(Program([NEW])).state == "ready"


@pytest.mark.parametrize(("seconds", "cause"), [(60, Cause.CRASHED), (61, Cause.STARTING)])
def test_a_crash_after_over_a_minute_is_not_awaited_and_still_not_ready(seconds, cause):
    crashing = replace(OLD, restarts=3, exit_code=1, ended_runs=[EndedRun(0, seconds)] * 3)
    assert judge(Program([crashing]), NOW, 4.0, 0.0).cause is cause


@pytest.mark.parametrize(
    ("container", "cause", "is_slow_crash", "is_at_work"),
    [
        (ContainerState(Phase.PRESENT), Cause.CREATING, False, False),
        (ContainerState(Phase.PRESENT, is_blocked=True), Cause.BLOCKED, False, False),
        (after_runs(9, 9, 3.9, phase=Phase.STARTING), Cause.KEEPS_EXITING, False, False),
        (after_runs(1, 4, phase=Phase.STARTING), Cause.CRASHED, True, False),
        (after_runs(30, 30), Cause.CRASHED, True, True),
        (after_runs(30), Cause.NONE, False, False),
    ],
)
def test_what_a_verdict_tells_the_run_that_waits(container, cause, is_slow_crash, is_at_work):
    verdict = judge(Program([container]), NOW, 4.0, 0.0)
    assert (verdict.cause, verdict.is_slow_crash, verdict.is_at_work) == (cause, is_slow_crash, is_at_work)


def test_one_pod_that_is_not_judged_outweighs_the_ready_ones():
    verdict = judge(Program([after_runs(1, 1, pod="a"), after_runs(1, 90, pod="b")]), NOW, 4.0, 0.0)
    assert (verdict.state, verdict.remark[:17]) == ("not judged", "pod b: not judged")
