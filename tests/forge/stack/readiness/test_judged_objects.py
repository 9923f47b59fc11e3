"""`up --wait`, `status` and `stack status` agree about the objects that run no containers."""

import json
from dataclasses import replace

import pytest

from forge.app import stacks
from forge.app.status import status
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD
from tests.forge.kit.operands import CRD, database, listed

pytestmark = pytest.mark.usefixtures("brief_uptime")

APPLY = {"type": "manifest", "path": "db.json"}
LATER = {"type": "configmap", "name": "later"}
PASSES, FAILS = [True] * 3, [False] * 3


def wait(phase="Up", **fields):
    return {
        "type": "wait",
        "resource": "database/db",
        "condition": f"jsonpath={{.status.phase}}={phase}",
        "timeout": "5s",
    } | fields


class Lab(FakeClusterLab):
    @property
    def api(self):
        (api,) = self.apis.values()
        return api

    def steps(self, *steps):
        stack = json.dumps({"app": {"steps": [APPLY, *steps]}})
        self.write(f"{HEAD}  wait: true\n  clusters: [{{name: dev, stacks: [app]}}]\n  stacks: {stack}\n")

    def report(self, phase, name="db", namespace="default"):
        made = database(name) | {
            "metadata": {"name": name, "namespace": namespace, "labels": {"made": "yes"}}
        }
        live = self.api.objects.get(("example.test/v1", "Database", namespace, name), made)
        self.api.put(live | {"status": {"phase": phase}})

    def verdicts(self, timeout_s=60):
        """Return whether each of the three commands passes."""
        _, outcome = self.up(replace(self.request, timeout_s=timeout_s))
        return [
            outcome.is_complete,
            all(row.ok for row in status(self.lab, print, self.request).rows),
            all(
                line.readiness.is_ok
                for line in stacks.status(self.lab, None, None, self.request, withholds=False)
            ),
        ]


@pytest.fixture
def lab(tmp_path):
    lab = Lab(tmp_path, Machine())
    (tmp_path / "db.json").write_text(json.dumps(listed(CRD, database("db"))))
    lab.steps()
    lab.up()
    lab.report("Up")
    lab.report("Up", namespace="other")
    lab.report("Up", name="made")
    return lab


@pytest.mark.parametrize(
    ("steps", "broken", "expected"),
    [
        pytest.param([], "db", PASSES, id="no wait"),
        pytest.param([wait()], "db", FAILS, id="the last step"),
        pytest.param([wait(), LATER], "db", FAILS, id="it outlasted a later step"),
        pytest.param(
            [wait(), wait(condition="exists")], "db", FAILS, id="a later wait only for its presence"
        ),
        pytest.param([wait(resource="database")], "db", FAILS, id="all of its kind"),
        pytest.param([wait(resource="database/made")], "made", FAILS, id="an operator made it"),
        pytest.param([wait(namespace="other")], "db", PASSES, id="a namesake"),
        pytest.param([wait(resource="database", selector="made=yes")], "db", PASSES, id="other labels"),
        pytest.param([wait(when="{{ cluster.name }} == west")], "db", PASSES, id="a skipped wait"),
        pytest.param([wait(awaitReady=False)], "db", PASSES, id="a wait that opts out"),
        pytest.param([wait(), APPLY], "db", PASSES, id="a later step applies it again"),
    ],
)
def test_a_resource_leaves_the_awaited_state(lab, steps, broken, expected):
    lab.steps(*steps)
    assert lab.verdicts() == PASSES
    lab.report("Down", broken)
    assert lab.verdicts(timeout_s=0.05) == expected
    lab.report("Up", broken)
    assert lab.verdicts() == PASSES


@pytest.mark.parametrize("is_added_later", [False, True])
def test_a_state_that_a_later_step_ends_fails_nothing(lab, is_added_later):
    if is_added_later:
        lab.steps(wait())
        lab.up()
    lab.api.after = lambda change: lab.report("Done") if change.endswith("/later") else None
    lab.steps(wait(), LATER)
    assert lab.verdicts() == lab.verdicts() == PASSES
    lab.steps(wait(), LATER, wait("Done"))
    assert lab.verdicts() == PASSES
    lab.report("Up")
    assert lab.verdicts(timeout_s=0.05) == FAILS


@pytest.mark.parametrize("later", [[], [LATER]], ids=["the last step", "a step follows"])
def test_a_state_that_ends_after_the_run_names_the_remedy_if_a_step_may_be_the_cause(lab, later):
    lab.steps(wait(), *later)
    lab.up()
    lab.report("Done")
    (line,) = (
        one
        for one in stacks.status(lab.lab, None, None, lab.request, withholds=False)
        if not one.readiness.is_ok
    )
    assert ("add a `wait` step for the next one" in line.reason) == bool(later)


def test_a_later_step_does_not_excuse_what_broke_before_it(lab):
    lab.steps(wait())
    lab.up()
    lab.report("Down")
    lab.steps(wait(), LATER)
    assert lab.verdicts(timeout_s=1) == FAILS


def test_a_definition_that_is_not_established_fails(lab):
    lab.api.objects[CRD["apiVersion"], CRD["kind"], "", CRD["metadata"]["name"]]["status"] = {}
    assert lab.verdicts(timeout_s=0.05) == FAILS


def test_what_a_later_step_deletes_is_not_missed(lab):
    lab.steps(wait(), {"type": "delete", "resource": "database/db"})
    assert lab.verdicts() == PASSES
