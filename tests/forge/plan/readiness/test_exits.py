"""What a service's exit means: finished, due to run again, or crashed. No lab runs."""

from dataclasses import replace

import pytest

from forge.plan.details import Detail, Mark
from forge.plan.diff import change_of
from forge.plan.readiness.crash_loops import crash_period_s, survival_s
from forge.plan.readiness.crashes import ServiceRun, crashes, unexplained_exits
from forge.plan.readiness.lifetimes import is_repeat, left_out, with_due_services, with_exit_judged
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, EndedRun, Key, Observed, Phase, Recorded, RecordPhase, Verb
from forge.spec.lifetime import Lifetime

KEY = Key("service", "a")
DB = Key("service", "db")
ONE_OFF = Desired(KEY, "a", "", ServiceResource("a", "a", "box", compose_defaults=True), depends_on=(DB,))
NATIVE = replace(ONE_OFF, resource=ServiceResource("a", "a", "box"))
JOB = replace(ONE_OFF, lifetime=Lifetime.JOB)
BY_HAND = replace(ONE_OFF, start=False)


def live(phase, **fields):
    return Observed(KEY, None, None, Phase(phase), **fields)


def record(**fields):
    return Recorded(KEY, RecordPhase.CREATED, **fields)


@pytest.mark.parametrize(
    ("phase", "lifetime", "recorded", "expected"),
    [
        ("completed", Lifetime.JOB, record(left_as=Phase.RUNNING), live("completed")),
        ("completed", Lifetime.SERVER, record(left_as=Phase.COMPLETED), live("failed")),
        ("completed", Lifetime.SERVER_OR_SETUP, record(left_as=Phase.COMPLETED), live("completed")),
        ("completed", Lifetime.SERVER_OR_SETUP, record(left_as=Phase.RUNNING), live("failed")),
        ("completed", Lifetime.SERVER_OR_SETUP, None, live("failed")),
        ("completed", Lifetime.UNKNOWN, None, live("completed")),
        ("completed", Lifetime.UNKNOWN, record(is_repeat=True), live("completed")),
        (
            "completed",
            Lifetime.UNKNOWN,
            record(left_as=Phase.RUNNING),
            live("completed", detail=Detail(Mark.EXITED)),
        ),
        (
            "failed",
            Lifetime.UNKNOWN,
            record(is_repeat=True),
            live("failed", detail=Detail(Mark.REPEAT_FAILED)),
        ),
        (
            "failed",
            Lifetime.JOB,
            record(is_repeat=True),
            live("failed", detail=Detail(Mark.REPEAT_FAILED)),
        ),
        ("failed", Lifetime.SERVER, record(is_repeat=True), live("failed")),
        ("failed", Lifetime.UNKNOWN, record(), live("failed")),
        ("failed", Lifetime.JOB, None, live("failed")),
        ("running", Lifetime.SERVER, record(is_repeat=True), live("running")),
        ("broken", Lifetime.SERVER, record(), live("broken")),
    ],
)
def test_what_an_exit_means(phase, lifetime, recorded, expected):
    assert with_exit_judged(live(phase), lifetime, recorded) == expected


DUE = {
    "up repeats a one-off": (ONE_OFF, Mark.NONE, False, [], True, True),
    "a save does not": (ONE_OFF, Mark.NONE, False, [], False, False),
    "up repeats no declared job": (JOB, Mark.NONE, False, [], True, False),
    "nor one of forge.yaml": (NATIVE, Mark.NONE, False, [], True, False),
    "nor one that starts by hand": (BY_HAND, Mark.NONE, False, [], True, False),
    "a named job runs": (JOB, Mark.NONE, False, [KEY], False, True),
    "a save starts a stopped database": (ONE_OFF, Mark.EXITED, True, [], False, True),
    "but not a slow one-off": (ONE_OFF, Mark.EXITED, False, [], False, False),
    "a named service may need it": (ONE_OFF, Mark.EXITED, False, [DB], False, True),
    "but needs no finished one-off": (ONE_OFF, Mark.NONE, False, [DB], False, False),
}


@pytest.mark.parametrize(("desired", "mark", "has_listened", "named", "is_up", "runs"), DUE.values(), ids=DUE)
def test_which_completed_services_run_again(desired, mark, has_listened, named, is_up, runs):
    observed = {
        DB: live("running"),
        Key("service", "removed"): live("completed"),
        KEY: live("completed").marked(mark),
    }
    recorded = {KEY: record(has_listened=has_listened)}
    found = with_due_services(observed, {DB: ONE_OFF, KEY: desired}, recorded, named, is_whole_up=is_up)
    assert [one.phase for one in found.values()] == [
        "running",
        "completed",
        "failed" if runs else "completed",
    ]


