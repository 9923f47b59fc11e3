"""Faults that nest, expire or are ended from outside, and services that crash, on a running embedded lab."""

import os
import secrets
import signal
import subprocess
import threading

import pytest
import yaml

from forge.api import open_lab, unique_values
from forge.api.traffic import sender_of
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.user_pytest import failure, run_pytest
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

SERVICE = {"image": "app", "network": "environment", "args": ["sleep", "3600"]}
SPEC = {
    "runtime": {"provider": "embedded"},
    "images": [{"name": "app", "process": []}],
    "services": [
        {"name": "db", **SERVICE},
        {"name": "web", **SERVICE, "dependsOn": ["db"]},
        {"name": "cache", **SERVICE, "restart": "always"},
        {"name": "my-queue", **SERVICE},
    ],
}
CRASHING = """
import os, signal

def row(lab):
    return next(row.live for row in lab.status().rows if row.key.name == "db")

def test_crashes(lab):
    os.kill(row(lab).pid, signal.SIGKILL)
    lab.wait_until(lambda: row(lab).pid is None, within="1m")

def test_next(lab):
    assert lab.status().ok
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    folder = tmp_path_factory.mktemp("evidence")
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "proof"}}
    (folder / "forge.yaml").write_text(yaml.safe_dump({**head, "spec": SPEC}))
    with pytest.MonkeyPatch.context() as patch, open_lab(folder, name=f"e{secrets.token_hex(4)}") as lab:
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        try:
            lab.up()
            yield lab
        finally:
            lab.down()


@pytest.fixture
def lab(running):
    with open_lab(running.config, name=running.name) as own:
        yield own


def live(lab, name):
    return next(row.live for row in lab.status().rows if row.key.name == name)


def test_a_fault_outlasts_the_restore_and_start_of_a_service_that_depends_on_it(lab):
    with lab.fault.kill("db") as outer:
        lab.fault.pause("web").restore()
        lab.start("web")
        assert lab.fault.active() == outer.faults
        assert live(lab, "db").pid is None
    lab.assert_no_crashes()


def test_a_block_fails_if_another_command_ends_its_fault(lab):
    with pytest.raises(AssertionError, match="did not last until its block ended"), lab.fault.kill("db"):
        subprocess.run(lab.command("fault", "restore", "db"), check=True, capture_output=True)
    with lab.fault.kill("db"):
        lab.fault.restore("db")


def test_a_service_that_dies_while_another_is_started_counts_as_crashed(lab):
    pid = live(lab, "my-queue").pid
    lab.assert_no_crashes()
    with lab.fault._repairing():
        os.kill(pid, signal.SIGKILL)
        eventually(lambda: live(lab, "my-queue").pid is None)
    with pytest.raises(AssertionError, match="service my-queue"):
        lab.assert_no_crashes()
    lab.start("my-queue")


def test_a_block_accepts_a_restore_under_the_services_compose_name(lab):
    with lab.fault.kill("my_queue"):
        lab.fault.restore("my_queue")
    assert lab.fault.active() == ()


def test_a_block_and_status_fail_if_the_fault_loses_its_effect(lab):
    pid = live(lab, "db").pid
    fault = lab.fault.pause("db")
    os.kill(pid, signal.SIGCONT)
    lab.wait_until(lambda: not lab.status().ok, within="1m")
    with pytest.raises(AssertionError, match="service/db runs again"):
        fault.restore()
    assert lab.status().ok


@pytest.mark.long
def test_a_timed_fault_from_the_command_line_has_a_span_that_ends(lab):
    subprocess.run(lab.command("fault", "kill", "web", "--for=100ms"), check=True, capture_output=True)
    lab.wait_until(lambda: not lab.fault.active(), within="1m")
    (span,) = lab.fault.spans()
    assert span.text == "kill service/web"
    assert span.at <= span.in_effect_at < span.ending_at <= span.ended_at < span.at + 120


@pytest.mark.parametrize("is_expected", [False, True])
def test_a_crash_is_noticed_although_the_service_restarts(lab, is_expected):
    if is_expected:
        lab.expect_crash("cache")
    with lab.traffic(lambda: True, rate=1) as calls:
        before = live(lab, "cache")
        os.kill(before.pid, signal.SIGKILL)
        lab.wait_until(lambda: live(lab, "cache").pid not in (None, before.pid), within="1m")
    for check in (calls.assert_no_failures, lab.assert_no_crashes):
        if is_expected:
            check()
        else:
            with pytest.raises(AssertionError, match="cache exited and was restarted without a fault"):
                check()


def test_a_crash_fails_its_own_test_and_not_the_next(lab):
    folder = lab.config.parent
    (folder / "test_crashing.py").write_text(CRASHING)
    forge = Forge(folder, {"XDG_STATE_HOME": str(folder / "xdg"), "FORGE_NAME": lab.name}, timeout_s=240)
    output, cases = run_pytest(forge, "test_crashing.py", code=1)
    crashed, following = map(failure, cases.values())
    assert "service db exited with 137 without a fault" in crashed, output
    assert not following, output


@pytest.mark.long
def test_a_random_schedule_is_replayed_from_the_seed_that_it_printed(lab, capsys, monkeypatch):
    settings = {"rounds": 2, "kinds": ("kill", "pause", "partition", "delay"), "hold": 0}
    monkeypatch.delenv("FORGE_SEED", raising=False)
    lab.fault.random("db", "cache", **settings)
    monkeypatch.setenv("FORGE_SEED", capsys.readouterr().out.partition("FORGE_SEED=")[2].strip())
    lab.fault.random("db", "cache", **settings)
    texts = [span.text for span in lab.fault.spans()]
    assert (len(texts), texts[:2], lab.fault.active()) == (4, texts[2:], ())


def test_random_aims_at_what_a_function_returns_in_each_round(lab):
    leaders = iter([None, "db", "cache"])
    lab.fault.random(lambda: next(leaders), rounds=2, kinds=["pause"], hold=0)
    assert [span.text for span in lab.fault.spans()] == ["pause service/db", "pause service/cache"]


def test_a_client_that_never_reconnects_does_not_pass(lab):
    stored = []
    is_broken = threading.Event()

    def add(value):
        if is_broken.is_set():
            raise ConnectionError
        stored.append(value)

    with lab.traffic(add, inputs=unique_values(), rate=50, timeout="1m") as writes:
        writes.wait(1)
        is_broken.set()
        lab.fault.pause("db").restore()
    with pytest.raises(AssertionError, match="no call succeeded during or after `pause service/db`"):
        writes.assert_no_lost_writes(stored)


def test_traffics_settle_side_by_side(lab, monkeypatch):
    both_settle = threading.Barrier(2, timeout=60)
    turns = []
    with lab.traffic(bool) as first, lab.traffic(bool) as second:
        for traffic in (first, second):
            monkeypatch.setattr(sender_of(traffic), "settle", lambda _: turns.append(both_settle.wait()))
        lab.fault.pause("db").restore()
    assert sorted(turns) == [0, 1]
