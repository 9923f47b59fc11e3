"""The grid-e2e command: argument errors, exit codes and the report directory."""

import os
import subprocess
import sys
import threading
from dataclasses import replace
from io import FileIO
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console
from typer.testing import CliRunner

from e2e.lab.grid_lab import GridLab
from e2e.main import (
    DEFAULT_SCENARIOS,
    FAILED,
    NO_LAB,
    SCENARIOS,
    USAGE,
    _Job,
    _lab_file,
    _run_scenarios,
    main,
    write,
)
from e2e.report.json_junit import RunReport
from e2e.report.terminal import print_summary
from tests.e2e.kit.records import BEGUN, record

ROOT = Path(__file__).parents[2]


def test_every_scenario_is_listed_with_what_it_proves() -> None:
    said = CliRunner().invoke(main, ["list"]).output
    assert all(scenario.name in said and scenario.intent in said for scenario in SCENARIOS)
    assert len({scenario.name for scenario in SCENARIOS}) == len(SCENARIOS)


def test_the_list_marks_what_a_plain_run_leaves_out() -> None:
    lines = CliRunner().invoke(main, ["list"]).output.splitlines()
    marked = {line.split()[0] for line in lines if "(needs --only)" in line}
    assert marked == {"loss", "residency", "slow_links", "trust"}


@pytest.mark.parametrize(
    ("others", "required", "code"),
    [
        pytest.param([record()], (), 0, id="beside one that ran"),
        pytest.param([record()], ("failover", "residency"), FAILED, id="named by --only"),
        pytest.param([], (), FAILED, id="alone"),
    ],
)
def test_a_skipped_scenario_is_explained(others, required, code, tmp_path, capsys) -> None:
    records = (*others, record(name="residency", skipped="it needs netem"))
    result = RunReport("grid-edge", "embedded", "2 cores", BEGUN, records, required=required)
    print_summary(Console(), result, tmp_path)
    assert "skipped residency: it needs netem" in capsys.readouterr().out
    write(result, tmp_path)
    shown = CliRunner().invoke(main, ["report", str(tmp_path)])
    assert shown.exit_code == code
    assert "it needs netem" in shown.output
    assert ("<failure" in (tmp_path / "junit.xml").read_text()) == bool(code)


@pytest.mark.parametrize(("is_interrupted", "code"), [(False, 0), (True, FAILED)])
def test_an_interrupted_run_fails_although_its_scenarios_passed(is_interrupted, code, tmp_path) -> None:
    cancel = threading.Event()
    if is_interrupted:
        cancel.set()
    lab = SimpleNamespace(api=SimpleNamespace(runtime="embedded", environment="lab"), publishers=set())
    job = _Job(lambda _: (), keep=False, verbose=False, out=tmp_path, bounds={})
    result = _run_scenarios(lab, job, lambda *_: None, cancel)
    write(replace(result, records=(record(),)), tmp_path)
    shown = CliRunner().invoke(main, ["report", str(tmp_path)])
    assert shown.exit_code == code
    assert ("failed: the run was interrupted" in shown.output) is is_interrupted
    assert ("<failure" in (tmp_path / "junit.xml").read_text()) is is_interrupted


def test_version_is_printed() -> None:
    assert CliRunner().invoke(main, ["--version"]).output.startswith("grid-e2e ")


def test_the_plan_s_seventeen_steps_and_six_assertions_are_all_there() -> None:
    by_name = {scenario.name: scenario for scenario in DEFAULT_SCENARIOS}
    assert [s.title.partition(".")[0] for s in by_name["failover"].steps] == [str(n) for n in range(1, 18)]
    assert len(by_name["boundary"].steps) >= 6


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        pytest.param(["run", "-c", "nowhere/forge.yaml"], NO_LAB, "cannot open", id="no file"),
        pytest.param(["run", "-c", str(ROOT / "environments/minimal/forge.yaml")], NO_LAB, "not a grid-edge lab", id="another lab"),
        pytest.param(["run", "--only", "nothing"], USAGE, "unknown scenario nothing", id="no such scenario"),
        pytest.param(["run", "--only=a", "--only=b"], USAGE, "unknown scenario a, b", id="each --only counts"),
        pytest.param(["run", "--only", " , "], USAGE, "names no scenario", id="no scenario at all"),
        pytest.param(["run", "--bound", "speed=1"], USAGE, "unknown bound 'speed'; choose from request,", id="no such bound"),
        *(pytest.param(["run", "--bound", f"drain{value}"], USAGE, "positive number of seconds", id=f"drain{value}") for value in ("", "=0", "=-1", "=3x", "=nan", "=inf")),
    ],
)  # fmt: skip
def test_a_run_that_cannot_start_reports_why(words: list[str], code: int, said: str) -> None:
    done = CliRunner().invoke(main, words)
    assert done.exit_code == code
    assert said in " ".join(done.output.split())


