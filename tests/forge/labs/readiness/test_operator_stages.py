"""An operator gets time for its next stage after each workload that it has made."""

import threading
from types import SimpleNamespace

import pytest

from forge.app.readiness.waits import Awaited, Waits
from forge.app.reconcile.operands import Operands
from forge.plan.objects import ObjectRef
from forge.plan.readiness.patience import Expectation
from forge.plan.readiness.states import Cause, Program, Verdict, judge
from forge.plan.values import Key, Recorded, RecordPhase
from tests.forge.kit.fake_kube_api import kube_with
from tests.forge.kit.operands import database
from tests.forge.stack.step_lab import StepLab


@pytest.mark.parametrize(("at_first", "cause"), [(Cause.STARTING, Cause.TOO_NEW), (Cause.NONE, Cause.NONE)])
@pytest.mark.parametrize("status", [None, {"observedGeneration": 1}], ids=str)
def test_a_resource_is_unsettled_only_if_its_job_completed_during_the_wait(tmp_path, status, at_first, cause):
    key = Key("step", "dev/app/01-manifest")
    step = Recorded(key, RecordPhase.CREATED, objects=(ObjectRef.of(database("db")),))
    kube = kube_with(database("db") | {"status": status})
    lab = StepLab(tmp_path, lambda _: kube)
    waits = Waits(threading.Event())
    operands = Operands(lab, {"dev": [step]}, lambda _: Expectation(), changed=(), held=(), once_ready=None)
    [resource] = operands.resources(waits, {}, reaction_s=600, timeout_s=600)
    looks = iter([Program(controller=Verdict(at_first))])
    job = SimpleNamespace(owner=key, observe=lambda: next(looks, Program()))
    resource.parts.append(Awaited(job, Expectation(), is_changed=False))

    waits.wait(resource.parts, 600, 0, lambda: None)

    assert judge(resource.target.observe()).cause is cause
