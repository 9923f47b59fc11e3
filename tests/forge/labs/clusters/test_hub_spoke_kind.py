"""The hub-spoke template on real KIND, and commands on its nodes."""

import base64
import json
import shutil
from pathlib import Path

import pytest
import yaml

from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fetch
from tests.kind.fixtures import left_over
from tests.kit.guides import ROOT
from tests.kit.images import import_tree, library_files, tar

pytestmark = [pytest.mark.kind, pytest.mark.long]

IMAGE = "praxis.test/kubectl:dev"
AWKWARD = 'it\'s "$1"\n`two` lines'


@pytest.fixture(scope="module")
def lab(docker, kind, tmp_path_factory):
    kubectl = Path(fetch.kubernetes(), "kubectl").resolve()
    loader = library_files([Path("/bin/sh")])  # kubectl needs it, although ldd does not say so
    tree = tar({"/bin/kubectl": kubectl, **loader})
    import_tree(docker, IMAGE, tree, 'ENTRYPOINT ["/bin/kubectl"]')
    folder = tmp_path_factory.mktemp("hub-spoke")
    ignored = shutil.ignore_patterns(".forge")
    shutil.copytree(ROOT / "environments/hub-spoke", folder, dirs_exist_ok=True, ignore=ignored)
    edit(folder, lambda spec: [cluster.update(nodeImage=kind.node_image) for cluster in spec["clusters"]])
    env = {**kind.env, "KUBECTL_IMAGE": IMAGE, "XDG_STATE_HOME": str(folder / "xdg")}
    forge, before = ForkedForge(folder, env, timeout_s=500), left_over(docker)
    try:
        first = forge("up")
        yield forge, first.stdout + first.stderr
    finally:
        forge("down")
    assert left_over(docker) == before
    assert not (folder / ".forge").exists()


def edit(folder, change):
    document = yaml.safe_load((folder / "forge.yaml").read_text())
    change(document["spec"])
    (folder / "forge.yaml").write_text(yaml.safe_dump(document, sort_keys=False))


def on_hub(forge, *words):
    return forge("cluster", "kubectl", "hub", "--", "--namespace=fleet", *words).stdout


def test_the_hub_reads_each_spoke(lab):
    for spoke in ("east", "west"):
        assert f"fleet-{spoke}-control-plane" in on_hub(lab[0], "logs", f"job/read-{spoke}")


def test_a_second_up_does_nothing(lab):
    assert "No changes" in lab[0]("up").stdout


def test_each_spoke_has_the_hubs_ca(lab):
    read = ("--", "--namespace=fleet", "get", "secret/fleet-ca", "-ojsonpath={.data}")
    (data,) = {lab[0]("cluster", "kubectl", name, *read).stdout for name in ("hub", "east", "west")}
    assert b"BEGIN CERTIFICATE" in base64.b64decode(json.loads(data)["ca.crt"])


def test_a_deleted_account_gets_the_hub_a_new_token_that_shows_nowhere(lab):
    forge, shown = lab

    def token():
        stored = on_hub(forge, "get", "secret/west", "-ojsonpath={.data.kubeconfig}")
        return json.loads(base64.b64decode(stored))["users"][0]["user"]["token"]

    first = token()
    forge("cluster", "kubectl", "west", "--", "--namespace=fleet", "delete", "serviceaccount", "hub")
    plan, repair = forge("plan", "--diff"), forge("up")
    assert token() != first
    everything = (
        shown + plan.stdout + repair.stdout + repair.stderr + (forge.folder / ".forge/state.json").read_text()
    )
    assert not any(one.rpartition(".")[2] in everything for one in (first, token()))
    assert "No changes" in forge("up").stdout


def test_a_command_on_nodes_gets_its_values_and_is_undone(lab, docker):
    forge, _ = lab
    step = {
        "type": "exec",
        "nodes": "all",
        "command": ["sh", "-c", '{ printf "%s|%s|" "$FORGE_NODE" "$VALUE"; cat; } >/mark'],
        "unless": ["test", "-f", "/mark"],
        "undo": ["rm", "/mark"],
        "env": {"VALUE": AWKWARD},
        "stdin": "first\nsecond",
    }

    def add(spec):
        spec["stacks"]["mark"] = {"steps": [step]}
        spec["clusters"][0]["stacks"].append("mark")

    edit(forge.folder, add)
    forge("up")
    node = "fleet-hub-control-plane"
    assert docker.exec(node, ["cat", "/mark"]).out == f"{node}|{AWKWARD}|first\nsecond"
    edit(forge.folder, lambda spec: spec["clusters"][0]["stacks"].remove("mark"))
    forge("up", "--delete-data")
    assert docker.exec(node, ["test", "-f", "/mark"]).code == 1
