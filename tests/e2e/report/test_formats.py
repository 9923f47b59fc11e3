"""The JSON, JUnit and HTML reports are consistent, escaped and self-contained."""

import json
import re
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from typer.testing import CliRunner

from e2e.lab.grid_lab import EAST
from e2e.main import main
from e2e.report.failover_times import Percentiles, measure_failover
from e2e.report.files import write
from e2e.report.html_page import render_page
from e2e.report.json_junit import RunReport, as_json, as_junit, format_percentiles
from e2e.report.timeline import timeline
from e2e.runner.observations import RENDERED, RevisionEvent
from e2e.runner.recorder import ScenarioRecord
from e2e.runner.verdict import judge_traffic
from forge.api import TimelineEvent
from tests.e2e.kit.records import BEGUN, loss, record, sent

RELEASED = Path(__file__).parents[1] / "released"
"""Holds a report.json written by the first release."""
MARKS = (TimelineEvent(BEGUN + 1.0, "fault", "stop <east>"),)
REQUESTS = (
    sent(BEGUN + 0.5, cluster="gateway-provider-east"),
    sent(BEGUN + 2, cluster="gateway-provider-west"),
    sent(BEGUN + 3, status=502),
)


def result(*records: ScenarioRecord) -> RunReport:
    found = [f for r in records if (f := measure_failover(r, EAST)) is not None]
    return RunReport(
        "grid-edge", "embedded", "2 cores", BEGUN, records, tuple(found), Percentiles.of([0.1]), ("a limit",)
    )


PASSED = record(marks=MARKS, requests=REQUESTS, revisions=loss())
FAILED = record(fault="it was <not> so", name="boundary")
SKIPPED = record(skipped="no engine", name="drain")


def test_json_holds_every_step_with_its_evidence() -> None:
    document = json.loads(as_json(result(PASSED, FAILED, SKIPPED)))
    assert document["ok"] is False
    assert [s["ok"] for s in document["scenarios"]] == [True, False, True]
    assert document["scenarios"][0]["steps"][0]["evidence"][0]["facts"] == {"n": 1}
    assert document["scenarios"][1]["notPlayed"] == ["the last thing"]
    assert document["scenarios"][0]["requests"] == {"sent": 3, "failed": 1}
    assert document["failover"]["spread"]["converged"]["max"] == pytest.approx(1.1)


def test_junit_counts_failed_and_skipped_steps() -> None:
    root = ET.fromstring(as_junit(result(PASSED, FAILED, SKIPPED)))
    suites = {s.get("name"): s for s in root}
    assert [suites[n].get("failures") for n in ("failover", "boundary", "drain")] == ["0", "1", "0"]
    assert len(suites["boundary"]) == 3
    assert suites["boundary"].find("testcase/failure") is not None
    assert len(suites["drain"].findall("testcase/skipped")) == 3


def test_the_html_report_is_complete_and_self_contained() -> None:
    text = render_page(result(PASSED, FAILED, SKIPPED))
    assert not re.search(r"""(?:src|href)\s*=|url\(|@import""", text)
    assert "it was &lt;not&gt; so" in text
    assert "another &lt;thing&gt;" in text
    assert "a limit" in text
    assert text.count("<svg") == text.count("</svg>") == 2


def test_the_timeline_is_xml_with_a_row_for_each_provider() -> None:
    root = ET.fromstring(timeline(PASSED))
    texts = [element.text for element in root.iter("text")]
    assert texts[:2] == ["gateway-provider-east", "gateway-provider-west"]
    assert "stop <east>" in texts
    assert "2" in texts


def test_simultaneous_faults_get_a_line_each_inside_the_picture() -> None:
    root = ET.fromstring(timeline(replace(PASSED, outcome=replace(PASSED.outcome, marks=MARKS * 12))))
    lines = {int(text.get("y")) for text in root.findall("text[@class='fault']")}
    assert len(lines) == 12
    assert max(lines) < int(root.get("viewBox").split()[-1]) - 20


def test_a_burst_of_revisions_gets_one_number() -> None:
    burst = tuple(RevisionEvent(BEGUN + 1 + n / 1000, RENDERED, 70 + n) for n in range(3))
    root = ET.fromstring(timeline(replace(PASSED, revisions=burst)))
    assert [title.text for title in root.iter("title")] == ["70", "71", "72"]
    assert {text.text for text in root.iter("text")} & {"70", "71", "72"} == {"72"}


def test_an_empty_record_has_a_timeline_too() -> None:
    ET.fromstring(timeline(record()))


def every_format(outcome, folder):
    write(result(replace(PASSED, outcome=outcome)), folder)
    shown = CliRunner().invoke(main, ["report", str(folder)])
    texts = [(folder / name).read_text() for name in ("report.json", "report.html", "junit.xml")]
    return shown.exit_code, [*texts, shown.output]


def test_failed_traffic_fails_every_format_though_all_steps_passed(tmp_path):
    code, texts = every_format(replace(PASSED.outcome, verdicts=(judge_traffic(REQUESTS, (), 0),)), tmp_path)
    assert code == 1
    assert all("1 of 3 requests failed" in text for text in texts)
    assert all(REQUESTS[-1].request_id in text for text in texts[:2])
    assert ET.fromstring(texts[2])[0].get("failures") == "1"


def test_a_skipped_step_is_not_counted_as_passed(tmp_path):
    *steps, last = PASSED.outcome.steps
    code, texts = every_format(
        replace(PASSED.outcome, steps=(*steps, replace(last, skipped="no CNI"))), tmp_path
    )
    assert code == 0
    assert all("no CNI" in text for text in texts)
    assert "2 of 3 checks passed, 1 skipped" in texts[1]
    assert ET.fromstring(texts[2])[0].get("skipped") == "1"
    assert "2 of 3 steps" in texts[3]


def test_percentiles_are_printed_only_with_enough_samples():
    assert "p99" not in render_page(result(PASSED))
    assert format_percentiles(Percentiles.of([1])) == "1.000 s"
    assert format_percentiles(Percentiles.of([1, 3])) == "median 2.000 s, max 3.000 s (2 samples)"
    assert "p99 98.000 s" in format_percentiles(Percentiles.of(range(100)))


def test_a_released_report_still_opens():
    shown = CliRunner().invoke(main, ["report", str(RELEASED)])
    assert shown.exit_code == 0
    assert "4 of 4 steps" in shown.output


def fields(value, path=""):
    """Yield the path and type of everything in a JSON document, except the free-form facts."""
    yield path, type(value)
    if isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")
    elif isinstance(value, dict) and not path.endswith(".facts"):
        for key, item in value.items():
            yield from fields(item, f"{path}.{key}")


def test_every_released_json_field_is_still_written_with_its_type():
    released = json.loads((RELEASED / "report.json").read_text())
    assert set(fields(released)) <= set(fields(json.loads(as_json(result(PASSED)))))
