"""Which images begin to load while their cluster is still being created."""

import threading
from types import SimpleNamespace

import pytest

from forge.kinds import cluster, image_load, mirrors
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key
from tests.forge.kinds.test_cluster_kinds import context, read

EAST = ClusterResource("east", "forge-east", Driver.KIND)
LAB = """\
  clusters: [{name: east}, {name: west}]
  images: [{name: "built:1", load: all}, {name: "present:1", load: east}, {name: "other:1", load: west}]
"""


@pytest.fixture
def run(monkeypatch):
    """A run whose image `built:1` is pending. `run.poll()` stands for the passing of time."""
    run = SimpleNamespace(begun=[], pending={Key("image", "built:1")})
    run.desired = {one.key: one for one in image_load.desire(read(LAB), context())}
    images = SimpleNamespace(begin_load=lambda reference, *_: run.begun.append(reference))
    run.context = ApplyContext(
        *(None, None, print, threading.Event(), SimpleNamespace(images=images), dict),
        desired=run.desired,
        is_pending=run.pending.__contains__,
    )

    def repeating(function, _):
        run.poll = function
        return threading.Lock()

    monkeypatch.setattr(cluster, "repeating", repeating)
    return run


def test_an_image_waits_for_the_nodes_and_for_its_build(run):
    with cluster.loading_early(EAST, run.context) as on_nodes_up:
        run.poll()
        assert run.begun == []
        on_nodes_up()
        run.poll()
        assert run.begun == ["present:1"]
        run.pending.clear()
        run.poll()
        run.poll()
    assert run.begun == ["present:1", "built:1"]


def test_nothing_loads_before_mirrors_restart_containerd(run):
    run.desired[Key(mirrors.KIND, "east")] = None
    with cluster.loading_early(EAST, run.context) as on_nodes_up:
        on_nodes_up()
        run.poll()
    assert run.begun == []
