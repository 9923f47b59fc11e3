"""The command's options, and one overload on a real lab."""

import secrets
import shutil
import threading
from dataclasses import replace

import pytest
from typer.testing import CliRunner

from e2e.bench.batches import Batch, Interrupted, plan
from e2e.bench.workloads import WORKLOADS
from e2e.main import NO_LAB, USAGE, main
from tests.e2e.kit.grid_labs import ROOT, brought_up, copied, substitute
from tests.forge.kit.fake_lab import HEAD


@pytest.mark.parametrize(
    ("words", "code", "why"),
    [
        (["--only", "even"], USAGE, "unknown workload 'even'"),
        (["--only", "even", "--only", "trace"], USAGE, "unknown workload 'even'"),
        (["--only", "trace"], USAGE, "need each other"),
        (["--seeds", "1-3"], USAGE, "up to five numbers"),
        (["--trace", "missing"], USAGE, "missing: No such file"),
        (["--trace", "packed"], USAGE, "packed: it is not UTF-8"),
        (["--router", "sh --port {port}"], USAGE, "it needs {port}"),
        (["--router", "no-such-router {port} {urls}"], USAGE, "no-such-router is not a program"),
        (["--router", "sh '{port} {urls}"], USAGE, "No closing quotation"),
        (["-c", "forge.yaml"], NO_LAB, "not a grid-bench lab"),
    ],
)
def test_bad_options_start_nothing(words, code, why, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    (tmp_path / "packed").write_bytes(b"\x1f\x8b\x08")
    (tmp_path / "forge.yaml").write_text(HEAD)
    result = CliRunner().invoke(main, ["bench", *words])
    assert (result.exit_code, why in result.output) == (code, True), result.output


def test_an_interrupt_starts_no_further_server_and_removes_the_others(monkeypatch):
    cancel = threading.Event()
    calls = []

    def start(_lab, _run):
        calls.append("start")
        cancel.set()

    monkeypatch.setattr("e2e.bench.servers.start", start)
    monkeypatch.setattr("e2e.bench.servers.remove_all", lambda _lab: calls.append("remove"))
    (runs,) = plan(WORKLOADS[:1], [1, 2, 3], ["grid"])
    with pytest.raises(Interrupted):
        Batch(None, runs, cancel).measure()
    assert calls == ["remove", "start", "remove"]


@pytest.mark.long
def test_overload_spills_and_then_refuses_with_retry_after(tmp_path):
    folder = copied(tmp_path).parent.with_name("grid-bench")
    shutil.copytree(ROOT / "environments" / "grid-bench", folder, ignore=shutil.ignore_patterns(".forge"))
    substitute(folder / "forge.yaml", "name: grid-bench", f"name: bench-{secrets.token_hex(4)}")
    overload = next(workload for workload in WORKLOADS if workload.name == "overload")
    ((run,),) = plan([replace(overload, phases=((6, 0.6), (8, 2.5)))], [1], ["grid"])
    with brought_up(folder / "forge.yaml", "embedded") as lab:
        Batch(lab, [run], threading.Event()).measure()

    outcomes = sorted(run.outcomes, key=lambda outcome: outcome.at)
    assert len(outcomes) == len(run.schedule.requests)
    calm = outcomes[: sum(request.at < 6 for request in run.schedule.requests)]
    assert [outcome for outcome in calm if outcome.error] == []
    assert calm[0].server == "home"
    assert {outcome.server for outcome in calm} > {"home"}
    assert {outcome.server for outcome in outcomes if not outcome.error} == {"home", "east", "west"}
    assert {(o.error, o.retry_after) for o in outcomes if o.error} == {("status 503", True)}
    assert any(o.tenant == "small" and not o.error for o in outcomes[len(outcomes) // 2 :])
