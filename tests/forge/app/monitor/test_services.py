"""The monitor judges a service's exit as a plan does."""

import time
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from forge.api import open_lab
from forge.app.masker import Masker
from forge.app.monitor.items import LabObservations, items
from forge.app.monitor.polled_value import Result
from forge.app.monitor.services import ServiceReader
from forge.app.monitor.views import Run, RunningAction
from forge.app.readiness.services import service_health
from forge.app.readiness.single_look import Look, faults_ended_at
from forge.plan.values import EndedRun, Key
from forge.state.activity import Activity, ActivityLog
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import FakeLab, file
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually

LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: exits}
spec:
  runtime: {provider: embedded}
  images: [{name: "app:1", process: []}]
  services:
    - {name: job, image: "app:1", restart: "no", args: ["true"]}
    - name: server
      image: "app:1"
      restart: "no"
      args: [sh, -c, "until [ -e %s ]; do sleep 0.05; done"]
      job: false
"""


@pytest.mark.slow
def test_a_clean_exit_is_a_failure_only_for_a_server(tmp_path):
    (tmp_path / "forge.yaml").write_text(LAB % (tmp_path / "quit"))
    forge = Forge(tmp_path)
    expected = {"job": ("healthy", "completed"), "server": ("failing", "exited with 0")}
    try:
        forge("up")
        (tmp_path / "quit").touch()
        with open_lab(tmp_path) as lab, closing(lab.monitor()) as monitor:
            eventually(
                lambda: {item.name: (item.health, item.summary) for item in monitor.snapshot().items},
                lambda verdicts: verdicts == expected,
            )
    finally:
        forge("down")


@pytest.mark.parametrize(("verb", "health"), [("create", "starting"), ("remove", "removing")])
def test_a_service_shows_what_a_command_is_doing_to_it(tmp_path, verb, health):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a"))
    lab.up()
    run = Run("a command", 0, total=1, active=(RunningAction("service/a", verb, 0),))
    (service,) = items(LabObservations(None, lab.lab.state(), run, Result(), {}, None, Result()))
    assert (service.health, service.summary) == (health, health)


def test_a_service_that_has_just_crashed_is_unhealthy_from_the_first_reading(tmp_path, monkeypatch):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a"))
    lab.up()
    lab.machine.containers["lab-a"].restarts = 1
    monkeypatch.setenv("FORGE_MIN_UPTIME", "900")
    reader = ServiceReader(FakeHost(lab.machine), Masker(), lab.lab.state_dir)
    (service,) = reader.services(lab.lab.state(), {}).values()
    assert "restarted after an exit" in service.probe.detail


@pytest.mark.parametrize(
    ("paused", "is_restored", "fails_on_map", "fails_status"),
    [("a", True, False, False), ("b", True, True, False), ("b", False, True, True)],
)
def test_only_an_ended_fault_excuses_crashes(
    tmp_path, monkeypatch, paused, is_restored, fails_on_map, fails_status
):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a", "name: b"))
    lab.up()
    host = FakeHost(lab.machine)
    started_at = time.time() - 5
    runs = [EndedRun(started_at - 13 * run, 12) for run in (3, 2, 1)]
    key = Key("service", "a")
    live = host.observe(lab.lab.state().owner, {key: "lab-a"})[key]
    crashing = replace(live, restarts=5, exit_code=1, started_at=started_at, ended_runs=runs)
    monkeypatch.setattr(host, "observe", lambda *_: {key: crashing})
    state = lab.lab.state()
    if is_restored:
        ActivityLog(lab.lab.state_dir)._append(Activity(time.time(), "restore", f"service/{paused}"))
    else:
        state = replace(state, faults=(SimpleNamespace(name=f"service/{paused}"),))
    on_map = ServiceReader(host, Masker(), lab.lab.state_dir).services(state, {})[key].probe
    in_status = service_health(host, None, crashing, Look(time.time(), faults_ended_at(state))).probe
    assert ("keeps exiting" in str(on_map)) is fails_on_map
    assert ("keeps exiting" in str(in_status)) is fails_status


@pytest.mark.slow
@pytest.mark.parametrize(
    "use",
    [
        {"command": ["sh", "-c", "echo $KEY; exec sleep 600"], "secrets": {"KEY": "key"}},
        {
            "command": ["sh", "-c", 'cat "$0"; echo; exec sleep 600', "/key/value"],
            "volumes": [".forge/secrets/key:/key:ro"],
        },
    ],
    ids=["a variable", "a mount"],
)
def test_a_secret_whose_file_is_deleted_for_a_rotation_is_never_shown(tmp_path, monkeypatch, use):
    spec = {
        "secrets": [{"name": "key", "encoding": "hex"}],
        "services": [{"name": "app", "job": False, **use}],
    }
    with embedded_lab(tmp_path, spec, {}) as forge:
        forge("up")
        for name, value in forge.env.items():
            monkeypatch.setenv(name, value)
        with open_lab(tmp_path) as lab:
            secret = lab.secret("key").decode().strip()
            earlier = lab.monitor()
            eventually(earlier.snapshot, lambda one: one.item("service/app").health == "healthy")
            eventually(lambda: lab.logs("app"))
            (tmp_path / ".forge/secrets/key/value").unlink()
            assert earlier.log("service/app").text == "***"
            later = lab.monitor()
            assert "cannot be masked" in later.log("service/app").problem
            assert secret not in later.merged_log().text
