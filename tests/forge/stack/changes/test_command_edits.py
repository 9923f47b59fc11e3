"""What a command changes is awaited only after that command, and is no drift in any cluster."""

import pytest

from forge.plan.objects import CommandEdit, ObjectRef
from forge.plan.values import Desired, Key, Need, Recorded, RecordPhase
from forge.stack.changes.command_edits import awaited_steps, awaiting_edits
from tests.forge.kit.compose import HEAD, write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name

EDIT = CommandEdit("step/dev/app/01-manifest", ObjectRef("apps/v1", "Deployment", "shop", "web", "web"))
OLD, NEW = Key("step", "dev/app/02-exec"), Key("step", "dev/app/03-exec")


def ran(key, at, *edits):
    return Recorded(key, RecordPhase.CREATED, at=at, edits=edits)


@pytest.mark.parametrize(
    ("now", "steps", "is_pending"),
    [
        pytest.param([ran(OLD, 1, EDIT)], [OLD], True, id="it has yet to run"),
        pytest.param([ran(OLD, 2, EDIT)], [OLD], False, id="it has run"),
        pytest.param([ran(OLD, 1, EDIT)], [NEW], True, id="it has moved"),
        pytest.param([ran(OLD, 2)], [OLD, NEW], True, id="another command took its place"),
        pytest.param([ran(OLD, 1, EDIT), ran(NEW, 2, EDIT)], [NEW], False, id="it has moved and run"),
        pytest.param([ran(OLD, 1, EDIT), ran(NEW, 2, EDIT)], [NEW, OLD], True, id="only one of two has run"),
    ],
)
def test_a_command_that_patched_the_workload_last_time(now, steps, is_pending):
    records = {record.key: record for record in now}
    assert awaiting_edits([ran(OLD, 1, EDIT)], records, steps) == ({"web"} if is_pending else set())


def test_a_command_is_watched_only_in_the_clusters_that_it_waits_for():
    needs = {
        "hub/app/01-manifest": [],
        "hub/app/02-wait": ["hub/app/01-manifest"],
        "hub/later/01-manifest": ["hub/app/02-wait"],
        "other/app/01-manifest": [],
        "spoke/join/01-manifest": ["hub/app/02-wait"],
        "spoke/join/02-exec": ["spoke/join/01-manifest"],
    }
    desired = {}
    for name, before in needs.items():
        key = Key("step", name)
        desired[key] = Desired(key, "", "", None, needs=tuple(Need(Key("step", one)) for one in before))
    first, second, _, _, own, command = desired
    assert awaited_steps(command, desired) == {"hub": [first, second], "spoke": [own]}


TWO_CLUSTERS = """
spec:
  clusters: [{name: hub, stacks: [app]}, {name: spoke, stacks: [join]}]
  stacks:
    app: {steps: [{type: configmap, name: peers, data: {list: hub}}]}
    join: {after: [hub/app], steps: [%s]}
"""
APPEND = """\
now=$(kubectl --context kind-forge-hub get configmap peers -o 'jsonpath={.data.list}')
kubectl --context kind-forge-hub patch configmap peers -p "data: {list: $now $1}"
"""


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.needs("kubectl")
def test_a_command_may_change_the_objects_of_another_cluster(tmp_path):
    lab = ForkedForge(tmp_path / "lab", {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path)}, 240)
    head = HEAD % new_name()
    kubectl = ("cluster", "kubectl", "hub", "--")

    def settled_peers(step):
        write_files(lab.folder, {"forge.yaml": head + TWO_CLUSTERS % step, "append.sh": APPEND})
        lab("up")
        lab("plan", "--detailed-exitcode")
        return lab(*kubectl, "get", "configmap/peers", "-ojsonpath={.data.list}").stdout

    try:
        assert settled_peers("{type: exec, command: [sh, append.sh, one]}") == "hub one"
        assert settled_peers("{type: exec, command: [sh, append.sh, two]}") == "hub two"
        lab(*kubectl, "patch", "configmap/peers", "-p", '{"data": {"list": "by hand"}}')
        assert "outside Forge: ConfigMap default/peers" in lab("status", check=6).stdout
        assert settled_peers("{type: exec, command: [sh, append.sh, two]}") == "hub two"
        assert settled_peers("{type: configmap, name: other}") == "hub"
    finally:
        lab("down")


INTERRUPTED = """
spec:
  clusters: [{name: hub, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: configmap, name: peers, data: {list: %s}}
        - {type: exec, command: [sh, -c, "! test -e broken"]}
        - {type: exec, command: [sh, append.sh, spoke]}
"""


@pytest.mark.slow
@pytest.mark.needs("kubectl")
def test_an_up_that_fails_before_a_command_has_modified_nothing_outside_forge(tmp_path):
    lab = ForkedForge(tmp_path / "lab", {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path)}, 240)
    head = HEAD % new_name()
    kubectl = ("cluster", "kubectl", "hub", "--")
    try:
        write_files(lab.folder, {"forge.yaml": head + INTERRUPTED % "one", "append.sh": APPEND})
        lab("up")
        write_files(lab.folder, {"forge.yaml": head + INTERRUPTED % "two", "broken": ""})
        lab("up", check=1)
        assert "outside Forge" not in lab("status", check=6).stdout
        lab(*kubectl, "patch", "configmap/peers", "-p", '{"data": {"list": "by hand"}}')
        assert "outside Forge: ConfigMap default/peers" in lab("status", check=6).stdout
        (lab.folder / "broken").unlink()
        lab("up")
        assert lab(*kubectl, "get", "configmap/peers", "-ojsonpath={.data.list}").stdout == "two spoke"
    finally:
        lab("down")
