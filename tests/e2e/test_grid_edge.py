"""Every scenario passes on the embedded runtime, and `down` leaves nothing behind."""

import json
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import openai
import pytest
from rich.console import Console

from e2e.lab.grid_lab import CLUSTERS, EAST, EU, MODEL, US, WEST, GridLab
from e2e.lab.kube import CORE, POLICIES
from e2e.lifecycle import bring_up
from e2e.main import SCENARIOS
from e2e.scenarios import loss
from e2e.steps import temporary
from e2e.steps.isolation.pods import LABEL
from tests.e2e.kit.grid_labs import add_from_readme, brought_up, copied, run_one, transcript
from tests.forge.kit.praxis_forge import processes_with
from tests.kit.eventually import soon
from tests.kit.guides import blocks
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

IN_CI = ("failover", "location", "drain", "workload_ingress")


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("grid")


@pytest.fixture(scope="module")
def lab(folder: Path) -> Iterator[GridLab]:
    with brought_up(copied(folder), "embedded") as lab:
        yield lab
    assert not lab.state.exists()
    assert processes_with(str(folder)) == {}


def test_up_twice_changes_nothing(lab: GridLab) -> None:
    assert "No changes" in lab.forge("plan")


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_the_openai_sdk_reaches_the_edge_by_a_local_name(lab, host, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(lab.state / "runtime/certs/public-ca/ca.crt"))
    monkeypatch.setenv("no_proxy", "*")
    with openai.OpenAI(base_url=f"https://{host}:{lab.public().port}/v1", api_key=lab.api_key()) as client:
        answer = client.chat.completions.create(model=MODEL, messages=[{"role": "user", "content": "hello"}])
    assert answer.choices[0].message.content


def runs():
    """Every scenario on the one lab, and some or all of them a second time."""
    for scenario in SCENARIOS:
        is_long = scenario.name not in IN_CI
        yield pytest.param(scenario, id=scenario.name, marks=[pytest.mark.long] if is_long else [])
        if scenario in some_of(SCENARIOS):
            yield pytest.param(scenario, id=f"{scenario.name}-again", marks=pytest.mark.long)


@pytest.mark.parametrize("scenario", list(runs()))
def test_scenario_passes(lab, scenario):
    record = run_one(lab, scenario)
    assert record.outcome.ok, transcript(record)
    assert len(record.outcome.steps) == len(scenario.steps)
    if scenario.name == "failover":
        passed = {f"✓ {step.title}" for step in record.outcome.steps}
        assert set(blocks("README.md", "text")[0].splitlines()) <= passed
    skipped = [step.title for step in record.outcome.steps if step.skipped]
    assert len(skipped) == (2 if scenario.name == "boundary" else 0), skipped
    for path in (f"{CORE}/pods", f"{CORE}/secrets", POLICIES):
        assert lab.kube(EAST).items(path, LABEL) == []
    for path in temporary.COLLECTIONS.values():
        assert not any(lab.kube(cluster).items(path, temporary.LABEL) for cluster in CLUSTERS)
    if scenario.name in ("site_join", "residency", "trust"):
        assert "No changes" in lab.forge("plan")


@pytest.mark.long
def test_the_command_fails_on_a_missed_bound_and_its_stage_times_add_up(lab, tmp_path):
    options = ["-c", lab.config, "--only", "loss", "--bound", "convergence=0.01", "--out", tmp_path]
    done = subprocess.run(
        [sys.executable, "-m", "e2e.main", "run", *options], capture_output=True, text=True, check=False
    )
    assert done.returncode == 1, done.stderr
    assert "over its bound of 0.01 s" in done.stderr
    assert "every provider is open: " not in done.stderr  # evidence needs --verbose
    if shutil.which("curl"):
        command = re.search(r"(?s)curl .*?}'\n", done.stderr)[0]
        assert json.loads(subprocess.check_output(["sh", "-c", command]))["model"] == MODEL
    report = json.loads((tmp_path / "report.json").read_text())
    (times,) = report["failover"]["runs"]
    (missed,) = (timing for timing in report["scenarios"][0]["timings"] if not timing["ok"])
    stages = [times[stage] for stage in ("detected", "synced", "accepted")]
    assert min(stages) > 0
    assert sum(stages) == pytest.approx(times["converged"]) == missed["seconds"]


@pytest.mark.long
def test_further_losses_in_a_row_fail_only_requests_in_flight(lab):
    for _ in some_of(range(10)):
        record = run_one(lab, loss.SCENARIO)
        assert record.outcome.ok, transcript(record)


def test_repaired_drift_is_named(lab):
    lab.kube(EAST).delete(f"{POLICIES}/default-deny")
    repaired = "\n".join(bring_up(lab, Console(), threading.Event(), quiet=True))
    assert "(NetworkPolicy): it was modified outside Forge" in repaired
    assert lab.kube(EAST).get(f"{POLICIES}/default-deny")


@pytest.mark.long
def test_exported_logs_cover_the_lab_and_hold_no_secret(lab, tmp_path):
    files = json.loads(lab.forge("export", "logs", str(tmp_path), "--output=json"))["data"]["files"]
    assert {"services/grid-edge-us-east.log", f"clusters/{EAST}/grid-system/events.txt"} <= set(files)
    assert any(EAST in log.read_text() for log in tmp_path.glob(f"clusters/{EAST}/*/grid-operator-*/*.log"))
    exported = b"".join((tmp_path / name).read_bytes() for name in files)
    assert {secret.read_bytes() in exported for secret in lab.state.glob("secrets/*/value")} == {False}


@pytest.mark.long
async def test_the_readmes_entries_add_a_region_and_an_edge_to_the_running_lab(lab):
    """This changes the lab, so it comes last."""
    lab.api.mark_services()
    add_from_readme(lab.config, "regions")
    lab.forge("up", timeout_s=300)
    assert lab.api.changed_services() == ()
    add_from_readme(lab.config, "edges")
    lab.forge("up", timeout_s=300)
    assert "No changes" in lab.forge("plan")
    for old in (EAST, WEST):
        lab.forge("fault", "kill", f"{old}/grid-system/deployment/provider-gateway")
    grown = GridLab(lab.config, lab.runtime)
    for edge in (US, EU, "us-south"):
        client = grown.client(edge)
        with closing(client.connection):
            await soon(lambda c=client: c.chat().status == 200, f"the south answers at {edge}", 60)


@pytest.mark.long
def test_two_jobs_run_one_file_side_by_side(tmp_path):
    config = copied(tmp_path)
    command = [sys.executable, "-m", "e2e.main", "run", "-c", config, "--runtime=embedded", "--only=failover"]
    command += ["--set=US_PORT=0", "--set=EU_PORT=0"]
    jobs = [
        subprocess.Popen([*command, "--name", name, "--out", tmp_path / name]) for name in ("job-1", "job-2")
    ]
    assert [job.wait() for job in jobs] == [0, 0]
    assert not (config.parent / ".forge").exists()
