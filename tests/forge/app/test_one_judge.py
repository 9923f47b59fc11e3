"""`up`, `status`, `stack status` and the page give one answer for one observation."""

import json
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest

from forge.app import stacks
from forge.app.monitor.operands import other_verdicts
from forge.app.readiness import waits
from forge.app.readiness.single_look import Look
from forge.app.status import status
from forge.plan.readiness.patience import Decision, Expectation
from forge.plan.readiness.states import Cause, ContainerState, Program, Verdict
from forge.plan.values import EndedRun, Key, Phase
from tests.forge.kit import operands
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.forge.kit.fake_lab import HEAD, FakeLab, file

DATABASE = ("example.test/v1", "Database", "default", "db")


class Lab(FakeClusterLab):
    def define(self, *objects, size=1, then=()):
        steps = json.dumps([{"type": "manifest", "path": "app.json"}, *then])
        self.write(
            f"{HEAD}  clusters: [{{name: dev, stacks: [app]}}]\n  stacks: {{app: {{steps: {steps}}}}}\n"
        )
        database = operands.database("db") | {"spec": {"size": size}}
        (self.folder / "app.json").write_text(json.dumps(operands.listed(operands.CRD, database, *objects)))

    @property
    def api(self):
        (api,) = self.apis.values()
        return api

    def report(self, name, value, generation=1):
        self.api.objects[DATABASE]["status"] = {
            "conditions": [{"type": name, "status": value, "observedGeneration": generation}]
        }

    def operate(self, document):
        document["metadata"]["namespace"] = "default"
        self.api.put(operands.owned(document, "db", self.api.objects[DATABASE]["metadata"]["uid"]))

    def passes(self, *, wait):
        self.notes.clear()
        return self.up(replace(self.request, wait=wait, timeout_s=1.0))[1].is_complete

    def answers(self):
        """Return the step's health, and what each of the three readers says."""
        rows = status(self.lab, print, self.request).rows
        step = next(row for row in rows if row.key.kind == "step")
        lines = stacks.status(self.lab, None, None, self.request, withholds=False)
        state = self.lab.state()
        desired = {row.key: row.desired for row in rows}
        page = other_verdicts(self.adapters(self.lab, "", state.owner), state, "dev", desired, Look(0, 0))
        return step.health, [
            step.health_detail + "".join(step.remarks),
            "".join(line.reason for line in lines),
            "".join(one.reason + one.remark for one in page.values()),
        ]


@pytest.fixture
def lab(tmp_path, monkeypatch, brief_uptime):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    lab = Lab(tmp_path, Machine())
    lab.define()
    assert lab.up()[1].is_complete
    return lab


def assert_only_named(lab, text):
    assert lab.passes(wait=True)
    health, said = lab.answers()
    assert health == "none"
    assert [one.count(text) for one in ("".join(lab.notes), *said)] == [1] * 4


def deployment(available):
    status = {
        "updatedReplicas": 1,
        "availableReplicas": available,
        "conditions": [{"type": "Available", "status": str(bool(available))}],
    }
    head = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "server"}}
    return head | {"spec": {"minReadySeconds": available}, "status": status}


def test_a_resource_without_a_status_is_neither_awaited_nor_healthy(lab):
    assert lab.passes(wait=True)
    assert lab.answers() == ("none", [""] * 3)


def test_an_old_condition_proves_nothing(lab):
    lab.define(size=2)
    lab.up()
    lab.report("Ready", "True", generation=1)
    assert not lab.passes(wait=True)
    health, said = lab.answers()
    assert health == "unhealthy"
    assert all("older generation" in one for one in said)


def test_other_conditions_are_named_until_a_step_judges_them(lab):
    lab.report("Programmed", "False")
    assert_only_named(lab, "Programmed is False")
    lab.report("Programmed", "True")
    lab.define(then=[{"type": "wait", "resource": "database.example.test/db", "condition": "Programmed"}])
    assert lab.up()[1].is_complete
    assert lab.answers() == ("healthy", [""] * 3)


def test_a_load_balancer_without_an_address_is_named(lab):
    lab.api.lazy = True
    lab.define(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"type": "LoadBalancer"}}
    )
    lab.up()
    assert_only_named(lab, "no load-balancer address")


def test_the_jobs_of_a_ready_owner_fail_nothing(lab):
    lab.operate(operands.job("idle", ""))
    lab.operate(operands.job("bad", "") | {"status": {"conditions": [{"type": "Failed", "status": "True"}]}})
    assert not lab.passes(wait=False)
    lab.report("Ready", "True")
    assert_only_named(lab, "it has failed")


