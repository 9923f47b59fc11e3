"""The `lab` fixture under real pytest, on the failover template and the embedded runtime."""

import secrets
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from forge.api import open_lab
from forge.app.templates import template_files, write_new_files
from tests.forge.kit.praxis_forge import Forge, processes_left, read_until
from tests.forge.kit.user_pytest import COMMAND, environ, failure, run_pytest
from tests.kit.eventually import eventually
from tests.kit.guides import blocks

pytestmark = pytest.mark.slow

CARELESS = """
def test_fails_with_a_fault_left(lab):
    key = lab.secret("key").decode()
    def call():
        raise OSError(f"<script>alert(1)</script> {key}")
    lab.fault.kill("primary")
    lab.note("<b>note</b>")
    with lab.traffic(call, name="<i>calls</i>") as calls:
        pass
    assert key == "other"

def test_finds_only_the_users_fault(lab):
    assert [fault.name for fault in lab.fault.active()] == ["service/standby"]
    with lab.fault.kill("standby"):
        pass
"""
HANGING = """
import signal
import time

def test_hangs(lab):
    with lab.traffic(signal.pause, timeout="1h"), lab.fault.pause("primary"):
        print("injected", flush=True)
        while True:  # `pause` would miss a signal that comes just before it, or goes to another thread
            time.sleep(0.1)
"""
ALONE = """
import pytest

@pytest.mark.parametrize("round", range(4))
def test_no_other_worker_interferes(lab, round):
    assert lab.fault.active() == ()
    own = lab.fault.pause("standby").faults
    assert lab.status().faults == own
    assert lab.fault.active() == own
"""
UNDISTURBED = """
import time

def test_passes(lab):
    with lab.traffic(lambda: time.sleep(1), timeout="1m"):
        lab.fault.random("standby", rounds=1, kinds=["pause"], hold=0)
    assert "no fault disturbed any call" in lab.save_report("report").read_text()
"""
MODULE = """
import pytest

@pytest.fixture(scope="module", autouse=True)
def degraded(module_lab):
    module_lab.fault.pause("standby")

@pytest.mark.parametrize("round", range(2))
def test_has_only_the_modules_fault(lab, round):
    assert [fault.name for fault in lab.fault.active()] == ["service/standby"]
    lab.fault.pause("primary")
"""


@pytest.fixture
def forge(tmp_path, monkeypatch):
    write_new_files(template_files("failover", tmp_path / "forge.yaml"), force=False)
    env = {"XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_RUNTIME": "embedded", "FORGE_NAME": f"t{secrets.token_hex(4)}"}  # fmt: skip
    for name, value in env.items():
        monkeypatch.setenv(name, value)
    return Forge(tmp_path, env, timeout_s=240)


@pytest.fixture
def lab(forge):
    with open_lab(forge.folder) as lab:
        yield lab
        lab.down()
    assert processes_left(forge.folder) == {}


def edit(lab, old, new):
    assert old in lab.config.read_text()
    lab.config.write_text(lab.config.read_text().replace(old, new))


