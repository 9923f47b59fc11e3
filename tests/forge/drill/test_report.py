"""What a drill says below its table, in `drill.json` and in JUnit."""

import xml.etree.ElementTree as ET
from dataclasses import replace

import pytest

from forge.drill.outcomes import DrillResult, Finding, Outage
from forge.drill.report import Table, drill_json, junit_xml
from forge.drill.summary import opening_lines, summary_lines
from forge.drill.targets import choose_targets
from forge.drill.verdict import Round
from forge.render.style import Style
from tests.forge.drill.test_verdict import (
    AWAY,
    BACK,
    CULPRIT,
    CURED,
    DAMAGE,
    OCCASIONAL,
    POLLER,
    QUIET,
    WEB,
    judged,
)
from tests.forge.fault_run.graphs import graph, part

SHOP = graph("web>db worker>db", part("web", depends_on=("db", "cache")), part("cache"))


def drilled(seen, calls=SHOP, **fields):
    _, untested = choose_targets(calls, [], [])
    commands = {"repeat_commands": {"db": "drill db"}, "restart_commands": {"worker": "`restart worker`"}}
    return DrillResult([judged(seen)], untested, graph=calls, **commands, **fields)


def said(result):
    return "\n".join(summary_lines(result))


@pytest.mark.parametrize(
    ("failing", "result", "lists", "verdict"),
    [
        ("", "reconnected", ["Reconnected: web -> db, worker -> db."], "reconnected"),
        (
            "web",
            "web recovered, worker reconnected",
            ["Recovered: web -> db.", "Reconnected: worker -> db."],
            "recovered or reconnected",
        ),
    ],
)
def test_only_a_caller_whose_requests_failed_has_recovered(failing, result, lists, verdict):
    found = drilled(Round([WEB, BACK], failing_caller=failing))
    (row,) = found.rows
    assert next(Table([row.target], Style()).lines(row)).endswith(f"  {result}")
    assert said(found).splitlines()[: len(lists)] == lists
    assert f"The tested callers {verdict} by themselves." in said(found)
    assert [pair["outcome"] for pair in drill_json(found)["pairs"] if pair["dependency"] == "db"] == [
        "recovered"
    ] * 2


def test_a_pass_lists_what_it_has_not_tested():
    assert said(
        drilled(
            Round([WEB, OCCASIONAL], failing_caller="web"), clusters=["dev"], command_for_stops="drill --stop"
        )
    ).splitlines() == [
        "Recovered: web -> db.",
        "Not tested: web -> cache (never called; use a --url or a --command that needs it).",
        "Not tested: worker -> db (it did not call again).",
        "Not tested: the API server of dev (try `praxis-forge fault partition WORKLOAD --peer dev/api`).",
        "Running, but not seen to recover: cache, worker.",
        (
            "The tested callers recovered by themselves. Hangs, lost work and start-up order were not tested. "
            "Connection resets were tested, and a restart was not: drill --stop"
        ),
    ]


@pytest.mark.parametrize(
    ("second", "ending"),
    [
        (Outage.STOP, "Connection resets and a restart of db were tested."),
        (Outage.SECOND_REFUSAL, "Connection resets were tested, and a restart of db was not."),
    ],
)
def test_a_pass_with_stop_says_what_was_restarted(second, ending):
    assert said(DrillResult([judged(Round([WEB]), Round([WEB], outage=second))])).endswith(ending)


@pytest.mark.parametrize(
    ("why_not", "expected"),
    [
        ("", "stops and starts db."),
        ("it keeps data in a tmpfs", "db is not stopped, because it keeps data in a tmpfs."),
    ],
)
def test_a_drill_first_says_what_it_will_stop(why_not, expected):
    result = drilled(Round([WEB]), graph("web>db", part("db", why_no_restart=why_not)))
    _, line = opening_lines(result, [] if why_not else [result.rows[0].target], 5)
    assert expected in line
    assert "empty" not in line


