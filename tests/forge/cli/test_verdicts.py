"""The exit code that `up` and `status` give for each result."""

import signal
from dataclasses import replace

import pytest
from typer import Exit, Typer
from typer.testing import CliRunner

from forge.app import status as use_case
from forge.cli.commands.environment import status
from forge.cli.console import Console
from forge.cli.options import GlobalFlags
from forge.cli.runner import run_plan
from forge.cli.signals import SignalCancel
from forge.errors import OperationFailed, Unhealthy, UsageError
from forge.plan.faults.records import Fault, FaultMode
from forge.plan.reports.run import RunOutcome
from forge.plan.reports.status import HealthReport, LabStatus, resource_status
from forge.plan.values import Phase, Plan
from forge.probes.result import ProbeResult
from tests.forge.kit.plans import ME, OTHER, live, record, service, svc

WEB = service("web")
FAILED = OperationFailed("FG0313", "cannot start")
UNHEALTHY = Unhealthy("FG0313", "not ready")
FAULT = Fault("web", FaultMode.STOP, at=0, until=1)


@pytest.mark.parametrize(
    ("result", "signal_number", "expected"),
    [
        pytest.param({}, 0, 0, id="nothing to do"),
        pytest.param({"not_ready": {"web": "starting"}}, 0, 0, id="not awaited"),
        pytest.param({"failed": {WEB.key: FAILED}}, 0, 1, id="failed"),
        pytest.param({"failed": {WEB.key: UNHEALTHY}}, 0, 6, id="unhealthy"),
        pytest.param({"failed": {WEB.key: UNHEALTHY, svc("db"): FAILED}}, 0, 1, id="one of each"),
        pytest.param({"skipped": {WEB.key: "timed out"}}, 0, 1, id="skipped"),
        pytest.param({"cancelled": True}, signal.SIGINT, 130, id="interrupted"),
    ],
)
def test_up_without_changes(result, signal_number, expected):
    outcome = replace(RunOutcome((), {}, {}, {}), **result)
    cancel = SignalCancel()
    cancel.signal_number = signal_number
    code = 0
    try:
        run_plan("up", Console(GlobalFlags()), lambda *_: (Plan("lab", "embedded"), outcome), cancel=cancel)
    except Exit as ended:
        code = ended.exit_code
    assert code == expected


def web(observed, *, is_healthy=True):
    report = HealthReport(ProbeResult(is_healthy, ""))
    return {"rows": (resource_status(WEB.key, WEB, record(WEB), observed, report, ME),)}


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        pytest.param(web(live(WEB)), 0, id="healthy"),
        pytest.param(web(live(WEB), is_healthy=False), 6, id="unhealthy"),
        pytest.param(web(None), 6, id="missing"),
        pytest.param(web(None) | {"is_up": False}, 0, id="not up"),
        pytest.param(web(live(WEB, Phase.STOPPED)), 6, id="stopped outside Forge"),
        pytest.param(web(live(WEB, fingerprint="old")), 6, id="edited"),
        pytest.param(web(live(WEB, owner=OTHER)), 6, id="another lab's"),
        pytest.param({"faults": (FAULT,)}, 0, id="an active fault"),
        pytest.param({"faults": (FAULT,), "overdue": (FAULT,)}, 6, id="an overdue fault"),
        pytest.param({"faults": (FAULT,), "lapsed": (("web", "it runs"),)}, 6, id="a fault without effect"),
        pytest.param({"config_error": UsageError("FG0405", "renamed")}, 2, id="an invalid file"),
    ],
)
def test_status(tmp_path, monkeypatch, result, expected):
    found = replace(LabStatus("lab", "embedded", is_up=True, last_operation="", rows=()), **result)
    monkeypatch.setattr(use_case, "status", lambda *_: found)
    config = tmp_path / "forge.yaml"
    config.touch()
    app = Typer()
    app.command()(status)
    ran = CliRunner().invoke(app, ["--config", str(config), "--runtime", "embedded"], catch_exceptions=False)
    assert ran.exit_code == expected, ran.output
