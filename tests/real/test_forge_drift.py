"""Which changes are drift, and whose objects a lab may write, on a real API server."""

import json
from base64 import b64encode

import pytest

from tests.forge.kit.released_forge import run_released
from tests.real.stack_lab import HELM, MANIFEST, MAP

pytestmark = pytest.mark.apiserver

LONG = pytest.mark.long
WRITERS = pytest.mark.parametrize(
    ("step", "path", "helm"),
    [
        pytest.param(MANIFEST, "m.yaml", 4, id="manifest"),
        pytest.param(HELM, "chart/templates/m.yaml", 4, id="helm 4", marks=LONG),
        pytest.param(HELM, "chart/templates/m.yaml", 3, id="helm 3", marks=LONG),
    ],
)
FILLED_IN = """\
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: NS}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {part: NS}}]}
rules: []
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: NS-part, labels: {part: NS}}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: NS}
webhooks:
  - name: a.b.test
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {name: none, namespace: NS}, caBundle: Cg==}
---
apiVersion: v1
kind: Secret
metadata: {name: tls, namespace: NS}
data: {ca.crt: ""}
"""
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s, namespace: NS}\nstringData: %s\n"
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: d, namespace: NS}
spec:
  replicas: 1
  minReadySeconds: %d
  selector: {matchLabels: {app: d}}
  template:
    metadata: {labels: {app: d}}
    spec: {containers: [{name: c, image: one}]}