@pytest.mark.parametrize("outage", [Outage.STOP, Outage.SECOND_REFUSAL])
def test_a_store_that_saves_nothing_is_named_before_and_after_its_stop(outage):
    calls = graph("web>db", part("db", why_emptied="it saves nothing to disk"))
    targets, _ = choose_targets(calls, [], [])
    result = DrillResult([judged(Round([WEB]), Round([WEB], outage=outage), target=targets[0])], graph=calls)
    is_stopped = outage is Outage.STOP
    opening = "\n".join(opening_lines(result, targets if is_stopped else [], 5))
    assert ("db will come back empty, because it saves nothing" in opening) == is_stopped
    assert ("db came back empty" in said(result)) == is_stopped
    assert drill_json(result)["targets"][0]["cameBackEmpty"] == is_stopped


@pytest.mark.parametrize(
    ("calls", "web", "erring", "expected"),
    [
        pytest.param(graph("web>db"), WEB, (), [], id="everything was seen"),
        pytest.param(graph("web>db", part("beat")), WEB, (), ["beat"], id="a service that calls nobody"),
        pytest.param(graph("web>db-1 web>db-2"), WEB, (), ["db-2"], id="a replica of the target"),
        pytest.param(
            graph("web-1>db web-2>db"),
            replace(WEB, absent_replicas=("web-2",)),
            (),
            ["web-2 (no new call to db)"],
            id="a replica of a server",
        ),
        pytest.param(
            graph("web>db", part("web", pods=3)),
            WEB,
            (),
            ["each of the 3 pods of web (their calls are seen as one)"],
            id="the pods of a Deployment",
        ),
        pytest.param(
            graph("web>db"),
            WEB,
            ("web",),
            ["web (it connected again, but logs errors even without an outage)"],
            id="a caller whose errors say nothing",
        ),
    ],
)
def test_a_pass_names_what_it_did_not_see_recover(calls, web, erring, expected):
    (target,), _ = choose_targets(calls, [], [])
    result = DrillResult([judged(Round([web]), target=target)], graph=calls, always_erring=erring)
    assert (result.passes, drill_json(result)["notSeenToRecover"]) == (True, expected)
    assert ("Reconnected: web -> db" in said(result)) == (not any("web" in one for one in expected))


@pytest.mark.parametrize(
    ("worker", "expected"),
    [
        (
            replace(AWAY, ends_with_error=True),
            "Its last log line is a connection error, so it is probably broken.",
        ),
        (replace(BACK, keeps_failing=True), "worker keeps logging errors after db refused connections."),
        (replace(POLLER, has_only_checks=True), "worker was not seen apart from its health check after db"),
    ],
)
def test_a_doubt_says_what_the_caller_did(worker, expected):
    result = drilled(Round([WEB, replace(worker, errors=("worker | NOGROUP",))]))
    assert not result.passes
    for words in (expected, "worker | NOGROUP", "`restart worker`", "--skip worker@db"):
        assert words in said(result)


def test_a_dependency_without_a_port_gets_no_advice_that_cannot_be_followed():
    text = said(drilled(Round([WEB, BACK]), replace(SHOP, listeners=SHOP.listeners - {"cache"})))
    assert ("only order the start" in text, "use a --url" in text) == (True, False)


@pytest.mark.parametrize(("now", "is_noted"), [(1, True), (2, False)])
def test_a_pass_counts_a_workers_connections_from_before_the_first_outage(now, is_noted):
    first = Round([replace(BACK, had_connections=2, has_connections=1)])
    second = Round([replace(BACK, had_connections=1, has_connections=now)])
    data = drill_json(DrillResult([judged(first, second)]))
    note = "worker holds 1 of its 2 connections; a pool may have shrunk, or a subscription may be lost"
    assert (data["passed"], data["targets"][0]["notes"]) == (True, [note] if is_noted else [])


