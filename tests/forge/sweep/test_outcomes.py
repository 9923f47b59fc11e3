"""A round's requests give its row, and patterns choose the rounds."""

from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.api import FaultSpan, Request
from forge.api.evidence import Recording
from forge.errors import UsageError
from forge.fault_run.rejections import rate_limit
from forge.fault_run.reset import LabSurvey, ResetMethod
from forge.fault_run.workloads import loss_when_scaled_down, loss_with_memory
from forge.render.style import Style
from forge.sweep.intervals import Interval, Period, count_intervals
from forge.sweep.outcomes import Outcome, Row, SweepResult, judge, of_both_tries, sweep_passes
from forge.sweep.page import opening_html
from forge.sweep.report import Table, findings, junit_xml, result_text, summary_lines, sweep_json
from forge.sweep.selection import Experiment, select

KILL = Experiment("kill", "service/db", "db", aliases=("my_db",))
STEP_S = 0.25


def recording(during, after="........", lapse=""):
    """One request for each character.

    `.` succeeds, `x` fails, `l` gets a 429, `h` hangs until the restore, and ` ` is not sent.
    """
    restored_at = len(during) * STEP_S
    errors = {"x": ("refused",), "l": ("RequestFailed", "status 429")}
    requests = []
    for number, letter in enumerate(during + after):
        at = number * STEP_S
        if letter != " ":
            took_s = restored_at - at + 0.1 if letter == "h" else 0.01
            requests.append(Request(at, took_s, *errors.get(letter, ())))
    span = FaultSpan("service/db", "kill service/db", 0, 0, restored_at, restored_at + 0.1, lapse)
    return Recording(requests, 0, len(during + after) * STEP_S, 1 / STEP_S, [span])


@pytest.mark.parametrize(
    ("recorded", "result", "failed"),
    [
        (recording("................"), "unaffected", 0),
        (recording("xxxxxx.........."), "recovered after 1.5 s", 6),
        (recording("x.x.x.xx........"), "recovered after 2.0 s", 5),
        (recording("................", "xx......"), "recovered after 0.5 s", 2),
        (recording("xxxx............", "xx......"), "recovered after 1.0 s", 6),
        (recording("xxxxxxxxxxxxxxxx", "xx......"), "down until restored", 18),
        (recording("x..x..x..x..x..."), "down until restored", 5),
        (recording("..........xxxxxx"), "down until restored", 6),
        (recording("hhhhhhhhhhhhhhhh"), "down until restored", 12),
        (recording(".h.h.h.h.h.h.h.h"), "down until restored", 6),
        (recording("xxxxxxxxxxxxxxxxxx........"), "down until restored", 18),
        (recording("................", "x" * 20 + "......"), "down until restored", 20),
        (recording("................", "l" * 20 + "......"), "not judged", 20),
        (recording("xx......llllllll", "ll......"), "not judged", 12),
        (recording("xxxxxxxxxxxxxxxx", "ll......"), "down until restored", 18),
        (recording("xlxlxlxlxlxlxlxl"), "down until restored", 16),
        (recording("hh"), "not judged", 0),
        (recording(" "), "not judged", 0),
        (recording(".       .       "), "not judged", 0),
        (recording("................", lapse="it runs again"), "not judged", 0),
    ],
)
def test_the_result_of_a_round(recorded, result, failed):
    row = judge(KILL, recorded, 4, "", str)
    assert (result_text(row), row.failed) == (result, failed)
    assert sweep_passes([row]) == result.startswith(("unaffected", "recovered"))


def test_an_expected_outage_passes_only_if_the_lab_comes_back():
    (expected,) = select([KILL], (), (), ["db"])
    assert judge(expected, recording("xxxxxxxx"), 2, "", str).passes
    assert not judge(expected, recording("xxxxxxxx", "xxxx"), 2, "requests fail", str).passes