"""


def is_drifted(lab):
    return {0: False, 3: True}[lab.forge("plan", "--detailed-exitcode", check=None).returncode]


@WRITERS
def test_what_a_controller_fills_in_is_not_drift(lab, step, path):
    role, hook = f"clusterrole/{lab.namespace}", f"validatingwebhookconfiguration/{lab.namespace}"
    inject = (
        f'kubectl patch {hook} -p {{"webhooks":[{{"name":"a.b.test","clientConfig":{{"caBundle":"%s"}}}}]}}'
    )
    lab.write(path, FILLED_IN)
    lab.up(step)
    lab.run(f"kubectl wait {role} --for=jsonpath={{.rules[0].verbs[0]}}=get --timeout=90s")
    lab.run(inject % "Y2E=" + " --field-manager=injector")
    lab.run('kubectl patch secret/tls --field-manager=injector -p {"data":{"ca.crt":"Y2E="}}')
    assert not is_drifted(lab)
    if step == MANIFEST:
        lab.write(path, FILLED_IN + "# edited")
        assert "Webhook" not in lab.forge("plan", "--diff").stdout
        lab.forge("up")
        assert lab.get(hook, "..caBundle") == lab.get("secret/tls", r".data.ca\.crt") == "Y2E="
        assert not is_drifted(lab)
    lab.run(inject % "aGFuZA==")
    status = lab.forge("status", check=6).stdout
    assert "modified outside Forge" in status
    assert "differs from forge.yaml" not in status
    lab.forge("up")
    assert lab.get(hook, "..caBundle") == "Cg=="
    assert not is_drifted(lab)


@pytest.mark.long
@WRITERS
def test_ignored_fields_are_not_drift_but_their_neighbours_are(lab, step, path):
    pointers = "[/spec/replicas, /spec/template/spec/containers/0/image]"
    rules = f"[{{kind: Deployment, jsonPointers: {pointers}}}, {{name: other, jsonPointers: [/spec]}}]"
    lab.write(path, DEPLOYMENT % 1)
    lab.up(f"{step}, awaitReady: false, ignoreDifferences: {rules}")
    lab.run("kubectl scale deployment/d --replicas=0")
    lab.run("kubectl set image deployment/d c=two")
    assert not is_drifted(lab)
    lab.run('kubectl patch deployment/d -p {"spec":{"minReadySeconds":2}}')
    lab.forge("up")
    spec = json.loads(lab.get("deployment/d", ".spec"))
    assert spec["minReadySeconds"] == 1
    kept = (0, "two") if step == MANIFEST else (1, "one")
    assert (spec["replicas"], lab.get("deployment/d", "..image")) == kept


@WRITERS
def test_string_data_converges_and_is_never_shown(lab, step, path):
    lab.write(path, SECRET % "{a: canary-a, b: canary-b}")
    lab.up(step)
    lab.run('kubectl patch secret/s -p {"data":{"a":"aGFuZA=="}}')
    runs = [lab.forge("up")]
    assert lab.get("secret/s", ".data.a") == (encoded := b64encode(b"canary-a").decode())
    lab.write(path, SECRET % "{a: canary-a}")
    runs += [lab.forge("plan", "--diff"), lab.forge("up")]
    assert '- data.b: "***"' in runs[1].stdout
    assert json.loads(lab.get("secret/s", ".data")) == {"a": encoded}
    lab.write(path, SECRET % "{a: canary-a, pin: 73519}")
    runs.append(lab.forge("up", check=1))
    state = [file.read_text() for file in lab.forge.folder.glob(".forge/state*") if file.is_file()]
    shown = str([state, *((run.stdout, run.stderr) for run in runs)])
    assert [text for text in ("canary", encoded, "73519") if text in shown] == []


@pytest.mark.long
@pytest.mark.parametrize("version", [pytest.param("0.1.0", marks=LONG), "0.2.0"])
def test_nothing_of_a_released_lab_runs_again(lab, version):
    lab.write("m.yaml", SECRET % "{a: one, b: two}" + "---\n" + MAP % ("m", "''"))
    lab.write("chart/.helmignore", "*.md")
    lab.write("chart/README.md", "one")
    lab.configure(MANIFEST, HELM)
    run_released(lab.forge, version, "up")
    lab.forge("stop")  # this saves the state in today's version, but converts no hash
    changes = lab.forge.data("up")["plan"]["changes"]
    assert [change for change in changes if change["kind"] == "step"] == []
    lab.write("chart/README.md", "two")
    assert not is_drifted(lab)
    lab.write("m.yaml", SECRET % "{a: one}")
    lab.forge("up")
    assert json.loads(lab.get("secret/s", ".data")) == {"a": "b25l"}


@pytest.mark.parametrize(
    ("theirs", "ours", "helm"),
    [
        pytest.param(MANIFEST, MANIFEST, 4, id="object"),
        pytest.param(HELM, HELM, 4, id="release"),
        pytest.param(HELM, HELM, 3, id="release on helm 3", marks=LONG),
        pytest.param(HELM, MANIFEST, 4, id="a release's object", marks=LONG),
        pytest.param(MANIFEST, "type: delete, path: m.yaml", 4, id="deletion", marks=LONG),
    ],
)
def test_a_copy_neither_overwrites_nor_removes_another(lab, theirs, ours):
    lab.write("m.yaml", MAP % ("a", "first"))
    lab.configure(theirs)
    lab.forge("up", "--name=first")
    before = lab.get("cm/a", "..resourceVersion")
    lab.configure("type: configmap, name: own, namespace: NS", ours)
    lab.forge("up", "--name=second", check=8)
    lab.configure(ours)  # now with the same step key
    refusal = lab.forge("up", "--name=second", check=8).stderr
    assert "lab 'first'" in refusal
    assert "belongs to lab first" in refusal or "delete" in ours
    lab.forge("down", "--name=second")
    assert (lab.get("cm/a", "..resourceVersion"), lab.get("cm/own", "..uid")) == (before, "")
    lab.forge("down", "--name=first")
    assert lab.get("cm/a", "..uid") == ""


@LONG
def test_down_spares_a_release_that_another_copy_has_installed_since(lab):
    lab.configure(HELM)
    lab.forge("up", "--name=first")
    lab.run("helm uninstall web")
    lab.forge("up", "--name=second")
    lab.forge("down", "--name=first")
    assert lab.get("cm/a") == "{}"


def test_down_spares_a_namespace_in_which_another_copy_has_objects(lab):
    lab.namespace += "-shared"
    lab.write("m.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: NS}}")
    for name, step in (("first", MANIFEST), ("second", "type: configmap, name: a, namespace: NS")):
        lab.configure(step)
        lab.forge("up", "--name", name)
    assert "keeping Namespace" in lab.forge("down", "--name=first").stderr
    assert lab.get("cm/a", ".metadata.name") == "a"


@pytest.mark.long
def test_progress_tells_an_update_from_a_step_that_had_nothing_to_do(lab):
    lab.write("m.yaml", MAP % ("a", "one"))
    lab.up("type: exec, command: [echo, one]", MANIFEST)
    progress = lab.up("type: exec, command: [echo, two]", MANIFEST).stderr
    assert "01-exec updated\n" in progress
    assert "02-manifest unchanged\n" in progress
