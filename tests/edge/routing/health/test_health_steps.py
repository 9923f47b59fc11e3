"""How long a server is avoided, by whom, and when it is probed. Each row is a story in steps."""

import math

import pytest

from edge.routing.health.refusals import RefusalRun
from edge.routing.health.server_health import AttemptReport, Result, ServerHealth, State
from tests.edge.routing.health.health_reports import show

PROBES = {"can_probe": True}
ALONE = {"is_only_tenant": True}


def report(result, at, **more):
    wording = b"400" if result == "refused" else b""
    return AttemptReport(
        Result(result), result, **{"sent_at": at, "tenant": "alice", "wording": wording, **more}
    )


def met(result, at=100.0, **more):
    return lambda server: show(server, report(result, at, **more), at)


def began(at, sent_at):
    return lambda server: server.progress(sent_at, at, is_complete=False)


def probe(result, at=100.0):
    return lambda server: server.probe_failed(report(result, at), at)


def probe_passed(server):
    server.probe_passed(b"")


def refuses_everybody(server):
    server.refuses_everybody(report("refused", 100.0), 100.0)


def trial(at):
    return lambda server: server.start_trial(at, "alice")


def after(steps):
    server = ServerHealth("own", "llama")
    for step in steps:
        step(server)
    return server


REFUSED = met("refused", **PROBES)
ERROR = met("error", **PROBES)
LEFT = met("abandoned", **PROBES)
SILENCE = met("silence", **PROBES)
SHED_TWICE = [met("shed", 98.0)] * 2
SHED = met("shed", **PROBES)
ASKED_FOR_TIME = met("shed", retry_after_s=60.0)
REFUSES_ALICE = [REFUSED, refuses_everybody]


@pytest.mark.parametrize(
    ("steps", "state", "until"),
    [
        pytest.param([], "serving", 0, id="new"),
        pytest.param([met("unreachable"), probe_passed], "down", 101, id="unreachable"),
        pytest.param([lambda server: server.mark_down("check", 1.0)], "down", math.inf, id="a failed health check"),
        pytest.param([met("not_ready")], "failing", 101, id="loading"),
        pytest.param([met("not_ready"), met("success")], "serving", 0, id="loaded"),
        pytest.param([met("not_ready"), met("unavailable", has_other_requests=True)], "failing", 101, id="failing does not turn busy"),
        pytest.param([met("not_ready"), met("error", **ALONE)], "failing", 105, id="one error prolongs a failure"),
        pytest.param([met("success"), met("unavailable")], "serving", 0, id="an earlier success shows no load"),
        pytest.param([met("no_credit", **ALONE)], "failing", 110, id="no credit"),
        pytest.param([met("unauthorized", **ALONE)], "failing", 110, id="a wrong key"),
        pytest.param([met("no_credit", **ALONE, **PROBES)], "serving", 0, id="a probe gives a second opinion"),
        pytest.param([met("error", tenant="bob"), *[met("error")] * 4], "failing", 105, id="two tenants' errors"),
        pytest.param([met("silence", tenant="bob"), met("silence")], "failing", 110, id="two tenants' timeouts"),
        pytest.param([met("silence", tenant="bob"), SILENCE], "serving", 0, id="the probe decides even then"),
        pytest.param([SHED, met("success", 100.5, sent_at=99.0)], "busy", 100.5, id="an answer frees a slot"),
        pytest.param([SHED, began(102.0, sent_at=99.0)], "busy", 101, id="its start does not"),
        pytest.param([SHED, began(101.0, sent_at=100.0)], "serving", 0, id="a second without refusals"),
        pytest.param([SHED, met("success", 200.0)], "serving", 0, id="a long time without refusals"),
        pytest.param([SHED, trial(105.0), probe_passed], "busy", 101, id="a busy server needs no trial"),
        pytest.param([ASKED_FOR_TIME, met("success", 102.0, sent_at=99.0)], "busy", 160, id="Retry-After holds"),
        pytest.param([ASKED_FOR_TIME, met("success", 100.5), trial(101.0)], "busy", 100.5, id="until a new request passes"),
        pytest.param([ASKED_FOR_TIME, trial(160.0)], "busy", 170, id="a trial has ten seconds"),
        pytest.param([met("shed", retry_after_s=0.5), trial(101.0)], "busy", 101.5, id="or the shorter wait"),
        pytest.param([probe("error"), trial(105.0)], "failing", 110, id="a failed probe"),
        pytest.param([probe("error"), probe_passed, trial(101.0)], "serving", 0, id="a passed probe"),
        pytest.param([probe("silence")], "failing", 105, id="a silent probe"),
        pytest.param([ASKED_FOR_TIME, probe("shed")], "busy", 101, id="a shed probe"),
        pytest.param([*SHED_TWICE, SHED, probe("shed")], "failing", 105, id="a shed probe at an idle server"),
        pytest.param([probe("refused")], "serving", 0, id="a refused probe proves nothing"),
        pytest.param([SHED, probe("refused")], "busy", 101, id="nor does it end a busy spell"),
        pytest.param([probe("error"), probe("refused", 101.0), probe("refused", 102.0)], "failing", 102, id="it lets clients try"),
        pytest.param(REFUSES_ALICE, "failing", 100, id="refuses everybody, so others may try it"),
        pytest.param([*REFUSES_ALICE, probe("refused", 200.0)], "failing", 200, id="which each probe renews"),
        pytest.param([met("success"), *REFUSES_ALICE, met("success", path=b"/other")], "failing", 100, id="another route answers"),
        pytest.param([*REFUSES_ALICE, met("success", path=b"/other")], "serving", 0, id="the refused route never worked"),
        pytest.param([*REFUSES_ALICE, probe_passed, met("refused", **ALONE)], "serving", 0, id="refuted"),
    ],
)  # fmt: skip
def test_how_long_everybody_avoids_it(steps, state, until):
    server = after(steps)
    assert (server.state, server.avoid_until) == (state, until)