@pytest.mark.parametrize(("fault", "code"), [("", 0), ("it was not so", FAILED)])
def test_a_report_is_shown_again_with_its_verdict(tmp_path: Path, fault: str, code: int) -> None:
    write(RunReport("grid-edge", "embedded", "2 cores", BEGUN, (record(fault=fault),)), tmp_path)
    shown = CliRunner().invoke(main, ["report", str(tmp_path)])
    assert shown.exit_code == code
    assert fault in shown.output


def test_a_failure_leaves_a_folder(tmp_path: Path) -> None:
    write(RunReport("grid-edge", "embedded", "2 cores", BEGUN, (record(fault="it was not so"),)), tmp_path)
    transcript = (tmp_path / "failed-failover" / "transcript.txt").read_text()
    assert "FAIL another <thing>" in transcript
    assert "it was not so" in transcript


def test_repeated_failures_get_separate_folders_that_the_next_run_removes(tmp_path: Path) -> None:
    failed, passed = record(fault="it was not so"), record(fault="")
    write(RunReport("grid-edge", "embedded", "2 cores", BEGUN, (failed, failed)), tmp_path)
    assert sorted(p.name for p in tmp_path.glob("failed-*")) == ["failed-failover", "failed-failover-2"]
    write(RunReport("grid-edge", "embedded", "2 cores", BEGUN, (passed,)), tmp_path)
    assert not list(tmp_path.glob("failed-*"))


@pytest.mark.parametrize("text", [None, "{", "[]", '{"apiVersion": "another/v1"}'])
def test_a_missing_report_is_reported(tmp_path: Path, text: str | None) -> None:
    if text is not None:
        (tmp_path / "report.json").write_text(text)
    done = CliRunner().invoke(main, ["report", str(tmp_path)])
    assert done.exit_code == USAGE
    assert "no valid grid-e2e report.json" in " ".join(done.output.split())


def test_an_unusable_report_path_is_rejected_before_the_run(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    done = CliRunner().invoke(main, ["run", "--out", str(tmp_path / "file" / "report")])
    assert done.exit_code == USAGE
    assert "cannot write the report" in " ".join(done.output.split())


def closed_pipe() -> FileIO:
    reader, writer = os.pipe()
    os.close(reader)
    return FileIO(writer, "wb")


@pytest.mark.long
@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("broken", [closed_pipe, lambda: FileIO("/dev/full", "wb")], ids=["pipe", "disk"])
def test_a_run_keeps_its_exit_code_when_it_cannot_print(broken, unbuffered) -> None:
    """As in `grid-e2e run 2>&1 | head`."""
    words = [sys.executable, "-m", "e2e.main", "run", "-c", "nowhere/forge.yaml"]
    env = os.environ | {"PYTHONUNBUFFERED": unbuffered}
    with broken() as stderr:
        assert subprocess.run(words, stderr=stderr, env=env, check=False).returncode == NO_LAB


def test_concurrent_runs_on_one_lab_are_refused(tmp_path: Path) -> None:
    config = tmp_path / "forge.yaml"
    config.write_text("spec: {services: []}")
    lab = GridLab(config)
    with lab.lock():
        done = CliRunner().invoke(main, ["run", "-c", str(config), "--out", str(tmp_path / "out")])
    lab.close()
    assert done.exit_code == NO_LAB
    assert "another grid-e2e is using" in " ".join(done.output.split())


def test_the_lab_is_the_named_one_or_this_folders_or_the_checkouts(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    in_checkout = Path("environments/forge.yaml")
    assert _lab_file(None, in_checkout) == tmp_path / in_checkout
    (tmp_path / "forge.yaml").touch()
    assert _lab_file(None, in_checkout) == tmp_path / "forge.yaml"
    assert _lab_file(Path("other.yaml"), in_checkout) == tmp_path / "other.yaml"
