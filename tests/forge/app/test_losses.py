"""A plan names the data that it deletes, and only `up --delete-data` applies such a plan."""

import json
import threading

import pytest

from forge.app import stacks
from forge.app import stop as pause
from forge.app import up as up_case
from forge.app.faults import inject as fault
from forge.errors import UsageError
from forge.plan.faults.records import FaultMode
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine

pytestmark = pytest.mark.slow


@pytest.fixture
def lab(tmp_path):
    made = FakeClusterLab(tmp_path / "lab", Machine())
    made.folder.mkdir()
    (made.folder / "template").write_text("rendered")
    return made


def write(lab, *steps, **spec):
    spec = {
        "runtime": {"provider": "docker"},
        "network": {"loadBalancer": {"type": "none"}},
        "clusters": [{"name": "east", "stacks": ["base"]}],
        "stacks": {"base": {"steps": [{"type": "configmap", "name": "settings"}, *steps]}},
    } | spec
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "lab"}}
    (lab.folder / "forge.yaml").write_text(json.dumps({**head, "spec": spec}))


def up(lab, *steps, **spec):
    write(lab, *steps, **spec)
    assert lab.up()[1].failed == {}


def losses(lab):
    plan = up_case.plan(lab.lab, lab.notes.append, lab.request).plan
    return [action.change.data_loss for action in plan.actions if action.change.data_loss]


def start(lab):
    return pause.start(lab.lab, lab.listener, threading.Event(), lab.request)


def manifest(lab, api_version, kind, name, **metadata):
    document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **metadata}}
    (lab.folder / f"{name}.json").write_text(json.dumps(document))
    return {"type": "manifest", "path": f"{name}.json"}


KEY = {
    "type": "exec",
    "command": ["sh", "-c", "echo generated >key"],
    "unless": ["test", "-s", "key"],
    "writes": ["key"],
}
RENDER = {"type": "template-file", "source": "template", "target": "key"}


@pytest.mark.parametrize(
    "step", [KEY, KEY | {"unless": []}, RENDER], ids=["guarded", "appended to", "rendered alike"]
)
def test_a_file_that_was_there_before_its_step_stays(lab, step):
    (lab.folder / "key").write_text("rendered")
    up(lab, step)
    up(lab, {"type": "exec", "command": ["true"]}, step)
    write(lab)
    assert losses(lab) == []
    up(lab)
    assert (lab.folder / "key").exists()


def test_a_file_that_a_command_wrote_is_named_before_it_goes(lab):
    up(lab, KEY)
    write(lab)
    assert losses(lab) == ["deletes the file key"]
    with pytest.raises(UsageError, match=r"FG0874.*`start`.*deletes the file key"):
        start(lab)
    assert lab.up_deleting()[1].is_complete
    assert not (lab.folder / "key").exists()


def test_a_users_file_is_not_overwritten_unasked(lab):
    (lab.folder / "key").write_text("mine")
    up(lab)
    write(lab, RENDER)
    assert losses(lab) == ["overwrites the file key, which this lab did not write"]
    with pytest.raises(UsageError, match="FG0874"):
        stacks.apply(lab.lab, "east", None, lab.listener, lab.cancel, lab.request)
    with pytest.raises(UsageError, match="FG0874"):
        lab.up()
    assert (lab.folder / "key").read_text() == "mine"


def test_stack_apply_still_prunes_what_holds_no_data(lab):
    up(lab, RENDER, {"type": "configmap", "name": "old"})
    write(lab, RENDER | {"target": "other"}, {"type": "configmap", "name": "new"})
    assert stacks.apply(lab.lab, "east", None, lab.listener, lab.cancel, lab.request)[1].is_complete
    assert not (lab.folder / "key").exists()


def test_an_undo_command_is_named_and_left_to_up(lab):
    step = {"type": "exec", "command": ["touch", "rows"], "undo": ["rm", "rows"]}
    up(lab, step)
    write(lab, step | {"command": ["touch", "other"]})
    assert losses(lab) == ["its undo command may delete data"]
    with pytest.raises(UsageError, match="FG0874"):
        start(lab)
    assert (lab.folder / "rows").exists()