@pytest.mark.parametrize(
    ("status", "damage", "expected"),
    [
        (429, rate_limit("requests fail"), Outcome.NOT_JUDGED),
        (429, "", Outcome.NOT_JUDGED),
        (429, "worker is not running", Outcome.BROKEN),
        (401, "requests fail", Outcome.BROKEN),
        (503, "", Outcome.DOWN),
    ],
)
def test_a_rate_limit_is_no_outage(status, damage, expected):
    recorded = recording("xxxxxxxx")
    requests = [replace(one, detail=f"status {status}") for one in recorded.requests]
    row = judge(KILL, replace(recorded, requests=requests), 2, damage, str)
    assert (row.outcome, "lower --rate" in "".join(row.notes)) == (expected, expected is Outcome.NOT_JUDGED)


def test_two_tries_that_disagree_are_not_judged_and_keep_both_counts():
    down = judge(KILL, recording("xxxxxxxx"), 2, "", str)
    unaffected = judge(KILL, recording("........"), 2, "", str)
    row = of_both_tries(down, unaffected, 10)
    assert (row.outcome, row.passes) == (Outcome.NOT_JUDGED, False)
    assert (row.failed, row.requests) == (8, 32)
    assert "8/16 requests failed in the first try, and 0/16 in the second" in row.notes[0]
    assert list(summary_lines(SweepResult([unaffected, row]), 2)) == ["1 of 2 faults were judged."]
    agreed = of_both_tries(down, down, 10)
    assert (agreed.outcome, agreed.failed) == (Outcome.DOWN, 16)


def test_the_reason_why_no_further_round_ran_is_printed_once():
    table = Table([KILL], Style(False))
    row = Row(KILL, Outcome.NOT_JUDGED, ("the lab did not work",))
    assert [len(list(table.lines(row))) for _ in range(3)] == [2, 1, 1]


def test_the_page_shows_what_a_command_printed_as_text():
    page = opening_html(SweepResult([Row(KILL, Outcome.DOWN, ("<script>",), errors="<img>")]), 5, str)
    assert "Single points of failure (no failover within 5 s): db" in page
    assert "&lt;script&gt;<br>&lt;img&gt;" in page


@given(
    st.lists(st.tuples(st.booleans(), st.text(".x", max_size=20)), min_size=1),
    st.sampled_from(["", "damage"]),
)
def test_the_rows_and_the_intervals_add_up_to_the_history(stretches, damage):
    periods, history, rows = [], [], []
    for number, (is_round, letters) in enumerate(stretches):
        recorded = recording(letters, after="")
        periods.append(Period(str(number), 100 * number, is_round))
        history += [replace(request, at=request.at + 100 * number) for request in recorded.requests]
        if is_round:
            rows.append(judge(KILL, recorded, 4, damage, str))
    parts = [*rows, *count_intervals(periods, history)]
    assert sum(part.requests for part in parts) == len(history)
    assert sum(part.failed for part in parts) == sum(not request.ok for request in history)


@pytest.mark.parametrize(("requests", "points"), [("xxxx", ["db"]), ("....", [])])
def test_a_broken_row_is_a_single_point_of_failure_if_requests_failed(requests, points):
    row = judge(KILL, recording(requests, requests), 1, "it is not running", str)
    assert sweep_json(SweepResult([row]))["singlePointsOfFailure"] == points


def test_a_sweep_that_leaves_the_lab_broken_fails_whatever_its_rows_say():
    result = SweepResult([Row(KILL, Outcome.UNAFFECTED)], final_problem="status 404")
    assert not sweep_json(result)["passed"]
    assert ET.fromstring(junit_xml(result)).find(".//failure").get("message") == "status 404"
    assert list(summary_lines(result, 5)) == [
        "The lab worked before the sweep, and does not work now: status 404"
    ]


def test_a_sweep_that_judged_nothing_does_not_pass():
    assert not sweep_passes([])
    assert not sweep_passes([Row(KILL, Outcome.SKIPPED)])


def test_junit_has_a_case_for_each_row_whatever_a_command_printed():
    rows = [Row(KILL, outcome, ("\x1b[31m<b>\0",), recovered_after_s=1) for outcome in Outcome]
    (suite,) = ET.fromstring(junit_xml(SweepResult(rows)))
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["6", "2", "1", "1"]
    assert "<b>" in suite.find("testcase/failure").get("message")


