"""Which workloads a sweep finds, and what keeps it from giving them new pods."""

import gzip
import json
from base64 import b64encode
from dataclasses import replace
from types import SimpleNamespace

import pytest

from forge.api import Item, ItemHealth
from forge.errors import Unhealthy
from forge.fault_run.workloads import losses_by_step, running_workloads, setup_obstacles
from forge.plan.objects import ObjectRef
from forge.plan.values import Key, Recorded, RecordPhase

DEV = Item("cluster/dev", "cluster", "dev", ItemHealth.HEALTHY, "", attached=True)
WEB = Item("dev/shop/deployment/web", "workload", "web", DEV.health, "", parent=DEV.id, caption="Deployment")


def lab_with(*objects):
    return SimpleNamespace(objects=lambda *_, namespace: objects if namespace == "shop" else ())


def step_with(**names):
    refs = tuple(ObjectRef("v1", kind, "shop", name) for kind, name in names.items())
    return Recorded(Key("step", "dev/app/01-helm"), RecordPhase.CREATED, objects=refs)


def test_only_the_users_running_workloads_are_listed():
    others = [
        replace(WEB, system=True),
        replace(WEB, parent="cluster/other"),
        replace(WEB, caption="Job"),
        replace(WEB, health=ItemHealth.STOPPED),
    ]
    (found,) = running_workloads(lab_with({}), [*others, WEB, DEV])
    assert str(found.target) == WEB.id
    with pytest.raises(Unhealthy):
        running_workloads(lab_with({}), [replace(DEV, health=ItemHealth.STOPPED)])


@pytest.mark.parametrize(
    ("name", "path", "losses"), [("web", "/data", 1), ("web", "/tmp", 0), ("x", "/data", 0)]
)
def test_a_step_loses_only_the_data_of_its_own_pods(name, path, losses):
    container = {"volumeMounts": [{"name": "rows", "mountPath": path}]}
    pod = {"containers": [container], "volumes": [{"name": "rows", "emptyDir": {}}]}
    lab = lab_with({"metadata": {"name": name}, "spec": {"template": {"spec": pod}}})
    assert len(list(losses_by_step(lab, step_with(Service="web", Deployment="web")))) == losses


@pytest.mark.parametrize(
    ("is_ours", "event", "named"),
    [
        (True, "test", ["seed"]),
        (True, "post-install", ["seed", "a hook"]),
        (False, "test", ["did not create"]),
    ],
)
def test_what_would_not_run_again(is_ours, event, named):
    job = json.dumps({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "hook"}})
    release = json.dumps({"hooks": [{"kind": "Job", "events": [event], "manifest": job}]})
    lab = lab_with({"data": {"release": b64encode(b64encode(gzip.compress(release.encode())))}})
    step = step_with(Job="seed", Secret="sh.helm.release.v1.shop.v1")
    obstacles = setup_obstacles(lab, [WEB, replace(DEV, attached=is_ours)], [step])
    assert all(name in obstacle for name, obstacle in zip(named, obstacles, strict=True))
