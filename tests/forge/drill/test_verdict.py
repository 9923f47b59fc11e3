"""What a drill concludes from its observations of one or two refusals."""

from dataclasses import replace

import pytest

from forge.drill.outcomes import DrillResult, Finding, Outage, TargetResult
from forge.drill.targets import choose_targets
from forge.drill.verdict import Caller, Round, judge, needs_another_outage
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import rate_limit
from tests.forge.fault_run.graphs import graph

(DB,), _ = choose_targets(graph("web>db worker>db"), [], [])
WEB = Caller("web", "db", had_connection=True, has_returned=True)
BACK = replace(WEB, name="worker")
AWAY = replace(BACK, has_returned=False)
OCCASIONAL = Caller("worker", "db")
QUIET = replace(BACK, silence="it fell silent")
QUIET_ELSEWHERE = Caller("worker", "cache", silence="it fell silent")
DAMAGE = {"damage": "requests fail", "findings": [Finding("web", "requests fail")]}
CURED = {**DAMAGE, "is_cured": True}
CULPRIT = replace(WEB, has_returned=False, was_restarted=True)
POLLER = replace(OCCASIONAL, may_be_hit=True)
AFTER_STOP = {"outage": Outage.STOP, "fails_after_reconnecting": True}


def row(name, expected, *rounds):
    return pytest.param(rounds, expected, id=name)


def judged(*rounds, target=DB):
    result = TargetResult(target, Outcome.SKIPPED)
    for seen in rounds:
        result = judge(result.with_outage(seen.outage), seen)
    return result