QUEUE = "east/shop/deployment/queue"
POSSIBLE = [
    KILL,
    Experiment("pause", "service/db", "db"),
    Experiment("kill", QUEUE, QUEUE, "it would delete data"),
    Experiment("pause", QUEUE, QUEUE),
]


@pytest.mark.parametrize(
    ("only", "skipped", "runs"),
    [
        ([], [], ["pause:db", f"pause:{QUEUE}", "kill:db"]),
        (["service/db"], [], ["pause:db", "kill:db"]),
        (["kill:my_db"], [], ["kill:db"]),
        (["kill:*"], [], ["kill:db"]),
        (["east/deployment/queue"], [], [f"pause:{QUEUE}"]),
        ([f"kill:{QUEUE}"], [], [f"kill:{QUEUE}"]),
        ([], ["pause:*"], ["kill:db"]),
    ],
)
def test_patterns(only, skipped, runs):
    assert [str(one) for one in select(POSSIBLE, only, skipped, ()) if not one.skip_reason] == runs


@pytest.mark.parametrize("name", ["db", "east/statefulset/db", "kill:east/shop/statefulset/db"])
def test_the_name_of_a_workload_stands_for_each_of_its_pods(name):
    target = "east/shop/statefulset/db"
    rows = [Experiment("kill", target, f"{target}/{pod}", pod=pod) for pod in ("db-0", "db-1")]
    assert [one.is_outage_expected for one in select(rows, [name], (), [name])] == [True, True]


@pytest.mark.parametrize("patterns", [(["bd"], [], []), ([], ["kil:db"], []), ([], [], ["db:kill"])])
def test_a_pattern_that_matches_nothing_is_refused(patterns):
    with pytest.raises(UsageError, match="matches no fault"):
        select(POSSIBLE, *patterns)


@pytest.mark.parametrize(
    ("volume", "mount", "retention", "losses"),
    [
        ({"emptyDir": {}}, {"mountPath": "/data"}, "Retain", [True, False]),
        ({"emptyDir": {"medium": "Memory"}}, {"mountPath": "/tmpdata"}, "Retain", [True, True]),
        ({"ephemeral": {}}, {"mountPath": "/data"}, "Retain", [True, False]),
        ({"emptyDir": {}}, {"mountPath": "/var/cache/nginx"}, "Retain", [False, False]),
        ({"emptyDir": {}}, {"mountPath": "/etc/app", "readOnly": True}, "Retain", [False, False]),
        ({"persistentVolumeClaim": {}}, {"mountPath": "/data"}, "Retain", [False, False]),
        ({"persistentVolumeClaim": {}}, {"mountPath": "/data"}, "Delete", [True, False]),
    ],
)
def test_which_faults_delete_a_workloads_data(volume, mount, retention, losses):
    pod = {"containers": [{"volumeMounts": [{"name": "v", **mount}]}], "volumes": [{"name": "v", **volume}]}
    spec = {"template": {"spec": pod}, "persistentVolumeClaimRetentionPolicy": {"whenScaled": retention}}
    workload = {"metadata": {"name": "db"}, "spec": spec}
    assert [bool(loss_when_scaled_down(workload)), bool(loss_with_memory(workload))] == losses


@pytest.mark.parametrize(("failures", "outcome"), [(5, Outcome.RECOVERED), (6, Outcome.DOWN)])
def test_failures_after_the_restore_may_last_exactly_as_long_as_the_hold(failures, outcome):
    recorded = recording("." * 16, "." + "x" * failures + "." * 8)
    assert judge(KILL, recorded, damage="", mask=str, hold_s=1.0).outcome is outcome


def test_the_latency_is_that_during_the_fault():
    recorded = recording("." * 16)
    recorded = replace(recorded, requests=[*recorded.requests, Request(6, 3)])
    assert judge(KILL, recorded, damage="", mask=str, hold_s=1.0).slowest_s == 0.01