def watchdogs(lab):
    lines = ((process, process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"]))
    return [process for process, line in lines if "forge.testing" in line and str(lab.config) in line]


@contextmanager
def hanging(forge):
    (forge.folder / "test_hanging.py").write_text(HANGING)
    argv = [*COMMAND, "-s", "test_hanging.py"]
    with subprocess.Popen(
        argv, cwd=forge.folder, env=environ(forge), stdout=subprocess.PIPE, text=True
    ) as run:
        try:
            read_until(run.stdout, "injected")
            yield run
            run.communicate(timeout=forge.timeout_s)
        finally:
            run.kill()


def test_an_unrelated_run_imports_only_the_plugins_hooks(forge):
    (forge.folder / "test_other.py").write_text(
        "import sys, pytest\n"
        "@pytest.fixture\n"
        "def lab(): return 'mine'\n"
        "def test_other(lab):\n"
        "    ours = [name for name in sys.modules if name.partition('.')[0] in ('forge', 'pydantic', 'yaml', 'httpx')]\n"
        "    assert (lab, sorted(ours)) == ('mine', [])\n"
    )
    run_pytest(forge, "test_other.py")
    assert not (forge.folder / "xdg").exists()


def test_a_users_own_test_package_may_be_called_forge(forge):
    (forge.folder / "suite/forge").mkdir(parents=True)
    (forge.folder / "suite/forge/__init__.py").touch()
    (forge.folder / "suite/forge/test_anvil.py").write_text("def test_anvil(): assert __package__ == 'forge'")
    run_pytest(forge, "suite")


@pytest.mark.long
def test_an_installed_wheel_is_not_recompiled_for_pytest(forge):
    """An editable install lists no packages, so this stands in for a wheel's list of files."""
    (info := forge.folder / "praxis_grid-0.dist-info").mkdir()
    (info / "METADATA").write_text("Name: praxis-grid\nVersion: 0\n")
    (info / "entry_points.txt").write_text("[pytest11]\npraxis_forge = pytest_praxis_forge\n")
    (info / "RECORD").write_text("e2e/__init__.py,,\nother/__init__.py,,\n")
    for name in ("e2e", "other"):
        (forge.folder / name).mkdir()
        (forge.folder / name / "__init__.py").write_text("assert True")
    (forge.folder / "test_other.py").write_text(
        "import e2e, other\n"
        "def test_other():\n"
        "    assert ['@pytest_ar' in vars(one) for one in (e2e, other)] == [False, True]\n"
    )
    run_pytest(forge, "test_other.py")


@pytest.mark.long
def test_xdist_workers_take_turns_on_one_lab_and_the_last_removes_it(forge, lab):
    (forge.folder / "test_alone.py").write_text(ALONE)
    output, cases = run_pytest(forge, "-n2")
    assert (len(cases), output.count("praxis-forge: starting")) == (6, 1), output
    assert not {".forge", "forge-report"} & {path.name for path in forge.folder.iterdir()}


def test_a_sabotaged_example_goes_red_and_leaves_its_evidence(forge, lab):
    lab.up()  # the run must apply the edit
    edit(lab, '        - "{{ services.standby.address }}"\n', "")
    output, cases = run_pytest(forge, "--forge-bound=failover=2", "-ojunit_logging=system-out", code=1)
    killed, frozen = cases.values()
    assert "failover did not hold within 2 s" in failure(killed)
    assert "requests failed, the first" in failure(frozen)
    links = {link.get("name"): Path(link.get("value")) for link in frozen.iter("property")}
    assert f"timeline: {links['forge_timeline']}" in output
    assert all(text in links["forge_timeline"].read_text() for text in ("pause primary", "restore service/primary", "503"))  # fmt: skip
    assert '"GET / HTTP/1.1" 503' in (links["forge_logs"] / "services/proxy.log").read_text()
    assert f"[[ATTACHMENT|{links['forge_timeline']}]]" in frozen.find("system-out").text
    assert lab.status().ok


def test_a_failed_test_loses_its_faults_and_secrets_but_the_user_keeps_theirs(forge, lab):
    edit(lab, "  lists:\n", "  secrets: [{name: key}]\n  lists:\n")
    lab.up()
    by_hand = lab.fault.stop("standby").faults
    (forge.folder / "test_careless.py").write_text(CARELESS)
    output, cases = run_pytest(forge, "test_careless.py", code=1)
    assert [bool(failure(case)) for case in cases.values()] == [True, False], output
    assert [(f.name, f.at) for f in lab.fault.active()] == [(f.name, f.at) for f in by_hand]
    (page,) = (path.read_text() for path in forge.folder.glob("forge-report/*/timeline.html"))
    key = lab.secret("key").decode()
    assert [piece for piece in (key[:8], key[-8:], "<script", "<b>", "<i>") if piece in page] == []
    assert "OSError: &lt;script&gt;" in page


@pytest.mark.parametrize(
    ("number", "is_users"),
    [
        pytest.param(signal.SIGINT, True, id="Ctrl-C restores"),
        pytest.param(signal.SIGKILL, True, id="SIGKILL restores"),
        pytest.param(signal.SIGINT, False, id="Ctrl-C removes", marks=pytest.mark.long),
        pytest.param(signal.SIGKILL, False, id="SIGKILL removes", marks=pytest.mark.long),
    ],
)
def test_an_aborted_run_is_cleaned_up(forge, lab, number, is_users):
    if is_users:
        lab.up()
    with hanging(forge) as run:
        assert lab.fault.active()
        run.send_signal(number)
    eventually(lambda: watchdogs(lab), lambda left: not left)
    assert (lab.is_up, lab.fault.active()) == (is_users, ())


def test_up_waits_for_the_cleanup_after_a_killed_run(forge, lab):
    with hanging(forge) as run:
        (watchdog,) = watchdogs(lab)
        watchdog.suspend()
        run.kill()
    argv = [sys.executable, "-m", "forge", "up"]
    with subprocess.Popen(
        argv, cwd=forge.folder, env=environ(forge), stderr=subprocess.PIPE, text=True
    ) as up:
        try:
            read_until(up.stderr, "waiting for the cleanup")
        finally:
            watchdog.resume()
        up.communicate(timeout=forge.timeout_s)
    assert (up.returncode, watchdogs(lab), lab.is_up) == (0, [], True)


@pytest.mark.long
def test_after_a_kill_of_the_watchdog_too_the_next_run_restores_and_keeps_the_lab(forge, lab):
    with hanging(forge) as run:
        (watchdog,) = watchdogs(lab)
        watchdog.kill()
        run.kill()
    assert lab.fault.active()
    run_pytest(forge, "test_failover.py")
    assert (lab.is_up, lab.fault.active()) == (True, ())


@pytest.mark.long
def test_a_modules_fault_lasts_for_the_module_and_keep_leaves_the_lab(forge, lab):
    (forge.folder / "test_module.py").write_text(MODULE)
    run_pytest(forge, "test_module.py", "--forge-keep")
    assert (lab.is_up, lab.fault.active()) == (True, ())


@pytest.mark.long
def test_each_worker_can_have_a_copy(forge, lab):
    output, _ = run_pytest(forge, "-n2", f"--forge-name={lab.name}-{{worker}}")
    assert output.count("praxis-forge: starting") == 2
    assert not (forge.folder / ".forge").exists()


@pytest.mark.long
def test_a_lab_that_does_not_start_is_tried_once_reported_and_removed(forge, lab):
    edit(lab, "        - /app/server.py\n", "        - /app/missing.py\n")
    output, cases = run_pytest(forge, code=1)
    assert output.count("praxis-forge: starting") == 1
    assert all("missing.py" in case.find("error").text for case in cases.values()), output
    assert len(list(forge.folder.glob("forge-report/*/logs/status.json"))) == 1
    assert not lab.is_up


def test_the_guide_quotes_the_example(forge):
    example = (forge.folder / "test_failover.py").read_text()
    assert blocks("docs/guides/forge/failover-tests.md", "python")[0] in example


@pytest.mark.long
@pytest.mark.usefixtures("lab")
def test_a_warning_of_a_test_that_passes_reaches_the_summary_from_a_worker(forge):
    (forge.folder / "test_failover.py").write_text(UNDISTURBED)
    output, _ = run_pytest(forge, "-n1")
    assert "LabWarning: no fault disturbed any call" in output.partition("warnings summary")[2]


@pytest.mark.long
def test_a_hint_names_the_flag_that_pytest_takes(forge, lab):
    edit(lab, "  services:\n", "  services:\n    - {name: unmapped, image: unmapped:1}\n")
    output, _ = run_pytest(forge, code=1)
    assert "use --forge-runtime docker" in output
