"""Patches, copies, followed captures and the log bundle, in a lab of two embedded clusters."""

import base64
import json
import subprocess

import pytest

from tests.forge.kit.embedded_cluster import definition
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

FREE = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
DOOR = {
    "apiVersion": "lab.test/v1",
    "kind": "Door",
    "metadata": {"name": "front", "labels": {"side": "out"}},
    "spec": {"width": 1, "password": "walnut", "wrapped": {"kind": "Secret", "stringData": {"k": "hazel"}}},
    "status": {
        "addresses": [{"value": "10.0.0.1"}],
        "conditions": [{"type": "Open", "status": "False", "message": "it is stuck"}],
    },
}


@pytest.fixture(scope="module")
def forge(tmp_path_factory):
    folder = tmp_path_factory.mktemp("together")
    (folder / "doors.yaml").write_text(f"---\n{json.dumps(definition('doors', 'Door', FREE))}\n")
    (folder / "door.json").write_text(json.dumps(DOOR))
    forge = ForkedForge(folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(folder / "xdg")})
    write(forge, [], [])
    forge("up")
    kubectl(forge, "hub", "create", "--validate=false", "-f", "door.json")
    yield forge
    forge("down")


def write(forge, hub, spoke):
    clusters = [{"name": name, "stacks": [name]} for name in ("spoke", "hub")]
    stacks = {"hub": {"steps": [{"type": "manifest", "path": "doors.yaml"}, *hub]}, "spoke": {"steps": spoke}}
    write_lab(forge.folder, clusters=clusters, stacks=stacks, secrets=[{"name": "key"}])


def kubectl(forge, cluster, *arguments):
    command = [
        "kubectl",
        f"--kubeconfig=.forge/clusters/{cluster}/kubeconfig",
        "--cache-dir=cache",
        *arguments,
    ]
    return subprocess.check_output(command, cwd=forge.folder, text=True)


def test_a_patch_of_a_custom_resource_is_watched_and_taken_back(forge):
    def width():
        return kubectl(forge, "hub", "get", "door/front", "-ojsonpath={.spec.width}")

    write(
        forge,
        [
            {
                "type": "patch",
                "resource": "doors",
                "selector": "side=out",
                "patch": {"spec": {"width": 2, "password": None}},
            }
        ],
        [],
    )
    assert "spec.width" in forge("plan", "--diff").stdout
    forge("up")
    assert width() == "2"
    assert "walnut" not in (forge.folder / ".forge/state.json").read_text()
    kubectl(forge, "hub", "patch", "door/front", "--type=merge", "-p", '{"spec": {"width": 7}}')
    assert [change["cause"] for change in forge.data("plan")["changes"]] == ["its patch no longer holds"]
    forge("up")
    write(forge, [], [])
    forge("up")
    assert json.loads(kubectl(forge, "hub", "get", "door/front", "-ojsonpath={.spec}")) == DOOR["spec"]


def test_a_copy_follows_what_the_same_up_does_to_its_source(forge):
    def up(prefix):
        source = {
            "type": "secret",
            "name": "ca",
            "secretType": "lab.test/ca",
            "data": {"k": prefix + " {{ secrets.key }}"},
        }
        patch = {"type": "patch", "resource": "secret/ca", "patch": {"stringData": {"late": prefix}}}
        write(forge, [source, patch], [{"type": "secret", "name": "ca", "from": {"cluster": "hub"}}])
        forge("up", "--parallel=1")
        copy = json.loads(kubectl(forge, "spoke", "get", "secret/ca", "-ojson"))
        return copy["type"], {key: base64.b64decode(value).decode() for key, value in copy["data"].items()}

    key = (forge.folder / ".forge/secrets/key/value").read_text()
    for prefix in ("first", "second"):
        assert up(prefix) == ("lab.test/ca", {"k": f"{prefix} {key}", "late": prefix})
        assert forge.data("plan")["changes"] == []
    assert key not in (forge.folder / ".forge/state.json").read_text()


@pytest.mark.parametrize(("follow", "address"), [(None, "10.0.0.2"), (False, "10.0.0.1")])
def test_an_address_of_any_kind_is_followed(forge, follow, address):
    def move(to):
        kubectl(
            forge,
            "hub",
            "patch",
            "door/front",
            "--type=merge",
            "-p",
            json.dumps({"status": {"addresses": to}}),
        )

    move([{"value": "10.0.0.1"}])
    capture = {
        "type": "capture",
        "resource": "door/front",
        "jsonpath": "http://{.status.addresses[0].value}",
        "key": f"at{follow}",
        "follow": follow,
    }
    write(
        forge,
        [capture],
        [{"type": "configmap", "name": "peer", "data": {"at": f"{{{{ captures.hub.at{follow} }}}}"}}],
    )
    forge("up")
    move([])
    assert forge.data("plan")["changes"] == []
    move([{"value": "10.0.0.2"}])
    forge("up")
    assert kubectl(forge, "spoke", "get", "configmap/peer", "-ojsonpath={.data.at}") == f"http://{address}"


def test_a_failed_wait_explains_itself_in_the_error_and_the_bundle(forge, tmp_path):
    skipped = {"type": "exec", "command": ["false"], "when": False}
    write(
        forge,
        [skipped, {"type": "wait", "resource": "door/front", "condition": "open", "timeout": "300ms"}],
        [],
    )
    failed = forge("up", check=6)
    assert "condition of Door default/front: Open=False: it is stuck" in failed.stderr
    assert "02-exec skipped" in failed.stderr
    forge("export", "logs", str(tmp_path / "bundle"))
    assert "FG0736" in (tmp_path / "bundle/logs/up.failed.log").read_text()
    saved = (tmp_path / "bundle/clusters/hub/custom-resources/doors.lab.test.json").read_text()
    assert [word in saved for word in ("it is stuck", "walnut", "hazel")] == [True, False, False]


def test_appended_arguments_keep_the_order_of_their_steps(forge):
    def up_with(*flags):
        steps = [{"type": "deployment", "name": "web", "image": "none", "args": ["run"], "replicas": 0}]
        for flag in flags:
            path = "/spec/template/spec/containers/0/args/-"
            patch = [{"op": "add", "path": path, "value": word} for word in (flag, "true")]
            steps.append({"type": "patch", "resource": "deploy/web", "patch": patch})
        write(forge, steps, [])
        forge("up")
        return kubectl(forge, "hub", "get", "deploy/web", "-ojsonpath={..args[*]}")

    assert up_with("--a", "--b") == "run --a true --b true"
    assert up_with("--c", "--b") == "run --c true --b true"
    assert up_with("--d", "--c", "--b") == "run --d true --c true --b true"
    assert up_with("--b") == "run --b true"


def test_a_copy_waits_for_the_patch_of_its_source(forge):
    hub = [
        {"type": "configmap", "name": "join", "data": {"token": "placeholder"}},
        {"type": "exec", "command": ["sleep", "1"]},
        {"type": "patch", "resource": "cm/join", "patch": {"data": {"token": "real"}}},
    ]
    read = "kubectl get cm join -o jsonpath={.data.token} >>seen"
    spoke = [
        {"type": "configmap", "name": "join", "from": {"cluster": "hub"}},
        {"type": "exec", "command": ["sh", "-c", read]},
    ]
    write(forge, hub, spoke)
    forge("up")
    assert (forge.folder / "seen").read_text() == "real"