@pytest.mark.parametrize(("requests", "outcome"), [("....", Outcome.SKIPPED), ("x...", Outcome.NOT_JUDGED)])
def test_a_fault_with_nothing_to_act_on_is_skipped_unless_requests_failed(requests, outcome):
    recorded = recording(requests)
    idle = replace(recorded, spans=[replace(recorded.spans[0], idle="no writes")])
    row = judge(replace(KILL, pod="db-0", pods=3), idle, 1, "", str)
    assert (row.outcome, row.notes[0]) == (outcome, "it hit one of 3 pods")


@pytest.mark.parametrize(("reset_method", "late"), [(ResetMethod.RESTART, []), (ResetMethod.NONE, ["rest"])])
def test_failures_between_rounds_are_named_unless_a_restart_explains_them(reset_method, late):
    survey = LabSurvey(reset_method, "it is older", ("volume rows",))
    intervals = [Interval("baseline", 9, 1), Interval("rest", 9, 1), Interval("end", 9, 0)]
    assert [each.name for each in SweepResult([], survey, intervals).late_failures] == late
    assert "volume rows" in Row(KILL, Outcome.DOWN, carried_data=survey.carried_data).all_notes[0]


@pytest.mark.parametrize("outcome", Outcome)
def test_which_rows_pass(outcome):
    passing = ["unaffected", "recovered", "skipped"]
    assert Row(KILL, outcome).passes == (outcome in passing)
    assert Row(replace(KILL, is_outage_expected=True), outcome).passes == (outcome in [*passing, "down"])


@pytest.mark.parametrize("faults", [0, 2])
def test_a_round_is_judged_only_with_its_one_fault(faults):
    recorded = recording("....")
    assert (
        judge(KILL, replace(recorded, spans=recorded.spans * faults), 1, "", str).outcome
        is Outcome.NOT_JUDGED
    )


@pytest.mark.parametrize(
    ("outcomes", "last_line"),
    [
        ("unaffected skipped", "No fault failed a request."),
        ("unaffected recovered", "All faults were survived, but requests failed."),
        ("unaffected down", "Single points of failure"),
        ("unaffected broken", "The lab never recovered from kill:db."),
        ("unaffected not-judged", "1 of 2 faults were judged."),
        ("skipped", "0 of 1 faults were judged."),
    ],
)
def test_a_summary_claims_no_more_than_its_rows(outcomes, last_line):
    result = SweepResult([Row(KILL, Outcome(each)) for each in outcomes.split()])
    assert list(findings(result, 4))[-1].startswith(last_line)


def test_a_summary_names_what_did_not_run_again_and_how_to_mend_the_lab():
    result = SweepResult(final_problem="502", repair_command="`mend`", not_started=["seed"])
    result.edited_code = {"web": ["a", "b"]}
    summary = "".join(summary_lines(result, 4))
    for said in ("run `mend`", "service start seed", "a, b changed after web started"):
        assert said in summary


@pytest.mark.parametrize(("final_problem", "is_advised"), [("", True), ("status 500", False)])
def test_a_longer_rest_is_not_advised_for_a_lab_that_stays_broken(final_problem, is_advised):
    intervals = [Interval("the baseline", 9, 0), Interval("after the last round", 9, 9)]
    result = SweepResult([], LabSurvey(ResetMethod.NONE), intervals, final_problem)
    assert ("raise --rest" in " ".join(findings(result, 5))) == is_advised


def test_a_sweep_that_was_survived_ends_with_its_longest_gap():
    rows = [Row(KILL, Outcome.RECOVERED, recovered_after_s=seconds) for seconds in (3.0, 52.0)]
    *_, last_line = findings(SweepResult([*rows, Row(KILL, Outcome.UNAFFECTED)]), 60.0)
    assert last_line.endswith("The longest gap was 52.0 s, with kill:db.")


def test_the_pages_commands_get_the_flags_that_select_the_lab():
    result = SweepResult([Row(KILL, Outcome.BROKEN, ("run praxis-forge status",))])
    page = opening_html(result, 5, lambda text: text.replace("praxis-forge", "praxis-forge --name '<a>'"))
    assert "run praxis-forge --name &#x27;&lt;a&gt;&#x27; status" in page
