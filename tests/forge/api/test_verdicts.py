"""Which failures a fault excuses, and what the other assertions accept."""

import pytest

from forge.api import CompareAndSet, Read, Request, TimelineEvent, Write, check_no_lost_writes, verdicts
from forge.api.evidence import Recording, missed_rate, missing_evidence, undisturbed, unobserved_fault
from forge.api.history.operations import Finding
from forge.api.spans import spans_from_events

KILL, RESTORE = TimelineEvent(10, "fault", "kill db", 1), TimelineEvent(20, "restore", "restore db", 1)
EARLY = TimelineEvent(12, "restore", "restore db", 1)


def ok(at, took_s=0.1):
    return Request(at, took_s)


def bad(at, took_s=0.1):
    return Request(at, took_s, "OSError", "refused")


@pytest.mark.parametrize(
    ("requests", "events", "grace_s", "problem"),
    [
        pytest.param([], [KILL], 3, "nothing to judge", id="no requests"),
        pytest.param([ok(1)], [], None, "", id="all succeed"),
        pytest.param([bad(10.8), ok(15)], [KILL], None, "the first 0.20 s before `kill db` was in full effect", id="late in the injection"),
        pytest.param([bad(11), ok(15)], [KILL], None, "1 of 2 requests failed, the first 1.00 s after `kill db`: 1 x OSError: refused", id="no allowance"),
        pytest.param([bad(1), ok(2)], [], 3, "1 of 2", id="an allowance needs a fault"),
        pytest.param([bad(11), ok(15)], [TimelineEvent(10, "note", "x")], 3, "1 of 2", id="a note is no fault"),
        pytest.param([bad(9), ok(15)], [KILL], 3, "1 of 2", id="before the fault"),
        pytest.param([bad(9, 2), ok(15)], [KILL], 3, "", id="in flight at the fault"),
        pytest.param([bad(14, 5), ok(15)], [KILL], 3, "", id="the allowance starts when the fault is complete"),
        pytest.param([bad(14.1), ok(15)], [KILL], 3, "outside the 3 s", id="too late"),
        pytest.param([ok(15), bad(22), ok(23)], [KILL, RESTORE], 3, "", id="after a restore"),
        pytest.param([ok(15), bad(22)], [KILL, RESTORE], 3, "last request failed", id="the last request fails"),
        pytest.param([bad(11), ok(11.2), ok(11.4), ok(11.6)], [KILL, EARLY], 3, "", id="recovered during a short fault"),
        pytest.param([bad(11), ok(11.5)], [KILL, EARLY], 3, "nothing shows", id="one success may be luck"),
        pytest.param([ok(9), bad(11), ok(13)], [KILL, EARLY], 3, "nothing shows", id="only the restore helped"),
        pytest.param([bad(11), ok(11.5, 2)], [KILL, EARLY], 3, "nothing shows", id="answered after the restore"),
        pytest.param([bad(11), ok(17)], [KILL, EARLY], 3, "recovers_on_restore", id="traffic after the restore"),
        pytest.param([ok(9), ok(14)], [KILL, EARLY], None, "no request was sent", id="between two requests"),
        pytest.param([ok(11.5, 1), ok(14)], [KILL, EARLY], None, "no request was answered", id="frozen until the restore"),
        pytest.param([ok(12), ok(13, 8), ok(14)], [KILL, RESTORE], None, "only after the restore", id="one hangs until the restore"),
        pytest.param([bad(11), ok(12), bad(13), ok(14)], [KILL, RESTORE], 30, "nothing shows", id="every other one fails"),
        pytest.param([ok(1)], [], 3, "none was in effect", id="an allowance without a fault"),
        pytest.param([Request(11, 0, "NameError"), ok(15)], [KILL], 3, "mistake", id="a mistake is not excused"),
    ],
)  # fmt: skip
def test_failures(requests, events, grace_s, problem):
    found = verdicts.failures(Recording(requests, spans=spans_from_events(events)), grace_s, lambda: str)
    assert (problem in found, bool(found)) == (True, bool(problem)), found


