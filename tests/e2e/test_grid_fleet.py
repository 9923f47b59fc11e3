"""One embedded grid-fleet lab passes its scenarios and a short soak, and fills the dashboard."""

import functools
import json
import math
import subprocess
import sys
import time

import pytest
import yaml

from e2e.catalog import FLEET_SCENARIOS
from e2e.lab import fleet
from e2e.scenarios import partition
from tests.e2e.kit.fleet_labs import FLEET, RULES, copied, needs_programs
from tests.e2e.kit.grid_labs import brought_up, run_one, transcript
from tests.forge.kit.praxis_forge import processes_with
from tests.kit.repeats import some_of

pytestmark = [pytest.mark.slow, needs_programs, pytest.mark.long]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fleet")
    with brought_up(copied(folder), "embedded") as lab:
        yield lab
    assert not lab.state.exists()
    assert processes_with(str(folder)) == {}


@pytest.fixture(scope="module")
def first_run(lab):
    return functools.cache(functools.partial(run_one, lab))


def first_runs():
    for scenario in FLEET_SCENARIOS:
        is_long = scenario.name in ("rolling_restart", "store_outage", "hung_provider")
        yield pytest.param(scenario, id=scenario.name, marks=[pytest.mark.long] if is_long else [])


@pytest.mark.parametrize("scenario", list(first_runs()))
def test_scenario_passes(first_run, scenario):
    record = first_run(scenario)
    assert record.outcome.ok, transcript(record)
    assert [step.skipped for step in record.outcome.steps] == [""] * len(scenario.steps)
    assert {request.edge for request in record.requests} >= set(fleet.EDGES)


@pytest.mark.parametrize("scenario", some_of(FLEET_SCENARIOS[::-1]), ids=lambda s: s.name)
def test_scenario_passes_again(lab, scenario):
    record = run_one(lab, scenario)
    assert record.outcome.ok, transcript(record)


def test_a_two_minute_soak_passes(lab, tmp_path):
    flags = ["--seed=1", "--minutes=2", "--rate=20", f"--config={lab.config}", f"--out={tmp_path}"]
    done = subprocess.run(
        [sys.executable, "-m", "e2e.main", "soak", *flags], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    *rounds, memory = json.loads((tmp_path / "report.json").read_text())["scenarios"]
    assert rounds
    assert all(one["requests"]["sent"] for one in rounds)
    assert memory["name"] == "memory"
    assert 20 < memory["steps"][-1]["evidence"][1]["facts"]["late"] < 500


def test_every_dashboard_query_returns_data(lab, first_run):
    record = first_run(partition.SCENARIO)  # a counter of failures has no series until the first one
    panels = json.loads((FLEET / "monitoring/dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", ())]
    assert len(queries) > 15

    def has_data(query):
        found = fleet.query_range(lab, query.replace("$__rate_interval", "1m"), record.at, time.time())
        return any(math.isfinite(float(value)) for series in found for _, value in series["values"])

    assert [query for query in queries if not has_data(query)] == []


def test_prometheus_evaluates_every_rule(lab):
    files = (yaml.safe_load(path.read_text()) for path in RULES)
    count = sum(len(group["rules"]) for file in files for group in file["groups"])
    groups = fleet.prometheus(lab, "rules")["groups"]
    assert [rule["health"] for group in groups for rule in group["rules"]] == ["ok"] * count
