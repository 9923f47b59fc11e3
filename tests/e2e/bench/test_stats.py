"""Figures from outcomes whose right answers are known, and the reports that show them."""

import json
from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from e2e.bench import report
from e2e.bench.stats import Outcome, Run, failed_not_in_flight, percentile, summarize
from e2e.bench.workloads import WORKLOADS, generate

NAMED = {workload.name: workload for workload in WORKLOADS}


def run(name, *outcomes, kill=None):
    return Run("m", NAMED[name], 1, "grid", generate(NAMED[name], 1), list(outcomes), kill)


def served(at, server="home", wait=0.1, **more):
    return replace(Outcome(at, 0, 0, "big", at + wait + 2, wait, server), **more)


def failed(at, ended, **more):
    return replace(Outcome(at, 0, 0, "big", ended, error="status 503"), **more)


@pytest.mark.parametrize(("values", "share", "found"), [([], 0.5, None), ([3, 1, 2], 0.5, 2), (range(1, 21), 0.95, 19), ([1, 9], 0.95, 9)])  # fmt: skip
def test_percentiles_are_by_nearest_rank(values, share, found):
    assert percentile(values, share) == found


def test_seeds_are_pooled_and_a_cut_stream_is_a_failure_without_a_time():
    found = summarize(
        [run("equal", served(1), served(2, wait=9, error="cut")), run("equal", served(1, "west", 3))]
    )
    assert (found.requests, found.errors, found.p50_s, found.p95_s) == (3, {"cut": 1}, 0.1, 3)
    assert found.served == {"home": 1, "east": 0, "west": 1}


@pytest.mark.parametrize(("late", "busy"), [([0.05] * 200, False), ([0] * 199 + [0.5], False), ([0] * 199 + [2], True), ([0.2] * 200, True)])  # fmt: skip
def test_late_requests_flag_the_run(late, busy):
    assert summarize([run("equal", *(served(1, late=each) for each in late))]).too_busy is busy


def test_the_local_share_leaves_out_the_burst():
    outcomes = served(1), served(2), served(3), served(50, "east"), served(100, "east")
    assert summarize([run("local", *outcomes)]).figures == {"calm_local_share": 0.75}


def test_overload_counts_slot_time_within_the_burst_without_the_queue():
    half = [served(10, wait=10.1, ended=200, tenant="small") for _ in range(3)]
    half += [served(20, wait=30.1, ended=80, tenant=tenant) for tenant in ("big", "small") * 3]
    assert summarize([run("overload", *half, failed(30, 30.5, retry_after=True))]).figures == {
        "served_capacity_share": pytest.approx(0.5),
        "refusal_p50_s": 0.5,
        "refusal_p95_s": 0.5,
        "big_success_share": 0.75,
        "small_success_share": 1,
    }


def test_overload_is_summarized_for_a_router_that_hides_the_server():
    def share(server):
        outcome = served(20, server, wait=30.1, ended=80, tenant="big")
        return summarize([run("overload", outcome)]).figures["served_capacity_share"]

    assert share("") == pytest.approx(share("home"))


def test_a_trace_reports_hits_by_token_and_the_busiest_server():
    made = run(
        "equal", served(1, prompt_tokens=30, cached_tokens=10), served(2), served(3, "east", prompt_tokens=10)
    )
    made.schedule = replace(made.schedule, scaling="scaled")
    assert summarize([made]).figures == {"cache_hit_share": 0.25, "busiest_to_even": 2}


@pytest.mark.parametrize(
    ("name", "outcome", "explained"),
    [
        pytest.param("region-loss", failed(20.2, 20.6, server="west"), True, id="streaming from the region"),
        pytest.param("region-loss", failed(20.2, 20.6), True, id="waiting for its first token"),
        pytest.param("region-loss", failed(20.2, 20.6, server="east"), False, id="at another site"),
        pytest.param("region-loss", failed(20.7, 20.8), False, id="sent after the first victim failed"),
        pytest.param("region-loss", failed(18, 19), False, id="failed before the kill"),
        pytest.param("region-loss", failed(19, 30), False, id="failed long after it"),
        pytest.param("edge-loss", failed(19, 20.6, server="east"), True, id="at the lost edge"),
        pytest.param("edge-loss", failed(19, 20.6, edge=1), False, id="at the other edge"),
    ],
)
def test_only_requests_in_flight_are_explained_by_a_kill(name, outcome, explained):
    made = run(name, failed(19, 20.5, server="west"), outcome, kill=(20, 21))
    assert failed_not_in_flight(made) == ([] if explained else [outcome])


def test_the_reports_hold_the_figures_and_load_nothing(tmp_path):
    ours = run("local", served(1, wait=0.25), served(7, wait=4, late=3))
    report.write([ours, replace(ours, arm="haproxy", outcomes=[failed(1, 2)])], "a <small> machine", tmp_path)
    found = json.loads((tmp_path / "bench.json").read_text())["workloads"]["local"]
    assert (found["grid"]["p95_s"], found["haproxy"]["p95_s"], found["haproxy"]["failed"]) == (4, None, 1)
    page = (tmp_path / "bench.html").read_text()
    assert (page.count("<svg"), "src=" in page, "<small>" in page) == (5, False, False)
    assert "TOO BUSY" in page
    lines = ET.parse(tmp_path / "first-token-local.svg").findall("{*}polyline")
    assert [len(line.get("points").split()) for line in lines] == [2, 0]