@pytest.mark.parametrize(
    ("desired", "phase", "recorded", "verb", "expected"),
    [
        (ONE_OFF, "completed", record(), Verb.START, True),
        (ONE_OFF, "failed", record(), Verb.START, False),
        (ONE_OFF, "broken", record(), Verb.START, False),
        (ONE_OFF, "failed", record(is_repeat=True), Verb.START, True),
        (ONE_OFF, "completed", record(is_repeat=True), Verb.REPLACE, False),
        (ONE_OFF, "completed", record(has_listened=True), Verb.START, False),
        (replace(ONE_OFF, lifetime=Lifetime.SERVER), "completed", record(is_repeat=True), Verb.KEEP, False),
        (NATIVE, "completed", record(), Verb.START, False),
        (JOB, "completed", record(is_repeat=True), Verb.KEEP, True),
        (JOB, "completed", record(is_repeat=True), Verb.START, False),
        (JOB, "completed", record(is_repeat=True), Verb.CREATE, False),
        (JOB, "completed", record(), Verb.KEEP, False),
    ],
)
def test_only_the_failure_of_an_unchanged_one_off_is_forgiven(desired, phase, recorded, verb, expected):
    assert is_repeat(desired, live(phase), recorded, verb) == expected


@pytest.mark.parametrize(
    ("desired", "started", "is_up", "said"),
    [
        (JOB, [], True, "the job a has completed before"),
        (JOB, [], False, ""),
        (NATIVE, [], True, ""),
        (NATIVE, [DB], False, "warning: service/db has started anew"),
        (BY_HAND, [DB], True, ""),
    ],
)
def test_a_job_that_is_left_out_is_named(desired, started, is_up, said):
    assert left_out(desired, started, is_whole_up=is_up).partition(",")[0] == said


@pytest.mark.parametrize(
    ("lengths", "is_pod", "period"),
    [
        ([], True, 0),
        ([7], True, 7),
        ([7], False, 0),
        ([7, 9], False, 7),
        ([1, 9, 8], False, 8),
        ([60, 900], False, 60),
        ([61, 61], False, 0),
        ([1, 100, 125, 110], False, 110),
        ([100, 110, 105], False, 105),
        ([100, 126, 110], False, 0),
    ],
)
def test_only_a_length_of_run_that_repeats_is_a_crash_loop(lengths, is_pod, period):
    assert crash_period_s([EndedRun(0, one) for one in lengths], is_only_last_known=is_pod) == period


@pytest.mark.parametrize(("period", "uptime"), [(0, 6), (3, 6), (3.5, 11.25), (10, 21)])
def test_a_crash_loop_has_ended_only_well_after_its_period(period, uptime):
    assert survival_s(period, 6) == uptime


RUNNING = ServiceRun(live("running", id="m", started_at=1.0))
DEAD = ServiceRun(live("failed", id="m", started_at=1.0, exit_code=3))


def changed(run, **fields):
    return replace(run, live=replace(run.live, **fields))


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (RUNNING, RUNNING, None),
        (RUNNING, DEAD, "exited with 3"),
        (RUNNING, changed(DEAD, exit_code=None), "stopped running"),
        (RUNNING, replace(DEAD, is_held=True), None),
        (RUNNING, replace(DEAD, has_full_disk=True), None),
        (RUNNING, changed(DEAD, phase=Phase.STOPPED), None),
        (RUNNING, changed(DEAD, id="a"), None),
        (RUNNING, changed(DEAD, id="z"), None),
        (DEAD, DEAD, None),
        (DEAD, changed(DEAD, started_at=2.0), "exited with 3"),
        (RUNNING, changed(RUNNING, restarts=1), "exited and was restarted"),
        (changed(RUNNING, restarts=1), RUNNING, None),
        (replace(RUNNING, has_full_disk=True), changed(RUNNING, restarts=1), None),
        (changed(RUNNING, phase=Phase.STARTING, restarts=3), changed(RUNNING, restarts=4), None),
        (
            changed(RUNNING, phase=Phase.STARTING, restarts=3),
            changed(RUNNING, restarts=5),
            "exited and was restarted",
        ),
        (changed(RUNNING, phase=Phase.STOPPED), changed(RUNNING, restarts=1), "exited and was restarted"),
    ],
)
def test_what_counts_as_a_crash(before, after, expected):
    assert crashes({"a": before}, {"new": DEAD, "a": after}) == ({"a": expected} if expected else {})


def test_an_exit_that_may_be_a_jobs_is_named_once():
    exited = changed(RUNNING, phase=Phase.COMPLETED, detail=Detail(Mark.EXITED))
    before = {"a": RUNNING, "b": exited, "c": RUNNING}
    assert unexplained_exits(before, {"a": exited, "b": exited, "c": RUNNING, "new": exited}) == ["a"]


@pytest.mark.parametrize(
    ("desired", "named", "is_up", "verb"),
    [
        (ONE_OFF, [], True, Verb.START),
        (ONE_OFF, [DB], False, Verb.KEEP),
        (JOB, [], True, Verb.KEEP),
        (JOB, [KEY], False, Verb.START),
    ],
)
def test_a_failed_repeat_runs_again_only_when_a_success_would(desired, named, is_up, verb):
    failed = Observed(KEY, None, "f", Phase.FAILED, exit_code=1, detail=Detail(Mark.REPEAT_FAILED))
    found = with_due_services({KEY: failed}, {KEY: desired}, {KEY: record()}, named, is_whole_up=is_up)
    assert change_of(replace(desired, fingerprint="f"), found[KEY], record()).verb is verb
    assert not ServiceRun(failed).is_dead