def test_a_moved_step_is_undone_with_a_replaced_cluster_and_the_plan_says_so(lab):
    step = {"type": "exec", "command": ["touch", "rows"], "undo": ["rm", "rows"]}
    up(lab, {"type": "configmap", "name": "spacer"}, step)
    write(lab, step, clusters=[{"name": "east", "stacks": ["base"], "nodes": {"workers": 1}}])
    assert "its undo command may delete data" in losses(lab)
    assert lab.up_deleting()[1].failed == {}
    assert (lab.folder / "rows").exists()


def test_a_delete_step_names_the_namespace(lab):
    shop = manifest(lab, "v1", "Namespace", "shop")
    up(lab, shop)
    write(lab, shop, {"type": "delete", "path": "shop.json"})
    assert losses(lab) == ["may delete the data in Namespace shop"]


@pytest.mark.parametrize(
    ("before", "after", "loss"),
    [
        (
            {"secrets": [{"name": "s"}]},
            {"secrets": [{"name": "s", "bytes": 20}]},
            "replaces its generated value",
        ),
        ({"secrets": [{"name": "s"}]}, {}, "deletes its generated value"),
        (
            {"certificates": {"authorities": [{"name": "ca"}]}},
            {"certificates": {"authorities": [{"name": "ca", "commonName": "other"}]}},
            "replaces its key",
        ),
    ],
)
def test_keys_are_data(lab, before, after, loss):
    up(lab, **before)
    write(lab, **after)
    assert losses(lab) == [loss]
    with pytest.raises(UsageError, match=f"FG0874.*{loss}"):
        start(lab)


def test_up_stops_at_data_that_only_the_run_finds_dropped(lab):
    """The namespace's name comes from a capture, which changes during the run."""
    (lab.folder / "ns.yaml").write_text(
        "{apiVersion: v1, kind: Namespace, metadata: {name: '{{ captures.east.name }}'}}"
    )

    def steps(name):
        capture = {"type": "exec", "command": ["echo", name], "capture": "name"}
        return capture, {"type": "template-manifest", "path": "ns.yaml"}

    up(lab, *steps("first"))
    write(lab, *steps("second"))
    assert losses(lab) == []
    assert [error.code for error in lab.up()[1].failed.values()] == ["FG0874"]
    assert losses(lab) == ["may delete the data in Namespace first"]
    assert lab.up_deleting()[1].is_complete
    assert lab.plan() == ""


@pytest.mark.parametrize(
    "edit", [{"runtime": {"clusterPrefix": "other"}}, {"typo": 1}], ids=["prefix", "typo"]
)
def test_a_restore_after_an_edit_only_ends_the_fault(lab, edit):
    up(lab)
    before = lab.inventory()
    fault.inject(lab.lab, ["east"], FaultMode.STOP, lab.listener, lab.cancel, request=lab.request)
    write(lab, **edit)
    _, outcome = fault.restore(lab.lab, (), lab.listener, lab.cancel, request=lab.request)
    assert (outcome.is_complete, fault.active_faults(lab.lab), lab.inventory()) == (True, (), before)
    assert "restoring from the state alone" in lab.notes[-1]
    write(lab)
    assert lab.plan() == ""


def test_start_keeps_the_data_that_a_service_wrote_after_the_plan(lab):
    service = {"name": "db", "image": "app:1", "args": ["serve"]}
    up(lab, services=[service])
    container = lab.machine.containers["lab-db"]

    def on_plan(_):
        container.written = ("/rows",)

    write(lab, services=[service | {"env": {"A": "b"}}])
    listener = up_case.RunListener(print, on_plan, print)
    _, outcome = up_case.up(lab.lab, listener, lab.cancel, lab.request, "start")
    assert [error.code for error in outcome.failed.values()] == ["FG0874"]
    assert lab.machine.containers["lab-db"] is container
    assert lab.up()[1].is_complete
