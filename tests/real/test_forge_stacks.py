"""Ownership, drift and recovery of stack steps, with a real API server, helm and kubectl."""

import json
import secrets
import threading
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from forge.stack.manifests import read
from tests.kit.praxis_forge import Forge
from tests.real.control_plane import ControlPlane

pytestmark = pytest.mark.apiserver

CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NS}
spec:
  runtime: {provider: embedded}
  clusters: [{name: %s, driver: existing, context: real, stacks: [app]}]
  stacks: {app: {steps: [%s]}}
"""
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s, namespace: NS}\ndata:\n  v: %s\n"
HELM = "type: helm, release: web, chart: chart, version: 1.0.0, namespace: NS"
MANIFEST = "type: manifest, path: m.yaml"


@dataclass
class StackLab:
    """A lab in a namespace of its own, which replaces `NS` in every file."""

    forge: Forge
    cluster: ControlPlane
    namespace: str

    def write(self, name, text):
        (self.forge.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.forge.folder / name).write_text(text.replace("NS", self.namespace))

    def configure(self, *steps, cluster="east"):
        self.write("forge.yaml", CONFIG % (cluster, ", ".join(f"{{{step}}}" for step in steps)))

    def up(self, *steps):
        self.configure(*steps)
        return self.forge("up")

    def run(self, command):
        return self.cluster.run(*command.split(), "-n", self.namespace)

    def get(self, resource, path=".data.v"):
        return self.run(f"kubectl get {resource} --ignore-not-found -ojsonpath={{{path}}}")


@pytest.fixture
def lab(control_plane, tmp_path):
    forge = Forge(tmp_path, control_plane.env | {"XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=180)
    lab = StackLab(forge, control_plane, f"stack-{secrets.token_hex(3)}")
    lab.run(f"kubectl create namespace {lab.namespace}")
    lab.write("chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
    lab.write("chart/templates/a.yaml", MAP % ("a", "{{ toJson .Values | quote }}"))
    return lab


def test_foreign_objects_are_announced_protected_and_never_deleted(lab):
    lab.run("kubectl create secret generic db --from-literal v=theirs")
    lab.run("kubectl create configmap a")
    lab.write("m.yaml", MAP % ("a", "ours"))
    secret = "type: secret, name: db, namespace: NS, data: {v: lab}"
    lab.configure(MANIFEST, secret)
    warnings = lab.forge("plan").stderr
    assert f"ConfigMap {lab.namespace}/a in cluster east is not this lab's" in warnings
    assert "refuse it without `overwrite: true`" in warnings
    assert "FG0776" in lab.forge("up", check=None).stderr
    assert lab.get("secret/db") == "dGhlaXJz"
    lab.up(MANIFEST, secret + ", overwrite: true")
    lab.configure(MANIFEST, cluster="renamed")
    assert "cannot rename" in lab.forge("up", check=2).stderr
    lab.forge("down")
    assert (lab.get("secret/db"), lab.get("cm/a")) == ("bGFi", "ours")


def test_a_job_that_deleted_itself_is_not_drift(lab):
    pod = "{spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}"
    spec = f"{{ttlSecondsAfterFinished: 0, completions: 0, template: {pod}}}"
    lab.write(
        "m.yaml", f"{{apiVersion: batch/v1, kind: Job, metadata: {{name: j, namespace: NS}}, spec: {spec}}}"
    )
    lab.up(MANIFEST)
    lab.run("kubectl wait --for=delete job/j --timeout=90s")
    lab.forge("plan", "--detailed-exitcode")


def test_helm_drift_is_repaired(lab):
    lab.up(HELM)
    for change in (
        "kubectl delete cm/a",
        'kubectl patch cm/a -p {"data":{"v":"edited"}}',
        f"helm upgrade web {lab.forge.folder}/chart --set manual=1",
        "helm uninstall web",
    ):
        lab.run(change)
        lab.forge("up")
        assert lab.get("cm/a") == "{}", change
    lab.run("kubectl label cm/a unrelated=label")
    lab.forge("plan", "--detailed-exitcode")


def test_a_killed_install_or_upgrade_recovers(lab):
    hook = "metadata: {name: '{{ .Values.hook }}', annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}"
    pod = f"apiVersion: v1\nkind: Pod\n{hook}\nspec: {{containers: [{{name: c, image: i}}]}}\n"
    lab.write("chart/templates/hook.yaml", "{{ if .Values.hook }}\n" + pod + "{{ end }}")
    lab.run("kubectl wait --for=create serviceaccount/default --timeout=90s")
    for phase in ("install", "upgrade"):
        lab.configure(f"{HELM}, values: {{hook: {phase}}}")
        with lab.forge.running("up"):  # the hook never finishes, since there is no node
            lab.run(f"kubectl wait --for=create pod/{phase} --timeout=90s")
        assert f"pending-{phase}" in lab.run("helm status web")
        lab.up(f"{HELM}, values: {{after: {phase}}}")
        assert json.loads(lab.get("cm/a")) == {"after": phase}


def test_objects_move_from_a_chart_to_a_manifest(lab):
    lab.write("chart/templates/b.yaml", MAP % ("b", "chart"))
    lab.write("chart/templates/c.yaml", MAP % ("c", "chart"))
    lab.up(HELM)
    uids = lab.get("cm/a cm/b", "..uid")
    lab.write("chart/templates/b.yaml", "")
    lab.write("m.yaml", MAP % ("b", "moved"))
    lab.up(HELM, MANIFEST)
    lab.write("m.yaml", MAP % ("a", "moved") + "---\n" + MAP % ("b", "moved"))
    lab.up(MANIFEST)
    assert (lab.get("cm/a cm/b", "..uid"), lab.get("cm/a"), lab.get("cm/c")) == (uids, "moved", "")
    lab.forge("plan", "--detailed-exitcode")
    lab.forge("down")
    assert lab.get("cm/a cm/b", "..uid") == ""


def test_a_repository_chart_gets_typed_values_and_values_files(lab):
    repository = lab.forge.folder / "repository"
    lab.run(f"helm package {lab.forge.folder}/chart -d {repository}")
    lab.run(f"helm repo index {repository}")
    lab.write("chart/templates/a.yaml", "")
    lab.write("values.yaml", "{file: 1, v: overridden}")
    values = {"v": ["012345678901", "4571e23", "y", "", "a\nb", "🔥", 3, 0.5, True], "n": "1_0"}
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=repository)
    ) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        source = f"repo: 'http://127.0.0.1:{server.server_port}', valuesFiles: [values.yaml], wait: true"
        try:
            lab.up(f"{HELM}, {source}, values: {json.dumps(values, ensure_ascii=False)}")
        finally:
            server.shutdown()
    assert json.loads(lab.get("cm/a")) == {"file": 1, **values}


OBJECT = "apiVersion: a.test/v1\nkind: A\nmetadata: {name: a, namespace: ''}\nspec: %s\n"
JSON = '{"apiVersion": "a.test/v1", "kind": "A", "metadata": {"name": "%s"}, "spec": 1}\n'


@pytest.mark.parametrize(
    "data",
    [
        (OBJECT % "[=, =~, <<, yes, Off, 0644, 0x1F, 1_000, 1e3, 12:30, 2024-01-01, ~]").encode(),
        (OBJECT % "[&a {k: 1}, *a, &a {k: 2}, {<<: *a, 80: x}]").encode(),
        (OBJECT % "é").encode("utf-16"),
        (JSON % "a" + JSON % "b").encode(),
        ("apiVersion: v1\nkind: List\nitems:\n---\n" + OBJECT % 1).encode(),
    ],
    ids=["scalars", "anchors", "utf-16", "json stream", "empty list"],
)
def test_manifests_are_read_as_kubectl_reads_them(control_plane, tmp_path, data):
    (tmp_path / "m").write_bytes(data)
    output = control_plane.run("kubectl", "label", "--local", f"-f={tmp_path}/m", "a=b", "-ojson")
    ours, theirs = ([d.object["spec"] for d in read([("m", text)])] for text in (data, output.encode()))
    assert ours == theirs != []