@pytest.mark.parametrize(("requests", "holds"), [([], False), ([bad(1)], True), ([bad(1), ok(2)], False)])
def test_no_successes(requests, holds):
    assert (verdicts.successes(Recording(requests)) == "") is holds


@pytest.mark.parametrize(("succeeded_at", "holds"), [(19, False), (21, True)])
def test_a_success_after_its_timeout_counts_unless_the_restore_brought_it(succeeded_at, holds):
    spans = spans_from_events([KILL, RESTORE])
    recording = Recording([Request(12, 5, "timed out")], spans=spans, late_successes=[succeeded_at])
    assert (verdicts.successes(recording) == "") is holds


@pytest.mark.parametrize(("percentile", "holds"), [(1, True), (90, True), (91, False), (100, False)])
def test_latency_is_the_nearest_rank_of_the_successes(percentile, holds):
    requests = [bad(0), *(ok(0, took_s) for took_s in range(1, 11))]
    assert (verdicts.slowness(Recording(requests), 9, percentile) == "") is holds
    assert "nothing to judge" in verdicts.slowness(Recording([bad(0)]), 9, percentile)


@pytest.mark.parametrize(
    ("error", "percentile", "holds"),
    [("timed out", 100, False), ("timed out", 90, True), ("ConnectionRefusedError", 100, True)],
)
def test_a_call_that_hangs_is_slow_even_if_its_timeout_is_below_the_bound(error, percentile, holds):
    requests = [ok(0)] * 9 + [Request(0, 5, error)]
    assert (verdicts.slowness(Recording(requests), 10, percentile) == "") is holds


@pytest.mark.parametrize(("slow", "holds"), [(41, True), (42, False)])
def test_exactly_one_request_in_a_thousand_may_exceed_the_bound_of_p99_9(slow, holds):
    requests = [ok(0, 10)] * slow + [ok(0, 1)] * (41_000 - slow)
    assert (verdicts.slowness(Recording(requests), 9, 99.9) == "") is holds


@pytest.mark.parametrize(
    ("requests", "problem"),
    [
        pytest.param([ok(0), ok(1), bad(2, 5)], "took 5.000 s", id="a timeout is slow"),
        pytest.param([ok(0), bad(1), bad(2)], "only 1 of 3", id="a few survivors"),
        pytest.param([ok(0), ok(1), bad(15)], "says nothing about that fault", id="none survived the fault"),
    ],
)
def test_latency_needs_more_than_the_survivors(requests, problem):
    spans = spans_from_events([KILL]) if requests[-1].at > KILL.at else ()
    assert problem in verdicts.slowness(Recording(requests, spans=spans), 1, 100)


@pytest.mark.parametrize(("last", "holds"), [(ok(23), True), (bad(23), False), (bad(25), False)])
def test_a_test_may_expect_the_restore_to_bring_recovery(last, holds):
    recording = Recording([bad(11), bad(19), last], spans=spans_from_events([KILL, RESTORE]))
    assert (verdicts.failures(recording, 3, lambda: str, on_restore=True) == "") is holds


def test_a_summary_has_no_part_of_a_secret():
    text = "x" * 490 + " s3cr3t-value-0123 's3cr...0123'\n- value-0123"
    assert verdicts.summary(text, lambda text: text.replace("s3cr3t-value-0123", "*")).endswith("x * ...")


@pytest.mark.parametrize(
    ("seen_at", "took_s", "spoils"),
    [(9, 5, False), (10, 0, True), (15, 0, True), (23, 3, True), (24, 3, False)],
)
def test_only_a_crash_that_may_overlap_the_traffic_spoils_it(seen_at, took_s, spoils):
    events = [TimelineEvent(15, "note", "x"), TimelineEvent(seen_at, "crash", "db exited", took_s)]
    assert bool(missing_evidence(Recording([ok(11)], 10, 20, events=events))) == spoils