@pytest.mark.parametrize("before", [[], [met("success", 1.0)], [probe_passed]], ids=["new", "used", "probed"])
@pytest.mark.parametrize(("step", "count"), [(REFUSED, 3), (LEFT, 3), (ERROR, 5)])
def test_how_many_in_a_row_call_for_a_probe(before, step, count):
    assert not after(before + [step] * (count - 1)).is_troubled
    suspect = after(before + [step] * count)
    assert (suspect.state, suspect.is_troubled, suspect.holds_requests) == (
        State.SERVING,
        True,
        step is ERROR,
    )


def circuit(at):
    return met("circuit_open", at, **PROBES)


@pytest.mark.parametrize(
    ("steps", "suspicion"),
    [
        pytest.param([met("refused")] * 9, None, id="no probe can be sent"),
        pytest.param([*[met("refused")] * 9, REFUSED], "refused", id="refusals, once it can"),
        pytest.param([*[met("abandoned")] * 9, LEFT], "abandoned", id="hang-ups, once it can"),
        pytest.param([*[met("error")] * 9, ERROR], "error", id="errors, once it can"),
        pytest.param([probe("refused"), *[met("refused", 104.9, **PROBES)] * 3], None, id="just refused one"),
        pytest.param([probe("refused", 95.0), *[REFUSED] * 3], "refused", id="five seconds later"),
        pytest.param([probe("refused", 50.0), *[REFUSED] * 3], "refused", id="much later"),
        pytest.param([met("success"), SILENCE, *[REFUSED, LEFT, ERROR] * 5, circuit(200.0)], "silence", id="silence outranks the rest"),
        pytest.param([met("no_credit", **PROBES), SILENCE], "silence", id="and replaces it"),
        pytest.param([*SHED_TWICE, SHED], "shed", id="sheds with nothing running"),
        pytest.param([*SHED_TWICE, met("shed", may_be_working=True, **PROBES)], None, id="may be working"),
        pytest.param([*SHED_TWICE, LEFT, SHED], None, id="a hang-up shows work"),
        pytest.param([*SHED_TWICE, met("silence"), SHED], None, id="so does a timeout"),
        pytest.param([*[met("refused", 98.0)] * 2, SHED], None, id="bad requests are no load"),
        pytest.param([met("success", 98.0), met("error"), circuit(100.0)], "error", id="an error opened the circuit"),
        pytest.param([met("circuit_open")], None, id="an open circuit without probes"),
        pytest.param([met("not_ready"), circuit(100.0)], None, id="known to fail"),
        pytest.param([circuit(100.0), probe_passed, circuit(104.9)], None, id="recently probed"),
        pytest.param([circuit(100.0), probe_passed, circuit(105.0)], "circuit_open", id="probed five seconds ago"),
    ],
)  # fmt: skip
def test_what_a_probe_has_to_settle(steps, suspicion):
    server = after(steps)
    assert server.suspicion == suspicion
    assert server.holds_requests is (suspicion in ("error", "silence", "shed"))


