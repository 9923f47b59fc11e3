"""What a lab's own commands and patches change is no drift, on a real API server."""

import hashlib
import json

import pytest

from tests.real.stack_lab import HELM, MANIFEST, MAP

pytestmark = pytest.mark.apiserver

LONG = pytest.mark.long
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: d, namespace: NS}
spec:
  replicas: 0
  selector: {matchLabels: {app: d}}
  template:
    metadata: {labels: {app: d}}
    spec: {containers: [{name: c, image: one, args: [own]}]}
"""


def adding(word):
    patch = [{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": word}]
    return f"kubectl patch deployment/d --type=json -p {json.dumps(patch, separators=(',', ':'))}"


def command(line):
    return f"type: exec, command: {json.dumps([*line.split(), '-n', 'NS'])}"


def settled_args(lab):
    lab.forge("plan", "--detailed-exitcode")
    return lab.get("deployment/d", "..args[*]")


@pytest.mark.parametrize(
    ("step", "path", "helm"),
    [
        pytest.param(MANIFEST, "m.yaml", 4, id="manifest"),
        pytest.param(HELM, "chart/templates/m.yaml", 4, id="helm 4", marks=LONG),
        pytest.param(HELM, "chart/templates/m.yaml", 3, id="helm 3", marks=LONG),
    ],
)
def test_a_patch_is_made_once_and_goes_with_its_step(lab, step, path):
    lab.write(path, DEPLOYMENT)
    lab.up(step, command(adding("canary")))
    assert settled_args(lab) == "own canary"
    assert "canary" not in (lab.forge.folder / ".forge/state.json").read_text()

    lab.run(adding("by-hand"))
    assert f"outside Forge: Deployment {lab.namespace}/d" in lab.forge("status", check=6).stdout
    lab.forge("up")
    assert settled_args(lab) == "own canary"

    lab.up(step, command(adding("edited")))
    assert settled_args(lab) == "own edited"
    lab.up(step)
    assert settled_args(lab) == "own"


@LONG
def test_two_commands_on_one_field_survive_edits_and_moves(lab):
    first, second, other = command(adding("a")), command(adding("b")), command("kubectl get pods")
    lab.write("m.yaml", DEPLOYMENT)
    for steps, args in [
        ((MANIFEST, first), "own a"),
        ((MANIFEST, first, second), "own a b"),
        ((MANIFEST, other, first, second), "own a b"),
        ((MANIFEST, command("kubectl get secrets"), first, second), "own a b"),
        ((other, MANIFEST, second, first), "own b a"),
        ((other, MANIFEST, second), "own b"),
    ]:
        lab.up(*steps)
        assert settled_args(lab) == args
    lab.run("kubectl set image deployment/d c=two")
    lab.forge("plan", "--detailed-exitcode", check=3)


@LONG
def test_a_command_may_delete_an_object(lab):
    lab.write("m.yaml", MAP % ("a", "one"))
    lab.up(MANIFEST, command("kubectl delete configmap/a"))
    lab.forge("status")
    lab.forge("stack", "status")
    lab.up(MANIFEST)
    assert lab.get("configmap/a") == "one"


@LONG
def test_a_preview_shows_a_patched_download_without_its_secrets(lab, web):
    secret = "{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: NS}, stringData: {a: %s}}"
    lab.write("m.yaml", f"{DEPLOYMENT}---\n{secret % 'first'}")
    lab.forge.env |= web.env
    digest = hashlib.sha256((lab.forge.folder / "m.yaml").read_bytes()).hexdigest()
    step = f"type: url, url: '{web.https}/m.yaml', sha256: '{digest}'"
    lab.up(step)
    lab.configure(
        f"{step}, images: [{{name: one, newTag: dev}}], patches: [{{patch: '{secret % 'canary'}'}}]"
    )
    preview = lab.forge("plan", "--diff").stdout
    assert "one:dev" in preview
    assert "Secret" in preview
    assert "canary" not in preview + lab.forge("config", "show").stdout
    lab.forge("up")
    lab.forge("status")
    assert (lab.get("deployment/d", "..image"), lab.get("secret/s", ".data.a")) == ("one:dev", "Y2FuYXJ5")
