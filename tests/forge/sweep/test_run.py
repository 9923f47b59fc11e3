"""The course of a sweep: which rounds run, and what each may conclude. No lab runs."""

import math
from dataclasses import replace
from itertools import chain, repeat

import pytest

from forge.errors import Interrupted, LockHeld, OperationFailed, ToolMissing, Unhealthy, UsageError
from forge.fault_run.health import Restart
from forge.fault_run.reset import LabSurvey, ResetMethod
from forge.plan.values import Phase
from forge.sweep.probe_times import ProbeHold
from forge.sweep.selection import Experiment
from tests.forge.sweep.scripted_lab import SECRET, TIMING, Effect, ScriptedLab, status_row

A, B, DB = (Experiment("kill", f"service/{name}", name) for name in ("a", "b", "db"))
TWIN = replace(A, has_twin=True)
POD = Experiment("pause", "dev/default/deployment/web", "web", pod="any", pods=2)
HARMLESS = Effect()
OUTAGE = Effect(outage_s=4)
NEVER_RESET = LabSurvey(ResetMethod.NONE, "it is older", ("the whole lab",))


@pytest.fixture
def lab(monkeypatch):
    return ScriptedLab(monkeypatch)


def swept(lab, experiments, effects):
    lab.effects = list(effects)
    lab.sweep.check_baseline()
    rows = list(lab.sweep.rows(experiments, {"a": {80}, "b": {80}}))
    assert lab.effects == []
    assert SECRET not in repr(rows)
    assert sum(each.requests for each in (*rows, *lab.sweep.intervals())) == len(lab.traffic.requests)
    return rows


def raising(error, times=100):
    errors = [error] * times

    def call(*_):
        if errors:
            raise errors.pop()

    return call


def outcomes(rows):
    return " ".join(row.outcome for row in rows)


@pytest.mark.parametrize(
    ("effect", "outcome", "said"),
    [
        (Effect(note="b restarted without a fault"), "unaffected", "b restarted"),
        (Effect(outage_s=1), "recovered", "***"),
        (Effect(outage_s=11), "broken", "8 of the last 8 requests fail after 6 s"),
        pytest.param(
            Effect(outage_s=90, delay_s=7.5), "broken", "requests fail", id="a crash after the restart"
        ),
        (Effect(status=status_row(SECRET)), "broken", "service/a is unhealthy: ***"),
        (Effect(status=status_row(phase=Phase.FAILED, exit_code=1)), "broken", "is not running"),
        (Effect(status=status_row(restarts=1, started_at=math.inf)), "broken", "must stay up"),
        (Effect(status=status_row(restarts=1, started_at=111)), "unaffected", ""),
        pytest.param(
            Effect(
                status=status_row("starting"),
                status_s=5,
                restore_error=Unhealthy("FG0402", "no retries left"),
            ),
            "unaffected",
            "",
            id="a slow start gets the whole recovery time",
        ),
        pytest.param(
            Effect(
                status=status_row("starting"),
                status_s=9,
                restore_error=Unhealthy("FG0402", "no retries left"),
            ),
            "broken",
            "is unhealthy: starting",
            id="and no more",
        ),
        (Effect(restore_error=OperationFailed("FG0782", SECRET)), "not-judged", "FG0782: ***"),
        (Effect(restore_error=AssertionError("it ran again")), "not-judged", "it ran again"),
        (Effect(outage_s=11, restore_error=AssertionError("it ran again")), "broken", "requests fail"),
        (Effect(refusal=UsageError("FG0783", "no", why="it has no disk")), "skipped", "it has no disk"),
        (Effect(refusal=UsageError("FG0781", SECRET)), "not-judged", "***"),
        (Effect(refusal=ToolMissing("FG0784", "no tc")), "not-judged", "no tc"),
    ],
)
def test_a_round_and_the_next_on_a_reset_lab(lab, effect, outcome, said):
    first, second = swept(lab, [A, B], [effect, HARMLESS])
    assert (first.outcome, second.outcome, second.notes) == (outcome, "unaffected", ())
    assert said in first.errors + "".join(first.notes)
    assert len(lab.reset_at) == (0 if effect.refusal else 1)
    has_no_recording = effect.refusal or isinstance(effect.restore_error, OperationFailed)
    assert lab.kept_logs == ([] if has_no_recording or outcome == "unaffected" else ["kill:a"])
    assert lab.sweep.finish() == ""