@pytest.mark.parametrize(
    ("call", "is_disturbed"),
    [
        (ok(12), False),
        (bad(12), True),
        (bad(5), False),
        (ok(12, 0.4), False),
        (ok(12, 0.45), True),
        (Request(12, 0.1, "returned False"), True),
        (Request(12, 0.1, "returned False", input=CompareAndSet("x", 1, 2)), False),
    ],
)
def test_which_calls_a_fault_has_disturbed(call, is_disturbed):
    assert (undisturbed([ok(1), call, ok(15)], spans_from_events([KILL])) == "") == is_disturbed


@pytest.mark.parametrize(
    ("sent", "refused", "problem"),
    [
        (16, 0, ""),
        (20, 0, ""),
        (15, 0, "1.43 requests a second instead of 2: this process"),
        (16, 5, "5 calls were not sent"),
    ],
)
def test_four_fifths_of_the_rate_must_be_sent(sent, refused, problem):
    requests = [ok(5)] * sent + [Request(5, 0, "not sent")] * refused
    found = missed_rate(Recording(requests, 3, 13.5, rate=2))
    assert (problem in found, bool(found)) == (True, bool(problem)), found


@pytest.mark.parametrize(("began", "ended"), [(0, 5), (30, 35)])
def test_an_allowance_needs_a_fault_during_the_traffic(began, ended):
    recording = Recording([ok(began)], began, ended, spans=spans_from_events([KILL, RESTORE]))
    assert "none was in effect" in verdicts.failures(recording, 3, lambda: str)


@pytest.mark.parametrize(
    ("usual_s", "sent_at", "is_held"), [(0.1, 19, False), (0.1, 18.9, True), (3, 14, False), (3, 13.9, True)]
)
def test_a_request_was_held_if_it_had_waited_twice_the_usual_time_at_the_restore(usual_s, sent_at, is_held):
    judged = verdicts.with_held_as_failed(
        [ok(11, usual_s), ok(sent_at, 10)], spans_from_events([KILL, RESTORE])
    )
    assert [request.ok for request in judged] == [True, not is_held]


WRITE = Request(12, 1, input=Write("x", 1))
WRITES = Recording([WRITE], 2, 30, spans=spans_from_events([KILL]), name="east")
LOST = Finding("violated", "lost", (WRITE,))


@pytest.mark.parametrize(
    ("finding", "recordings", "expected"),
    [
        (Finding("holds"), [WRITES], ""),
        (Finding("holds"), [WRITES, Recording([])], "no request has finished"),
        (Finding("undecided", "why"), [Recording([bad(1)]), WRITES], "undecided: why: 1 x OSError"),
        (LOST, [WRITES], "lost, the first 2.00 s after `kill db`\n  10.000 to 11.000 s  Write("),
        (LOST, [WRITES, Recording([], 5)], "11.000 s  east: Write("),
        (Finding("violated", "lost", (WRITE,) * 43), [WRITES], "and 3 more"),
    ],
)
def test_the_verdict_on_a_history(finding, recordings, expected):
    found = verdicts.of_history(finding, recordings, lambda: str)
    assert (expected in found, bool(found)) == (True, bool(expected)), found


def test_a_read_is_no_write_and_a_write_no_read():
    read = Request(13, 1, input=Read("x"))
    assert check_no_lost_writes([WRITE, read], [1]).verdict == "holds"
    assert "no read succeeded" in verdicts.of_history(
        Finding("holds"), [WRITES], lambda: str, needs_reads=True
    )


@pytest.mark.parametrize(("at", "holds"), [(10.9, False), (11, True), (19.9, True), (20, False), (21, False)])
def test_a_latency_needs_a_success_from_the_time_of_each_fault(at, holds):
    recording = Recording([ok(1), bad(15), ok(at)], spans=spans_from_events([KILL, RESTORE]))
    assert (verdicts.slowness(recording, 1, 50) == "") is holds