@pytest.mark.parametrize(
    ("rounds", "expected"),
    [
        row("both are back", "recovered: recovered recovered", Round([WEB, BACK])),
        row("a subscriber stays away", "not-judged: recovered did-not-reconnect", Round([WEB, AWAY])),
        row("a worker reconnects and stalls", "not-judged: recovered went-quiet", Round([WEB, QUIET])),
        row(
            "a poller without a lasting connection stops",
            "not-judged: recovered went-quiet",
            Round([WEB, replace(OCCASIONAL, silence="it fell silent")]),
        ),
        row(
            "a worker is back, but its other traffic has stopped",
            "not-judged: recovered went-quiet recovered",
            Round([WEB, BACK, QUIET_ELSEWHERE]),
        ),
        row(
            "a caller that stays away is named once",
            "not-judged: recovered did-not-reconnect",
            Round([QUIET_ELSEWHERE, WEB, AWAY]),
        ),
        row("a cron job does not call again", "recovered: recovered not-tested", Round([WEB, OCCASIONAL])),
        row(
            "a worker gets no work during the refusal",
            "recovered: recovered not-tested",
            Round([WEB, replace(OCCASIONAL, has_returned=True)]),
        ),
        row(
            "it is refused, and calls again",
            "recovered: recovered",
            Round([replace(OCCASIONAL, has_called_during=True, has_returned=True)]),
        ),
        row(
            "a poller that missed the refusal may have missed the stop too",
            "recovered: recovered not-tested",
            Round([WEB, replace(OCCASIONAL, has_returned=True)]),
            Round([WEB, replace(POLLER, has_called_during=True, has_returned=True)], outage=Outage.STOP),
        ),
        row(
            "a poller that met the refusal calls again after the stop",
            "recovered: recovered recovered",
            Round([WEB, replace(POLLER, has_called_during=True, has_returned=True)]),
            Round([WEB, replace(POLLER, has_returned=True)], outage=Outage.STOP),
        ),
        row(
            "only a health check may have called since",
            "not-judged: recovered not-judged",
            Round([WEB, replace(POLLER, has_only_checks=True)]),
        ),
        row(
            "a consumer that fails for good stays in doubt",
            "not-judged: recovered not-judged",
            Round([WEB, replace(BACK, keeps_failing=True)]),
            Round([WEB, BACK]),
        ),
        row("nobody calls again", "skipped: not-tested", Round([OCCASIONAL])),
        row("nobody meets the refusal", "skipped: not-tested", Round([WEB], has_hit=False)),
        row("one refusal of two is met", "recovered: recovered", Round([WEB]), Round([WEB], has_hit=False)),
        row(
            "a caller cannot be refused",
            "recovered: recovered not-tested",
            Round([WEB, replace(BACK, why_spared="it is out of reach")]),
        ),
        row(
            "a subscriber comes back only once",
            "not-judged: recovered did-not-reconnect",
            Round([WEB, BACK]),
            Round([WEB, AWAY]),
        ),
        row(
            "a dead subscriber has no connection for the second refusal",
            "not-judged: recovered did-not-reconnect",
            Round([WEB, AWAY]),
            Round([WEB, OCCASIONAL]),
        ),
        row(
            "a caller stays at another replica",
            "recovered: recovered",
            Round([BACK]),
            Round([replace(OCCASIONAL, is_connected=True)]),
        ),
        row(
            "the second refusal misses a caller that came back",
            "recovered: recovered",
            Round([BACK]),
            Round([OCCASIONAL]),
        ),
        row(
            "a poller is hit and stays away", "not-judged: recovered did-not-reconnect", Round([WEB, POLLER])
        ),
        row(
            "a regular poller is hit and stops",
            "not-judged: recovered went-quiet",
            Round([WEB, replace(POLLER, silence="it fell silent")]),
        ),
        row(
            "a poller survives only the first refusal",
            "not-judged: did-not-reconnect",
            Round([replace(POLLER, has_called_during=True, has_returned=True)]),
            Round([POLLER]),
        ),
        row(
            "damage stays a finding while the callers are unobserved",
            "broken: broken did-not-reconnect",
            Round([CULPRIT, AWAY], unobserved="no nft", **DAMAGE),
        ),
        row(
            "a doubtful pair breaks in the second refusal",
            "broken: broken recovered",
            Round([replace(WEB, has_returned=False), BACK]),
            Round([CULPRIT, BACK], **CURED),
        ),
        row("a rate limit is no finding", "not-judged: not-judged", Round([WEB], damage=rate_limit("429"))),
        row(
            "one more refusal shows a bug that a restart had hidden",
            "broken: broken broken",
            Round([CULPRIT, replace(BACK, was_restarted=True)], **CURED),
            Round([CULPRIT, BACK], **{**CURED, "findings": [Finding("worker", "requests fail")]}),
        ),
        row(
            "one more refusal clears a restarted suspect, and keeps the finding",
            "broken: broken recovered",
            Round([CULPRIT, replace(BACK, was_restarted=True)], **CURED),
            Round([WEB, BACK]),
        ),
        row(
            "a finding stands if one more refusal lapses",
            "broken: broken recovered",
            Round([CULPRIT, BACK], **CURED),
            Round([WEB, BACK], lapse="the rules are gone"),
        ),
        row("only the culprit fails", "broken: broken recovered", Round([CULPRIT, BACK], **CURED)),
        row(
            "another caller had not reconnected before its restart",
            "broken: broken did-not-reconnect",
            Round([CULPRIT, replace(OCCASIONAL, was_restarted=True)], **CURED),
        ),
        row(
            "a restarted suspect has not recovered by itself",
            "broken: broken not-judged",
            Round([CULPRIT, replace(BACK, was_restarted=True)], **CURED),
        ),
        row("nobody recovers in a broken system", "broken: broken not-judged", Round([WEB, BACK], **DAMAGE)),
        row(
            "a caller stays away beside a finding",
            "broken: broken did-not-reconnect",
            Round([WEB, AWAY], **DAMAGE),
        ),
        row("the refusal lapses", "not-judged: not-judged", Round([WEB], lapse="the rules are gone")),
        row(
            "it lapses because the target crashes",
            "recovered: recovered",
            Round([WEB], lapse="db has restarted", has_target_crashed=True, has_hit=False),
        ),
        row("a job may have finished", "not-judged: not-judged", Round([WEB], possible_jobs=["seed"])),
        row(
            "a possible job is no finding",
            "not-judged: not-judged",
            Round([WEB], damage="seed is not running", possible_jobs=["seed"]),
        ),
        row(
            "a return could not have been seen", "not-judged: not-judged", Round([AWAY], unobserved="no nft")
        ),
        row("a return was seen before that", "recovered: recovered", Round([WEB], unobserved="no nft")),
    ],
)
def test_the_verdict(rounds, expected):
    result = judged(*rounds)
    assert f"{result.outcome}: {' '.join(pair.outcome for pair in result.pairs)}" == expected
    assert DrillResult([result]).passes == expected.startswith("recovered")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        pytest.param(Round([WEB, AWAY]), True, id="one caller is back"),
        pytest.param(Round([AWAY]), False, id="nobody is"),
        pytest.param(Round([QUIET]), False, id="the only caller has stalled"),
        pytest.param(Round([CULPRIT, BACK], **CURED), False, id="there is a finding"),
        pytest.param(Round([WEB], lapse="the rules are gone"), False, id="the refusal did not last"),
    ],
)
def test_a_second_refusal_needs_a_caller_to_refuse(seen, expected):
    assert needs_another_outage(seen) == expected