def test_skipped_faults_and_a_fault_on_one_pod(lab):
    lab.completed = {"a"}
    experiments = [replace(B, skip_reason="not chosen"), A, replace(B, pod="any")]
    rows = swept(lab, experiments, [Effect(refusal=UsageError("FG0781", "it has ended")), HARMLESS])
    assert outcomes(rows) == "skipped skipped unaffected"
    assert (lab.settings["pod"], lab.progress[-1]) == ("any", "3 of 3: kill:b")


@pytest.mark.parametrize(
    ("survey", "experiments", "effects", "expected"),
    [
        pytest.param(LabSurvey(), [TWIN, TWIN], [OUTAGE] * 3, "down down", id="confirmed once"),
        pytest.param(LabSurvey(), [TWIN], [OUTAGE, HARMLESS], "not-judged", id="two tries disagree"),
        pytest.param(LabSurvey(), [replace(TWIN, is_outage_expected=True)], [OUTAGE], "down", id="expected"),
        pytest.param(LabSurvey(), [TWIN, B], [HARMLESS, OUTAGE, OUTAGE], "unaffected down", id="forgotten"),
        pytest.param(NEVER_RESET, [A, B], [HARMLESS, OUTAGE], "unaffected not-judged", id="remembered"),
        pytest.param(NEVER_RESET, [TWIN], [OUTAGE], "down", id="the second try could hit the standby"),
        pytest.param(NEVER_RESET, [DB, DB], [OUTAGE] * 3, "down down", id="a lone target is confirmed once"),
        pytest.param(NEVER_RESET, [DB], [OUTAGE, HARMLESS], "not-judged", id="the machine stalled once"),
        pytest.param(NEVER_RESET, [DB], [OUTAGE, Effect(900)], "broken", id="it survives only one outage"),
        pytest.param(NEVER_RESET, [POD], [OUTAGE], "down", id="another pod could be the standby"),
        pytest.param(NEVER_RESET, [A, B, A], [Effect(900)], "broken not-judged not-judged", id="it lasts"),
    ],
)
def test_an_outage(lab, survey, experiments, effects, expected):
    lab.survey = survey
    assert outcomes(swept(lab, experiments, effects)) == expected
    assert bool(lab.sweep.finish()) == ("broken" in expected)
    assert bool(lab.reset_at) == (survey is not NEVER_RESET)


@pytest.mark.parametrize(
    ("survey", "experiments", "effects", "waits"),
    [
        pytest.param(NEVER_RESET, [A, B], [HARMLESS, HARMLESS], 1, id="after a failover"),
        pytest.param(NEVER_RESET, [A, B], [OUTAGE, HARMLESS], 1, id="after timeouts on the other replica"),
        pytest.param(NEVER_RESET, [B, A, B], [OUTAGE, HARMLESS, HARMLESS], 2, id="it was down before"),
        pytest.param(
            NEVER_RESET, [DB, B], [OUTAGE, OUTAGE, HARMLESS], 1, id="after an undeclared dependency"
        ),
        pytest.param(NEVER_RESET, [A, DB], [HARMLESS, OUTAGE, OUTAGE], 0, id="nothing could take over"),
        pytest.param(NEVER_RESET, [A, A], [HARMLESS, HARMLESS], 0, id="only it was hit"),
        pytest.param(LabSurvey(), [A, B], [HARMLESS, HARMLESS], 0, id="the proxy is new"),
    ],
)
def test_a_replicas_fault_waits_out_a_proxys_cooldown(lab, survey, experiments, effects, waits):
    lab.survey = survey
    swept(lab, experiments, effects)
    assert sum("to get over" in line for line in lab.progress) == waits


def test_later_rounds_name_older_data_and_give_replicas_time_to_join(lab):
    lab.survey = LabSurvey(ResetMethod.RESTART, "it is older", ("volume rows",))
    rows = swept(lab, [A, A, TWIN], [HARMLESS, HARMLESS, OUTAGE, OUTAGE])
    assert [row.carried_data for row in rows] == [(), ("volume rows",), ("volume rows",)]
    ages_s = [span.at - at for span, at in zip(lab.traffic.spans[1:], lab.reset_at, strict=True)]
    assert ages_s == pytest.approx([2, 5, 15], abs=0.2)
    assert lab.kept_logs == ["kill:a", "kill:a again"]