@pytest.mark.parametrize(
    ("worker", "subject"),
    [(BACK, "web did not reconnect, and the system"), (AWAY, "The system")],
    ids=["one caller is away", "two are"],
)
def test_the_headline_names_the_one_suspect_that_did_not_reconnect(worker, subject):
    error = "web | connection is closed"
    away = replace(WEB, has_returned=False, errors=(error,))
    finding = Finding("", "requests fail", ("web", "worker"), (error,))
    text = said(drilled(Round([away, worker], damage="requests fail", findings=[finding])))
    assert text.startswith(f"{subject} never recovered after db refused connections.")
    assert text.count(error) == 1


def test_the_advice_for_a_slow_poller_has_a_longer_recovery():
    assert "--recovery that is longer than its interval" in said(drilled(Round([WEB, POLLER])))


@pytest.mark.parametrize(("worker", "words"), [(AWAY, "did not reconnect"), (QUIET, "went quiet")])
def test_a_caller_in_doubt_gets_three_ways_on_and_is_no_finding(worker, words):
    text = said(drilled(Round([WEB, replace(worker, errors=("worker | ECONNRESET",))])))
    assert f"worker {words} after db refused connections. It may be idle, or broken." in text
    for expected in (
        "worker | ECONNRESET",
        "`restart worker`",
        "--command",
        "--skip worker@db",
        "no verdict",
    ):
        assert expected in text
    assert "never recovered" not in text


@pytest.mark.parametrize("outage", [Outage.REFUSAL, Outage.STOP])
def test_only_a_stop_waits_for_a_caller_whose_migration_is_over(outage):
    text = said(drilled(Round([WEB, AWAY], outage=outage)))
    assert ("drill once that is over" in text) == (outage is Outage.STOP)


@pytest.mark.parametrize(
    ("web", "as_host"),
    [
        pytest.param(replace(WEB, has_returned=False), False, id="no pair would remain"),
        pytest.param(WEB, True, id="both use one port of this machine"),
    ],
)
def test_skip_is_not_offered_where_it_cannot_help(web, as_host):
    calls = replace(SHOP, as_host=SHOP.calls) if as_host else SHOP
    assert "--skip" not in said(drilled(Round([web, AWAY]), calls))


def test_each_restarted_service_that_had_not_reconnected_is_named():
    text = said(drilled(Round([CULPRIT, replace(AWAY, was_restarted=True)], **CURED)))
    assert "web never recovered after db" in text
    assert "worker did not reconnect after db refused connections.\n  The drill has restarted it." in text


def test_a_finding_names_every_service_at_the_address():
    calls = graph("web>db worker>db", part("app", network_owner="web"))
    assert "web or app never recovered" in said(drilled(Round([CULPRIT, BACK], **CURED), calls))


def test_the_json_has_the_pairs():
    data = drill_json(drilled(Round([WEB, AWAY])))
    assert (data["passed"], data["targets"][0]["outcome"]) == (False, "not-judged")
    assert [(one["caller"], one["dependency"], one["outcome"]) for one in data["pairs"]] == [
        ("web", "cache", "not-tested"),
        ("web", "db", "recovered"),
        ("worker", "db", "did-not-reconnect"),
    ]


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        pytest.param(Round([WEB, BACK]), {}, id="a pass"),
        pytest.param(Round([WEB, AWAY]), {"refuse:db": ("error", "worker did not reconnect")}, id="a doubt"),
        pytest.param(Round([WEB, BACK], **DAMAGE), {"refuse:db": ("failure", "web never")}, id="a finding"),
        pytest.param(
            Round([OCCASIONAL]), {"the drill has a verdict": ("error", "no verdict")}, id="nothing tested"
        ),
    ],
)
def test_junit_is_green_only_after_a_pass(seen, expected):
    cases = {one.get("name"): one for one in ET.fromstring(junit_xml(drilled(seen))).iter("testcase")}
    assert {"refuse:db", "refuse:cache", "refuse:web"} <= cases.keys()
    red = {name for name, one in cases.items() if {"error", "failure"} & {child.tag for child in one}}
    assert red == expected.keys()
    for name, (tag, words) in expected.items():
        assert words in ET.tostring(cases[name].find(tag), "unicode")