@pytest.mark.parametrize(
    ("before", "grace_s", "needed"),
    [("", 9, 1), (".....x", 9, 3), ("x", 0.05, 1), ("x...xx", 9, 7), ("x" + "." * 15 + "x", 9, 20)],
    ids=["no failure", "within the allowance", "after it", "over twice the longest streak", "twenty at most"],
)
def test_how_many_successes_show_a_recovery(before, grace_s, needed):
    for count in (needed - 1, needed, needed + 1):
        letters = enumerate(before + "." * count)
        requests = [(bad if letter == "x" else ok)(11 + number / 10) for number, letter in letters]
        recording = Recording([*requests, ok(30)], spans=spans_from_events([KILL, RESTORE]))
        assert (verdicts.failures(recording, grace_s, lambda: str) == "") == (count >= needed)


@pytest.mark.parametrize(
    ("requests", "holds"),
    [
        pytest.param([ok(12), bad(19.95)], True, id="in flight at the restore"),
        pytest.param([ok(12), bad(15, 6)], False, id="overdue by then"),
        pytest.param([ok(12), bad(24)], True, id="the end of the restore's allowance"),
        pytest.param([ok(12), bad(24.1)], False, id="after it"),
    ],
)
def test_which_failures_a_restore_excuses(requests, holds):
    recording = Recording([*requests, ok(30)], spans=spans_from_events([KILL, RESTORE]))
    assert (verdicts.failures(recording, 3, lambda: str) == "") is holds


@pytest.mark.parametrize(("at", "holds"), [(12, True), (16, False)])
def test_a_fault_that_has_proved_harmless_is_not_blamed_for_another_restore(at, holds):
    other = [TimelineEvent(1, "fault", "kill web", 1), TimelineEvent(15, "restore", "restore web", 5)]
    spans = spans_from_events([other[0], KILL, other[1], RESTORE])
    recording = Recording([ok(5), ok(at), bad(17), ok(30)], spans=spans)
    assert (verdicts.failures(recording, 3, lambda: str) == "") is holds


@pytest.mark.parametrize(
    ("at", "overlaps", "meets", "observes"),
    [(9, False, False, False), (10, True, False, False), (11, True, True, True), (20, False, False, True), (21, False, False, True)],
)  # fmt: skip
def test_what_one_call_shows_of_a_fault_that_is_in_effect_from_11_to_20(at, overlaps, meets, observes):
    spans = spans_from_events([KILL, RESTORE])
    assert (
        bool(Recording([], at, at, spans=spans).faults) == bool(undisturbed([ok(at, 0)], spans)) == overlaps
    )
    recording = Recording([ok(at)], spans=spans)
    assert (missing_evidence(recording) == "") == meets
    assert (unobserved_fault([recording], needs_reads=False) == "") == observes


@pytest.mark.parametrize(("failed", "holds"), [(2, True), (3, False)])
def test_a_latency_needs_a_majority_of_successes(failed, holds):
    assert (verdicts.slowness(Recording([ok(0)] * 3 + [bad(0)] * failed), 1, 50) == "") is holds


def test_too_low_a_rate_fails_every_assertion():
    good, failing = (Recording([request], 0, 10, rate=5) for request in (ok(1), bad(1)))
    found = [
        verdicts.failures(good, None, lambda: str),
        verdicts.slowness(good, 1, 50),
        verdicts.successes(failing),
    ]
    assert all(problem.startswith("the rate was") for problem in found)


@pytest.mark.parametrize(("percentile", "slow", "holds"), [(100, 1, False), (99, 10, True), (99, 11, False)])
def test_a_percentile_of_a_thousand_requests(percentile, slow, holds):
    requests = [ok(0)] * (1000 - slow) + [ok(0, 5)] * slow
    assert (verdicts.slowness(Recording(requests), 1, percentile) == "") is holds
