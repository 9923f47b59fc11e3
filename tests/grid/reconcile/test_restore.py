"""The operator follows a cluster that was frozen, or whose etcd went back in time."""

import time

import pytest

from grid.kube.api import INFERENCE_PROVIDER
from tests.grid.kit.resources import provider
from tests.grid.reconcile.null_mesh import NullMesh
from tests.grid.reconcile.test_loop import put, running
from tests.kit.eventually import soon


async def test_a_freeze_during_a_reconcile_does_not_delay_the_next(tmp_path, monkeypatch):
    frozen, clock = [], time.perf_counter
    monkeypatch.setattr(time, "perf_counter", lambda: clock() + sum(frozen))

    class FreezingMesh(NullMesh):
        def members(self):
            frozen.append(3600)
            return {}

    async with running(tmp_path) as operator:
        operator.loop.observer.mesh = FreezingMesh()
        await soon(lambda: len(frozen) > 1, "a reconcile after the freeze")
        assert list(operator.loop.not_ready()) == []


@pytest.mark.slow
async def test_a_resource_version_that_is_issued_again_is_read_again(tmp_path):
    async with running(tmp_path) as operator:
        kube, observer = operator.kube, operator.loop.observer
        await put(kube, INFERENCE_PROVIDER, provider("sim", "before"))
        await soon(
            lambda: operator.status(INFERENCE_PROVIDER, "sim").get("observedGeneration") == 2, "a status"
        )
        await soon(lambda: operator.loop.last.actions == (), "nothing left to write")
        (stored,) = kube.all(INFERENCE_PROVIDER)
        stored["spec"]["models"] = [{"name": "after"}]
        await kube.end_streams()
        await soon(lambda: observer.providers[0].spec.models[0].name == "after", "the other history")