@pytest.mark.parametrize(
    ("after_reset", "resets", "said"),
    [
        (lambda lab: lab.traffic.fail_for(9), 2, ""),
        (lambda lab: lab.traffic.fail_for(90), 2, "requests fail"),
        (lambda lab: lab.unfinished.add("seed"), 2, "the job seed has not completed"),
        (raising(Unhealthy("FG0782", "late", hint=SECRET)), 1, "late; ***"),
    ],
)
def test_a_lab_that_does_not_come_back(lab, after_reset, resets, said):
    lab.after_reset = lambda: after_reset(lab)
    _, row = swept(lab, [A, B], [HARMLESS] * (1 if said else 2))
    assert (row.outcome, len(lab.reset_at)) == ("not-judged" if said else "unaffected", resets)
    problem = lab.sweep.finish()
    assert (said in problem, bool(problem), len(lab.reset_at)) == (True, bool(said), resets + 1)


@pytest.mark.parametrize("error", [Interrupted("FG0406", "", signal_number=2), LockHeld("FG0401", "")])
def test_an_interrupted_reset_is_no_verdict(lab, error):
    lab.after_reset = raising(error)
    with pytest.raises(type(error)):
        swept(lab, [A, B], [HARMLESS])


@pytest.mark.parametrize("outage", [(0, math.inf), (104, 104.3)], ids=["always", "one late request"])
def test_a_baseline_with_failures_is_refused(lab, outage):
    lab.traffic.outage = outage
    with pytest.raises(Unhealthy, match=r"(?s)FG0940.*\*\*\*"):
        lab.sweep.check_baseline()


@pytest.mark.parametrize("ended_at_first", [1, 8])
def test_a_status_is_read_again_after_a_failed_request(lab, ended_at_first):
    healthy = lab.status()
    lab.row = status_row("it has crashed")
    statuses = chain([healthy], repeat(lab.status()))
    lab.status = lambda: next(statuses)
    limits = iter([ended_at_first])
    lab.traffic.requests_since = lambda _: lab.traffic.requests[: next(limits, None)]
    lab.traffic.fail_for(0.1)
    with pytest.raises(Unhealthy, match="it has crashed"):
        lab.sweep.check_baseline()


def test_a_lab_works_only_once_enough_requests_have_ended(lab):
    sent_since = lab.traffic.requests_since
    lab.traffic.requests_since = lambda began: sent_since(began) if lab.traffic.now > 120 else []
    lab.traffic.fail_for(90)
    with pytest.raises(Unhealthy, match="8 of the last 8 requests fail"):
        lab.sweep.check_baseline()


@pytest.mark.parametrize(("code", "may_be_a_job"), [(0, True), (1, False)])
def test_a_service_that_has_ended_before_the_baseline(lab, code, may_be_a_job):
    lab.row = status_row(phase=Phase.FAILED, exit_code=code)
    with pytest.raises(Unhealthy, match="is not running") as refused:
        lab.sweep.check_baseline()
    assert ("it exited with 0" in refused.value.why) == may_be_a_job


@pytest.mark.parametrize(("second", "waits"), [(B, True), (replace(A, fault="pause"), False)])
def test_a_lab_that_is_not_reset_gets_over_one_replicas_fault_before_the_others(lab, second, waits):
    lab.survey = NEVER_RESET
    assert outcomes(swept(lab, [A, second], [HARMLESS] * 2)) == "unaffected unaffected"
    earlier, later = lab.traffic.spans
    assert (later.at - earlier.ended_at >= 4 + TIMING.recovery_s) == waits  # a restart must first last 4 s


def test_a_service_that_had_exited_before_the_sweep_fails_no_round(lab):
    lab.row = status_row(phase=Phase.FAILED, exit_code=1)
    lab.facts.exited = {"a"}
    assert outcomes(swept(lab, [B], [HARMLESS])) == "unaffected"


def test_no_wait_is_made_twice(lab):
    lab.survey = NEVER_RESET
    assert outcomes(swept(lab, [DB, DB, DB], [HARMLESS, Effect(900)])) == "unaffected broken not-judged"
    first, second = lab.traffic.spans
    assert second.at - first.ended_at < 4.5  # a restart must last 4 s, and that includes the rest
    assert lab.sweep.finish()
    assert lab.traffic.now - second.ended_at < TIMING.recovery_s + 1
    assert lab.sweep.untried == [DB]