def test_the_deployment_of_a_ready_owner_must_become_ready_again(lab):
    lab.report("Ready", "True")
    lab.operate(deployment(available=0))
    assert lab.passes(wait=False)
    lab.operate(deployment(available=1))
    lab.define(size=2)
    lab.api.after = lambda _: lab.operate(deployment(available=0))
    assert not lab.passes(wait=False)
    lab.report("Ready", "True", generation=2)
    assert not lab.passes(wait=False)
    assert all("Available is False" in one for one in lab.answers()[1][:2])


def test_status_names_the_port_that_up_names(tmp_path, monkeypatch):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a, ports: [{host: 18080, container: 80}]"))
    lab.up()
    monkeypatch.setattr(FakeHost, "listeners", lambda *_: ())
    (reason,) = lab.up(replace(lab.request, timeout_s=0.1))[1].not_ready.values()
    assert [row.health_detail for row in status(lab.lab, print, lab.request).rows if not row.ok] == [reason]


@pytest.mark.parametrize(
    ("engine_ahead_s", "is_new", "cause"),
    [
        pytest.param(-60, True, Cause.ENDED, id="a lagging engine"),
        pytest.param(60, True, Cause.ENDED, id="an engine that is ahead"),
        pytest.param(-60, False, Cause.NONE, id="a server that really is old"),
    ],
)
def test_the_minimum_uptime_is_measured_with_our_clock(monkeypatch, engine_ahead_s, is_new, cause):
    clock = SimpleNamespace(now=1000.0)
    monkeypatch.setattr(waits, "time", SimpleNamespace(time=lambda: clock.now))

    def observe():
        clock.now += 1
        phase = Phase.RUNNING if clock.now < 1003 else Phase.FAILED
        return Program([ContainerState(phase, started_at=1000.0 + engine_ahead_s)])

    target = SimpleNamespace(owner=Key("service", "a"), observe=observe)
    one = waits.Awaited(target, Expectation(), is_new=is_new)
    run = waits.Waits(threading.Event())
    with run.acting(target.owner, runs_command=False):
        pass
    run.wait([one], 600, 4.0, lambda: None)
    assert one.verdict.cause is cause


def test_a_slow_answer_is_no_uptime(monkeypatch):
    clock = SimpleNamespace(now=100.0)
    monkeypatch.setattr(waits, "time", SimpleNamespace(time=lambda: clock.now))
    phases = [Phase.RUNNING, Phase.FAILED]

    def observe():
        clock.now += 10
        return Program([ContainerState(phases.pop(0), started_at=100.0)])

    one = waits.Awaited(SimpleNamespace(owner=Key("service", "a"), observe=observe), Expectation())
    waits.Waits(threading.Event()).wait([one], 600, 4.0, lambda: None)
    assert one.verdict.cause is Cause.ENDED


@pytest.mark.parametrize(
    ("run_s", "database_started_at", "mended_at", "decision"),
    [
        pytest.param(5, 1000, 1040, Decision.DONE, id="its database loads for 40 s"),
        pytest.param(5, 1000, 1080, Decision.FAIL, id="it still crashes after a minute"),
        pytest.param(5, 100, 1040, Decision.FAIL, id="its database has long been up"),
        pytest.param(1, 1000, 1040, Decision.FAIL, id="it crashes at once"),
    ],
)
def test_a_slow_crash_beside_a_database(monkeypatch, run_s, database_started_at, mended_at, decision):
    clock = SimpleNamespace(now=1000)
    monkeypatch.setattr(waits, "time", SimpleNamespace(time=lambda: clock.now))

    def poll_each_second(pending, *_, **__):
        while pending():
            clock.now += 1

    def web():
        *earlier, started_at = range(1000, min(clock.now, mended_at) + 1, run_s + 1)
        runs = [EndedRun(at, run_s) for at in earlier]
        state = ContainerState(Phase.RUNNING, started_at=started_at, restarts=len(runs), ended_runs=runs)
        if started_at + run_s == clock.now < mended_at:
            state = replace(state, phase=Phase.STARTING, ended_runs=[*runs, EndedRun(started_at, run_s)])
        return Program([state])

    def port():
        return Program(controller=Verdict(Cause.STARTING if clock.now < 1015 else Cause.NONE))

    def database():
        return Program([ContainerState(Phase.RUNNING, started_at=database_started_at)])

    monkeypatch.setattr(waits, "poll_until", poll_each_second)
    awaited = [
        waits.Awaited(SimpleNamespace(owner=Key("service", one.__name__), observe=one), Expectation())
        for one in (web, port, database)
    ]
    waits.Waits(threading.Event()).wait(awaited, 600, 4.0, lambda: None, crashes_since=0.0)
    assert awaited[0].decision is decision
