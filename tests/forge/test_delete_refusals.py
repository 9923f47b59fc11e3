"""Each way to delete data is open to `down`, closed to `start`, and spares what is another lab's."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from forge import delete
from forge.errors import ForgeError
from forge.plan.data_safety.deletion_policy import DeletionPolicy
from forge.plan.objects import FILE, FOUND_FILE, UNDO, ObjectRef, StepOutput
from forge.plan.values import Key, Observed, Owner, Phase

SERVICE, VOLUME, CLUSTER, SECRET = (
    Observed(Key(kind, "db"), Owner("lab", "1"), None, Phase.RUNNING, id="1")
    for kind in ("service", "volume", "cluster", "secret")
)
STEP = Key("step", "dev/app/01-exec")
CLAIM = ObjectRef("v1", "PersistentVolumeClaim", "shop", "db")


def attempt(action, command, lab="lab", runtime="docker", *, has_data=True):
    """Return the code of the refusal, or else whether an adapter deleted something."""
    deleted = []

    def remove(*_, **__):
        deleted.append(True)

    adapter = SimpleNamespace(
        runtime=runtime,
        remove=remove,
        remove_service=remove,
        remove_volume=remove,
        delete=remove,
        disks=SimpleNamespace(power_switch=lambda _: nullcontext(remove)),
        written_files=lambda _: ["/rows"] if has_data else [],
        would_replace=lambda _: has_data,
        exists=lambda _: has_data,
        get=lambda *_: {} if has_data else None,
    )
    context = SimpleNamespace(
        deletions=DeletionPolicy(command),
        owner=Owner(lab, "1"),
        host=adapter,
        clusters=adapter,
        material=adapter,
        kube=lambda _: adapter,
        files=SimpleNamespace(within=lambda _: adapter),
        is_live_update=False,
        cancel=None,
        note=print,
    )
    try:
        action(context)
    except ForgeError as error:
        return "deleted, and then refused" if deleted else error.code
    return "deleted" if deleted else "allowed"


ACTIONS = {
    "service": lambda context: delete.service(SERVICE, context),
    "service at once": lambda context: delete.service_at_once(SERVICE, context),
    "volume": lambda context: delete.volume(VOLUME, context),
    "unsynced data": lambda context: delete.unsynced_data([VOLUME], lambda: None, context),
    "cluster": lambda context: delete.cluster(CLUSTER, "lab-db", context),
    "secret": lambda context: delete.key_material(SECRET, context),
    "new key": lambda context: delete.before_new_key(SECRET.key, None, context),
    "own objects": lambda context: delete.own_objects([CLAIM], "dev", context),
    "known objects": lambda context: delete.known_objects([CLAIM], "dev", context, None),
    "helm": lambda context: delete.before_helm([CLAIM], "dev", context),
    "delete step": lambda context: delete.requested_objects([CLAIM], "dev", context, None),
    "file": lambda context: delete.step_file(STEP, StepOutput(FILE, "out"), context),
    "overwrite": lambda context: delete.before_overwrite("out", "dev", context),
    "undo": lambda context: delete.before_undo(StepOutput(UNDO, "a/b"), "dev", context),
}


@pytest.mark.parametrize("name", ACTIONS)
def test_who_may_delete(name):
    action = ACTIONS[name]
    done = "allowed" if name in ("new key", "helm", "overwrite", "undo") else "deleted"
    assert (attempt(action, "down"), attempt(action, "start")) == (done, "FG0874")
    assert attempt(action, "up") == (done if name in ("delete step", "service") else "FG0874")
    if name in ("service", "new key", "delete step", "file"):
        assert attempt(action, "start", has_data=False) == done
    if name in ("service", "service at once", "volume", "unsynced data", "cluster", "secret"):
        assert attempt(action, "down", lab="other") == "FG0876"


@pytest.mark.parametrize(("runtime", "result"), [("docker", "deleted"), ("embedded", "FG0874")])
def test_a_save_discards_only_a_containers_layer(runtime, result):
    assert attempt(ACTIONS["service"], "up --watch", runtime=runtime) == result


def test_a_file_that_is_older_than_its_step_stays():
    found = StepOutput(FOUND_FILE, "out")
    assert attempt(lambda context: delete.step_file(STEP, found, context), "down") == "allowed"
