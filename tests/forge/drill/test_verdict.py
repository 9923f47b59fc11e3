"""What a drill concludes from its observations of one or two refusals."""

from dataclasses import replace

import pytest

from forge.drill.outcomes import DrillResult, Finding, TargetResult
from forge.drill.targets import choose_targets
from forge.drill.verdict import Caller, Round, judge, needs_another_refusal
from forge.fault_run.outcome import Outcome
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


def row(name, expected, *rounds):
    return pytest.param(rounds, expected, id=name)


def judged(*rounds):
    result = TargetResult(DB, Outcome.SKIPPED)
    for seen in rounds:
        result = judge(replace(result, refusals=result.refusals + 1), seen)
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
            "a caller is not seen after the second refusal",
            "skipped: not-tested",
            Round([BACK]),
            Round([OCCASIONAL]),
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
    assert needs_another_refusal(seen) == expected


def test_a_caller_of_another_replica_is_said_to_be_there():
    (pair,) = judged(Round([replace(OCCASIONAL, is_connected=True)])).pairs
    assert (pair.outcome, "another replica" in pair.detail) == ("not-tested", True)


def test_the_slowest_recovery_is_reported():
    assert judged(Round([WEB], failed_for_s=7), Round([WEB], failed_for_s=2)).recovered_after_s == 7


def test_an_error_of_forge_takes_away_a_pass_but_no_doubt():
    result = judged(Round([WEB, AWAY])).without_verdict("the engine is gone")
    assert [pair.outcome for pair in DrillResult([result]).pairs] == ["not-judged", "did-not-reconnect"]
