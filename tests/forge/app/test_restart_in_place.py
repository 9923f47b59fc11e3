"""A restart in place that does not reach every pod leaves none of them with old code."""

from threading import Event
from types import SimpleNamespace

import pytest

from forge.app.restarts.workloads import WorkloadRestarts
from forge.errors import OperationFailed
from forge.host.clusters.input_digests import InputDigests
from forge.plan.objects import ObjectRef
from forge.plan.values import Key, Recorded, RecordPhase

OLD, NEW = (f"sha256:{digit * 64}" for digit in "ab")
LIVE_UPDATES = SimpleNamespace(
    needed_by=lambda _user, _name, image_id: image_id,
    is_live_update=lambda *_: True,
    can_reload=lambda *_: False,
    may_restart=lambda *_: True,
)


class Killed(BaseException):
    pass


class TwoPods:
    """A workload's API. failure: what the patch of the second pod raises."""

    def __init__(self, kind):
        self.kind = kind
        self.failure = None
        self.rollouts = 0
        self.images = {"one": "app:dev", "two": "app:dev"}

    def get(self, api_version, kind, namespace, name):
        template = {"spec": {"containers": [{"name": "app", "image": "app:dev"}]}}
        count = "currentNumberScheduled" if kind == "DaemonSet" else "replicas"
        return {
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace, "uid": "web"},
            "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template},
            "status": {count: 2},
        }

    def find(self, resource, namespace, selector):
        return tuple(map(self._pod, self.images)) if resource == "pods" else ()

    def _pod(self, name):
        return {
            "metadata": {"name": name, "uid": name, "ownerReferences": [{"uid": "web", "kind": self.kind}]},
            "spec": {"containers": [{"name": "app", "image": self.images[name]}]},
            "status": {"containerStatuses": [{"name": "app", "containerID": "c", "restartCount": 0}]},
        }

    def patch(self, api_version, kind, namespace, name, change):
        if kind != "Pod":
            self.rollouts += 1
        elif name == "two" and self.failure:
            raise self.failure
        else:
            self.images[name] = change["spec"]["containers"][0]["image"]
        return self.get(api_version, kind, namespace, name)


@pytest.fixture(params=["DaemonSet", "StatefulSet"])
def kube(request):
    return TwoPods(request.param)


@pytest.fixture
def run(kube, tmp_path):
    def run(image_id):
        ref = ObjectRef("apps/v1", kube.kind, "default", "web", "web")
        record = Recorded(Key("step", "a/app/01-manifest"), RecordPhase.CREATED, objects=(ref,))
        restarts = WorkloadRestarts("a", InputDigests(tmp_path, "a"), LIVE_UPDATES)
        restarts.set_image("app:dev", image_id)
        restarts.restart_changed(kube, [record], lambda _: None, Event())

    (tmp_path / "clusters/a").mkdir(parents=True)
    run(OLD)
    return run


def test_every_pod_gets_the_new_image_without_a_rollout(kube, run):
    run(NEW)
    assert (kube.images, kube.rollouts) == ({"one": NEW, "two": NEW}, 0)


def test_a_refused_patch_becomes_a_rollout(kube, run):
    kube.failure = OperationFailed("FG0755", "cannot patch")
    run(NEW)
    assert kube.rollouts == 1


@pytest.mark.parametrize("next_image", [NEW, OLD], ids=["edit kept", "edit undone"])
def test_the_run_after_one_that_was_killed_among_the_pods_reaches_all(kube, run, next_image):
    kube.failure = Killed()
    with pytest.raises(Killed):
        run(NEW)
    kube.failure = None
    run(next_image)
    assert kube.images == {"one": next_image, "two": next_image}