@pytest.mark.parametrize(
    ("steps", "until", "is_final"),
    [
        ([met("silence")], 110.0, False),
        ([met("no_credit")], 110.0, False),
        ([met("silence", **ALONE)], 110.0, True),
        ([met("silence", **ALONE, **PROBES)], 110.0, False),
        ([met("error", **ALONE)] * 5, 105.0, True),
        ([met("unavailable"), met("success", sent_at=99.0)], 101.0, False),
        ([met("unavailable", retry_after_s=60.0), trial(160.0)], 170.0, False),
        (REFUSES_ALICE, 105.0, True),
    ],
)
def test_how_long_the_one_witness_avoids_it(steps, until, is_final):
    server = after(steps)
    assert server.is_troubled
    assert server.unconfirmed_failure("alice", until - 0.1).is_final is is_final
    for tenant, now in (("alice", until), ("alice", until + 1), ("bob", 100.0)):
        assert server.unconfirmed_failure(tenant, now) is None
    for later in (100.0, 101.0):
        assert not after([*steps, met("success", later)]).is_troubled


@pytest.mark.parametrize(
    ("steps", "result", "tenants"),
    [
        ([], "no_credit", []),
        ([REFUSED] * 9, "refused", []),
        (REFUSES_ALICE, "refused", ["alice", "carol"]),
        ([*REFUSES_ALICE, met("success")], "refused", []),
        ([*REFUSES_ALICE, probe_passed], "refused", []),
        ([met("not_ready")], "refused", []),
        (
            [met("not_ready"), lambda server: server.restore("no recent failure")],
            "not_ready",
            ["alice", "carol"],
        ),
        ([met("no_credit")], "no_credit", ["alice"]),
        ([met("no_credit", **PROBES)], "no_credit", []),
        ([met("no_credit"), met("success")], "no_credit", []),
    ],
)
def test_whose_refused_request_was_a_trial(steps, result, tenants):
    server = after(steps)
    assert [
        each for each in ("alice", "carol") if server.is_known_to_refuse(Result(result), b"400", each)
    ] == tenants


@pytest.mark.parametrize("is_reset", [False, True])
@pytest.mark.parametrize(
    ("times", "is_long"),
    [
        ((10, 11, 12), True),
        ((10, 11, 11.9), False),
        ((10, 20), False),
        ((10, 10, 10, 310), True),
        ((10, 10, 10, 311, 320), False),
        ((10, 400, 401, 402), True),
    ],
)
def test_a_long_run_has_three_refusals_over_two_seconds_without_a_long_pause(times, is_long, is_reset):
    run = RefusalRun()
    if is_reset:
        run.add(1.0)
        run.reset()
    for now in map(float, times):
        run.add(now)
    assert run.is_long(now) is is_long