@pytest.mark.parametrize(
    ("seen", "has_health_check", "expected"),
    [
        pytest.param({**CURED, **AFTER_STOP}, True, "broken", id="a restart cures it beside a healthy store"),
        pytest.param({**CURED, **AFTER_STOP}, False, "not-judged", id="the store may have been loading"),
        pytest.param({**DAMAGE, **AFTER_STOP}, True, "not-judged", id="no restart cures it"),
        pytest.param({**DAMAGE, "outage": Outage.STOP}, False, "broken", id="a caller stays away or exits"),
        pytest.param({**DAMAGE, "fails_after_reconnecting": True}, False, "broken", id="after a refusal"),
    ],
)
def test_failures_although_each_caller_has_reconnected(seen, has_health_check, expected):
    target = replace(DB, part=replace(DB.part, has_health_check=has_health_check))
    finding = Finding("web", "requests fail", (), ("web | NOSCRIPT",), ("Restarting web cured it.",))
    seen = Round([WEB], **{**seen, "findings": [finding], "changed_addresses": ["db has moved"]})
    result = judged(Round([WEB]), seen, target=target)
    assert result.outcome == expected
    if expected == "broken":
        assert result.findings[0].notes == ("Restarting web cured it.", "db has moved.")
    else:
        assert (result.findings, result.notes[1:4]) == ((), (*finding.errors, *finding.notes, "db has moved"))
        assert "db may be empty or still starting" in result.notes[-1]


@pytest.mark.parametrize(("damage", "advice"), [("", "`job: true`"), ("seed is down", "praxis-forge detach")])
def test_the_advice_for_a_possible_job(damage, advice):
    (note,) = judged(Round([WEB], damage=damage, possible_jobs=["seed"])).notes
    assert advice in note


def test_a_caller_of_another_replica_is_said_to_be_there():
    (pair,) = judged(Round([replace(OCCASIONAL, is_connected=True)])).pairs
    assert (pair.outcome, "another replica" in pair.detail) == ("not-tested", True)


def test_the_slowest_recovery_is_reported():
    assert judged(Round([WEB], failed_for_s=7), Round([WEB], failed_for_s=2)).recovered_after_s == 7


def test_an_error_of_forge_takes_away_a_pass_but_no_doubt():
    result = judged(Round([WEB, AWAY])).without_verdict("the engine is gone")
    assert [pair.outcome for pair in DrillResult([result]).pairs] == ["not-judged", "did-not-reconnect"]
