"""Which changes lose data, and which commands may make them. No lab runs."""

import pytest

from forge.errors import ForgeError
from forge.plan.data_safety import losses, ownership
from forge.plan.data_safety.deletion_policy import (
    CLUSTER_DELETE,
    DOWN,
    POWER_LOSS,
    SAVE,
    SWEEP,
    UP,
    Deletion,
    DeletionPolicy,
)
from forge.plan.objects import FILE, UNDO, ObjectRef, StepOutput
from forge.plan.services import volumes as data
from forge.plan.values import (
    Action,
    Change,
    Desired,
    Key,
    Loss,
    Observed,
    Owner,
    Phase,
    Plan,
    Recorded,
    RecordPhase,
    Verb,
)

OWNER = Owner("lab", "m")
DB = Key("service", "db")
CLUSTER = Key("cluster", "east")
VOLUME = Key("volume", "rows")
OTHER_COMMANDS = ("start", "volume resize")


def losing(**traits):
    return Change(Verb.REPLACE, DB, (), (Loss("service/db", "deletes rows", **traits),))


def answer(ask, *arguments):
    try:
        ask(*arguments)
    except ForgeError as error:
        return error.code, error.changed
    return "yes"


@pytest.mark.parametrize("command", [UP, SAVE, DOWN, CLUSTER_DELETE, POWER_LOSS, SWEEP, *OTHER_COMMANDS])
@pytest.mark.parametrize(
    ("change", "refusing"),
    [
        (Change(Verb.REPLACE, DB), []),
        (losing(), [UP, SAVE, *OTHER_COMMANDS]),
        (losing(layer_files=("/log",), is_routine=True), OTHER_COMMANDS),
        (losing(is_conditional=True), []),
    ],
)
def test_which_commands_may_run_a_plan(command, change, refusing):
    expected = ("FG0874", False) if command in refusing else "yes"
    assert answer(DeletionPolicy(command).admit, Plan("lab", "docker", (Action(change),))) == expected


@pytest.mark.parametrize(
    ("command", "name", "fields", "expected"),
    [
        (UP, "service/db", {}, "yes"),
        (UP, "service/other", {}, "FG0874"),
        (UP, "service/other", {"is_requested": True, "is_ours": False}, "yes"),
        (UP, "service/db", {"cluster": "east"}, "FG0874"),
        (DOWN, "service/other", {}, "yes"),
        (DOWN, "service/db", {"is_ours": False}, "FG0876"),
        ("start", "service/db", {}, "FG0874"),
        ("start", "service/db", {"holds_data": False}, "yes"),
    ],
)
def test_each_deletion_is_checked_against_the_plan(command, name, fields, expected):
    plan = Plan("lab", "docker", (Action(losing(is_conditional=True)),))
    policy = DeletionPolicy(command, deletes_data=command == UP).admit(plan)
    deletion = Deletion(name, **{"is_ours": True, "holds_data": True, **fields})
    assert expected in answer(policy.check, deletion)
    if not fields:
        assert policy.accepts_loss_of(Key.parse(name)) == (expected == "yes")


@pytest.mark.parametrize(
    ("api", "kind", "phrase"),
    [
        ("v1", "PersistentVolumeClaim", "the data in"),
        ("v1", "Namespace", "the data in"),
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition", "with all its resources"),
        ("example.com/v1", "Namespace", ""),
        ("v1", "ConfigMap", ""),
    ],
)
def test_which_objects_hold_data(api, kind, phrase):
    ref = ObjectRef(api, kind, "", "a")
    assert losses.holds_data(ref) == bool(phrase)
    assert phrase in losses.object_loss(ref).phrase


@pytest.mark.parametrize(
    ("step", "output", "lost"),
    [
        ("01-exec", StepOutput(FILE, "key"), "file key"),
        ("01-exec", StepOutput(UNDO, "undo/0123456789"), "undo command 01234567"),
        ("01-template-file", StepOutput(FILE, "key"), None),
        ("01-dns", StepOutput("zone", "a.test"), None),
    ],
)
def test_which_outputs_cannot_be_made_again(step, output, lost):
    loss = losses.output_loss(Key("step", f"east/base/{step}"), output)
    assert (loss and loss.name) == lost


@pytest.mark.parametrize(
    ("verb", "files", "runtime", "listed", "is_conditional", "layer"),
    [
        (Verb.REPLACE, "ba", "docker", "a, b", False, "ab"),
        (Verb.REMOVE, "abc", "embedded", "a, b, c", False, ""),
        (Verb.UPDATE, "abcdefgh", "docker", "a, b, c and 5 more", True, "abcdefgh"),
    ],
)
def test_a_services_own_files_go_with_it(verb, files, runtime, listed, is_conditional, layer):
    loss = losses.service_loss(Change(verb, DB), files, runtime)
    assert loss.phrase.endswith(f": {listed}")
    assert (loss.is_conditional, loss.layer_files) == (is_conditional, tuple(layer))
    assert losses.service_loss(Change(verb, DB), [], runtime) is None


