"""What a drill says below its table, in `drill.json` and in JUnit."""

import xml.etree.ElementTree as ET
from dataclasses import replace

import pytest

from forge.drill.outcomes import DrillResult
from forge.drill.report import drill_json, junit_xml
from forge.drill.summary import summary_lines
from forge.drill.targets import choose_targets
from forge.drill.verdict import Round
from tests.forge.drill.test_verdict import AWAY, BACK, CULPRIT, CURED, DAMAGE, OCCASIONAL, QUIET, WEB, judged
from tests.forge.fault_run.graphs import graph, part

SHOP = graph("web>db worker>db", part("web", depends_on=("db", "cache")), part("cache"))


def drilled(seen, calls=SHOP, **fields):
    _, untested = choose_targets(calls, [], [])
    commands = {"repeat_commands": {"db": "drill db"}, "restart_commands": {"worker": "`restart worker`"}}
    return DrillResult([judged(seen)], untested, graph=calls, **commands, **fields)


def said(result):
    return "\n".join(summary_lines(result))


def test_a_pass_lists_what_it_has_not_tested():
    assert said(drilled(Round([WEB, OCCASIONAL]), clusters=["dev"])).splitlines() == [
        "Recovered: web -> db.",
        "Not tested: web -> cache (never called; use a --url or a --command that needs it).",
        "Not tested: worker -> db (it did not call again).",
        "Not tested: the API server of dev (try `praxis-forge fault partition WORKLOAD --peer dev/api`).",
        "The tested callers recovered by themselves. Hangs, lost work and start-up order were not tested.",
    ]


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