@pytest.mark.parametrize("outage_s", [0, 900], ids=["requests succeed", "requests fail"])
@pytest.mark.parametrize(("phase", "waits"), [(Phase.FAILED, False), (Phase.STARTING, True)])
def test_a_service_that_nothing_will_restart_ends_the_wait(lab, outage_s, phase, waits):
    ended = Effect(outage_s, status=status_row(phase=phase, exit_code=1, restarts=5, started_at=math.inf))
    assert outcomes(swept(lab, [replace(DB, fault="pause")], [ended])) == "broken"
    assert (lab.traffic.now - lab.traffic.spans[0].ended_at > TIMING.recovery_s) == waits


@pytest.mark.parametrize(
    ("restart", "expected"),
    [
        pytest.param(Restart(0, is_due=True), "down", id="it has not started since the fault"),
        pytest.param(Restart(math.inf, is_due=True), "broken", id="it has crashed again without the fault"),
        pytest.param(Restart(0, is_due=False), "broken", id="it was restarted long ago"),
    ],
)
def test_a_restart_policys_back_off_does_not_count_as_recovery_time(lab, restart, expected):
    lab.restarts = [restart]
    assert outcomes(swept(lab, [replace(DB, is_outage_expected=True)], [Effect(20)])) == expected


@pytest.mark.parametrize(
    ("limit_s", "restarts_s", "expected"),
    [
        pytest.param(60, math.inf, "down", id="it starts within its start period"),
        pytest.param(10, math.inf, "broken", id="it needs longer"),
        pytest.param(10, 5, "broken", id="a crash loop is always starting"),
    ],
)
def test_a_container_that_is_starting_gets_its_start_period_once(lab, limit_s, restarts_s, expected):
    def restarts():
        restored_at = lab.traffic.spans[0].ended_at
        return [Restart(lab.traffic.now - (lab.traffic.now - restored_at) % restarts_s, False, limit_s)]

    lab.policy_restarts = restarts
    assert outcomes(swept(lab, [replace(DB, is_outage_expected=True)], [Effect(30)])) == expected


@pytest.mark.parametrize(("later_code", "expected"), [(0, "unaffected"), (1, "broken")])
def test_a_cron_job_may_be_down_between_its_runs_unless_one_fails(lab, later_code, expected):
    def between_runs(code):
        return status_row(phase=Phase.STARTING, restarts=3, exit_code=code)

    lab.row = between_runs(0)
    assert outcomes(swept(lab, [B], [Effect(status=between_runs(later_code))])) == expected


def test_a_slow_status_does_not_lower_the_rate_of_the_baseline(lab):
    status = lab.status
    lab.status = lambda: lab.traffic.sleep(3) or status()
    assert outcomes(swept(lab, [B], [HARMLESS])) == "unaffected"


def test_a_failed_api_call_costs_one_row(lab):
    lab.survey = NEVER_RESET
    no_answer = Effect(refusal=OperationFailed("FG0707", "the API server does not answer"))
    rows = swept(lab, [DB, DB], [no_answer, HARMLESS])
    assert (outcomes(rows), lab.sweep.finish()) == ("not-judged unaffected", "")
    assert "does not answer" in rows[0].notes[0]


@pytest.mark.parametrize(
    ("probe_hold", "is_chosen", "outcome", "advice"),
    [
        pytest.param(ProbeHold(12, 12), False, "recovered", False, id="the fault outlasts the probe"),
        pytest.param(ProbeHold(12, 12), True, "down", True, id="--hold wins"),
        pytest.param(ProbeHold(12, 0), False, "down", True, id="a liveness probe would kill the pod"),
        pytest.param(ProbeHold(), False, "down", False, id="there is no probe"),
    ],
)
def test_a_pod_hangs_until_its_readiness_probe_could_notice(lab, probe_hold, is_chosen, outcome, advice):
    lab.survey = NEVER_RESET
    lab.sweep._timing = replace(TIMING, is_hold_chosen=is_chosen)
    (row,) = swept(lab, [replace(POD, probe_hold=probe_hold)], [Effect(7)])
    assert (row.outcome, "needs --hold 12s" in "".join(row.notes)) == (outcome, advice)


@pytest.mark.parametrize(
    ("first", "is_awaited"), [(A, True), (DB, False)], ids=["a server", "it never listened"]
)
def test_without_a_reset_the_next_fault_waits_until_a_killed_server_listens(lab, first, is_awaited):
    lab.survey = NEVER_RESET
    lab.listens_at = lab.traffic.now + 90
    assert outcomes(swept(lab, [first, POD], [HARMLESS, HARMLESS])) == "unaffected unaffected"
    assert (lab.traffic.spans[-1].at >= lab.listens_at) is is_awaited