MAYBE = Loss("x", "may delete x", is_conditional=True)


@pytest.mark.parametrize(
    ("verb", "key", "live", "refused", "found", "lost", "is_conditional"),
    [
        (Verb.REMOVE, CLUSTER, {"id": "1"}, (), [], ("cluster/east",), False),
        (Verb.REPLACE, CLUSTER, {"id": "1"}, (), [MAYBE], ("x", "cluster/east"), False),
        (Verb.START, CLUSTER, {"id": "1"}, (), [], (), False),
        (Verb.REMOVE, CLUSTER, {}, (), [], (), False),
        (Verb.REMOVE, CLUSTER, {"id": "1", "kept": True}, (), [], (), False),
        (Verb.REMOVE, VOLUME, {}, (), [], ("volume/rows",), False),
        (Verb.REMOVE, DB, {}, (), [], (), False),
        (Verb.UPDATE, DB, {}, ("x",), [MAYBE], ("x",), True),
        (Verb.UPDATE, DB, {}, ("y",), [], ("y",), True),
        (Verb.CREATE, DB, {}, ("y",), [], ("y",), True),
        (Verb.KEEP, DB, {}, ("y",), [], (), False),
    ],
)
def test_what_a_plan_announces(verb, key, live, refused, found, lost, is_conditional):
    observed = {key: Observed(key, OWNER, "", Phase.PRESENT, **live)}
    recorded = {key: Recorded(key, RecordPhase.CREATED, refused=refused)}
    (change,) = losses.with_losses([Change(verb, key)], observed, recorded, {key: found})
    names = tuple(loss.name for loss in change.losses)
    assert (names, bool(change.data_loss), bool(names) and not change.has_certain_loss) == (
        lost,
        bool(lost),
        is_conditional,
    )


@pytest.mark.parametrize(
    ("labelled", "declared", "recorded", "is_ours", "is_kept"),
    [
        (OWNER, data.Kept.UNTIL_DOWN, data.Kept.UNTIL_DOWN, True, False),
        (OWNER, data.Kept.UNTIL_DOWN, data.Kept.ALWAYS, True, True),
        (OWNER, None, None, True, True),
        (OWNER, None, "", True, True),
        (Owner("lab", "earlier"), data.Kept.ALWAYS, None, True, True),
        (Owner("lab", "earlier"), None, data.Kept.ALWAYS, True, True),
        (Owner("lab", "earlier"), data.Kept.UNTIL_DOWN_V, None, True, True),
        (OWNER, data.Kept.UNTIL_DOWN_V, data.Kept.UNTIL_DOWN_V, True, True),
        (Owner("another", "m"), data.Kept.ALWAYS, None, False, True),
        (Owner("other", "m"), data.Kept.ALWAYS, None, False, True),
        (None, data.Kept.ALWAYS, data.Kept.ALWAYS, False, True),
    ],
)
def test_whose_a_volume_is_and_whether_it_stays(labelled, declared, recorded, is_ours, is_kept):
    desired = declared and Desired(VOLUME, "rows", declared, None)
    record = None if recorded is None else Recorded(VOLUME, RecordPhase.CREATED, fingerprint=recorded)
    found = data.with_retention(Observed(VOLUME, labelled, None, Phase.PRESENT), OWNER, desired, record)
    assert (found.owner == OWNER, found.kept, found.phase) == (is_ours, is_kept, Phase.PRESENT)


@pytest.mark.parametrize(("size", "phase"), [(None, Phase.PRESENT), (0, Phase.PRESENT), (4096, Phase.BROKEN)])
def test_only_a_volume_of_another_size_is_made_anew(size, phase):
    live = Observed(VOLUME, OWNER, None, Phase.PRESENT, size=size)
    assert (
        data.with_retention(live, OWNER, Desired(VOLUME, "rows", data.Kept.ALWAYS, None), None).phase is phase
    )


def test_an_images_volume_is_no_named_one():
    keys = [VOLUME, data.image_volume_key("db", "/data"), DB]
    assert [data.is_named_volume(key) for key in keys] == [True, False, False]


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        (ownership.owner_labels(OWNER), True),
        (ownership.owner_labels(Owner("lab", "a")), False),
        (ownership.owner_labels(Owner("lab", "z")), False),
        (ownership.owner_labels(OWNER) | {ownership.MANAGED: "false"}, False),
        (None, False),
    ],
)
def test_an_object_is_owned_only_with_the_labs_id(labels, expected):
    manifest = {"metadata": {"labels": labels, "annotations": {ownership.APPLIED_BY: "step/a"}}}
    assert ownership.is_owned(manifest, OWNER) == expected
    assert ownership.annotation(manifest, ownership.APPLIED_BY) == "step/a"
