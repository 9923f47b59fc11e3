"""Ownership, drift and recovery of stack steps, with a real API server, helm and kubectl."""

import hashlib
import json
import re
import subprocess

import pytest

from forge.stack.manifests import read
from tests.kind import fetch
from tests.kit.eventually import eventually
from tests.real.stack_lab import BOTH_HELMS, HELM, MANIFEST, MAP

pytestmark = pytest.mark.apiserver


def test_foreign_objects_are_announced_protected_and_never_deleted(lab):
    lab.run("kubectl create secret generic db --from-literal v=theirs")
    lab.run("kubectl create configmap a")
    lab.write("m.yaml", MAP % ("a", "ours"))
    secret = "type: secret, name: db, namespace: NS, data: {v: lab}"
    lab.configure(MANIFEST, secret)
    warnings = lab.forge("plan").stderr
    assert f"ConfigMap {lab.namespace}/a in cluster east is not this lab's" in warnings
    assert "refuse it without `overwrite: true`" in warnings
    refusal = lab.forge("up", check=None).stderr
    assert "FG0776" in refusal
    assert "nothing was changed" not in refusal
    assert lab.get("secret/db") == "dGhlaXJz"
    lab.up(MANIFEST, secret + ", overwrite: true")
    lab.forge("up", "--replace", "step/east/app/01-manifest")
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
    lab.forge("up", "--wait")

    (lab.forge.folder / ".forge/clusters/east/jobs.json").write_text("[{}]")
    lab.forge("status")  # the Job controller's Event is evidence too
    lab.run("kubectl delete events --all")
    assert "its outcome is unknown" in lab.forge("up", "--wait", check=6).stderr

    state = lab.forge.folder / ".forge/state.json"
    state.write_text(state.read_text().replace('"ttl:watched"', '"ttl"'))  # as 0.6.0 recorded it
    assert "No changes" in lab.forge("up", "--wait").stdout


def test_a_workload_whose_pods_are_refused_gives_the_reason(lab):
    pod = {"serviceAccountName": "mistyped", "containers": [{"name": "c", "image": "i"}]}
    items = []
    for kind in ("Deployment", "StatefulSet"):
        labels = {"app": kind}
        spec = {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }
        metadata = {"name": "web", "namespace": "NS"}
        items.append({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})
    lab.write("m.yaml", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    lab.configure(MANIFEST + ", awaitReady: false")
    eventually(
        lambda: lab.forge("up").stdout, lambda said: said.splitlines()[-1].count('"mistyped" not found') == 2
    )


@pytest.mark.long
@BOTH_HELMS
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


@pytest.mark.long
@BOTH_HELMS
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


@pytest.mark.long
@BOTH_HELMS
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


@pytest.mark.long
@BOTH_HELMS
def test_a_repository_chart_gets_typed_values_and_values_files(lab, web):
    repository = lab.forge.folder / "repository"
    lab.run(f"helm package {lab.forge.folder}/chart -d {repository}")
    lab.run(f"helm repo index {repository}")
    lab.write("chart/templates/a.yaml", "")
    lab.write("values.yaml", "{file: 1, v: overridden}")
    values = {"v": ["012345678901", "4571e23", "y", "", "a\nb", "🔥", 3, 0.5, True], "n": "1_0"}
    source = f"repo: '{web.http}/repository', valuesFiles: [values.yaml], wait: true"
    lab.up(f"{HELM}, {source}, values: {json.dumps(values, ensure_ascii=False)}")
    assert json.loads(lab.get("cm/a")) == {"file": 1, **values}


@pytest.mark.long
@BOTH_HELMS
def test_an_object_moves_into_a_chart_and_follows_a_renamed_release(lab):
    lab.write("m.yaml", MAP % ("a", "manifest") + "  old: field\n")
    lab.up(MANIFEST)
    uid = lab.get("cm/a", "..uid")
    lab.write("m.yaml", MAP % ("b", "manifest"))
    for steps in ((MANIFEST, HELM), (HELM.replace("web", "renamed"),)):
        lab.up(*steps)
        assert (lab.get("cm/a", "..uid"), lab.get("cm/a", ".data")) == (uid, '{"v":"{}"}')
        lab.forge("plan", "--detailed-exitcode")
    assert lab.run("helm list -q").split() == ["renamed"]


@pytest.mark.long
@BOTH_HELMS
def test_a_chart_comes_from_an_oci_registry(lab):
    folder = lab.forge.folder
    lab.write("registry.yaml", "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:0'}}")
    argv = [fetch.registry(), "serve", folder / "registry.yaml"]
    with (folder / "log").open("w") as log, subprocess.Popen(argv, stdout=log, stderr=log) as registry:
        try:
            address = eventually(lambda: re.search(r'listening on ([\d.:]+)"', (folder / "log").read_text()))[
                1
            ]
            lab.run(f"helm package {folder}/chart -d {folder}")
            lab.run(f"helm push {folder}/chart-1.0.0.tgz oci://{address}/charts --plain-http")
            step = HELM.replace("chart: chart", f"chart: 'oci://{address}/charts/chart', plainHttp: true")
            lab.configure(step)
            assert f"+ ConfigMap {lab.namespace}/a" in lab.forge("plan", "--diff").stdout
            lab.forge("up")
            lab.configure(step.replace("1.0.0", "9.9.9"))
            assert "not found" in lab.forge("up", check=1).stderr
        finally:
            registry.kill()
    assert lab.get("cm/a") == "{}"


def test_plan_announces_a_foreign_object_in_a_downloaded_manifest(lab, web):
    lab.run("kubectl create configmap a")
    lab.write("m.yaml", MAP % ("a", "ours"))
    digest = hashlib.sha256((lab.forge.folder / "m.yaml").read_bytes()).hexdigest()
    lab.configure(f"type: url, url: '{web.https}/m.yaml', sha256: '{digest}'")
    lab.forge.env |= web.env
    assert f"ConfigMap {lab.namespace}/a in cluster east is not this lab's" in lab.forge("plan").stderr


@pytest.mark.long
def test_new_objects_follow_the_context_namespace_and_recorded_ones_stay(lab):
    lab.run(f"kubectl create namespace {lab.namespace}-new")
    steps = (
        HELM.removesuffix(", namespace: NS"),
        "type: configmap, name: old",
        "type: wait, resource: cm/old, condition: exists, timeout: 60s",
    )
    lab.use_context(lab.namespace)
    lab.up(*steps)
    uids = lab.get("cm/a cm/old", "..uid")
    lab.use_context(f"{lab.namespace}-new")
    lab.up("type: configmap, name: new", *steps)
    assert lab.get("cm/a cm/old", "..uid") == uids != ""
    lab.namespace += "-new"
    assert (lab.get("cm/new cm/old", "..metadata.name"), lab.get("secrets", "..uid")) == ("new", "")


@pytest.mark.long
@BOTH_HELMS
def test_rights_to_one_namespace_are_enough(lab):
    lab.run("kubectl create role dev --verb=* --resource=configmaps,secrets")
    lab.run("kubectl create rolebinding dev --role=dev --user=dev")
    eventually(
        lambda: (
            "yes"
            in lab.cluster.run(*f"kubectl auth can-i get cm --as=dev -n {lab.namespace}".split(), check=False)
        )
    )
    lab.use_context(lab.namespace, **{"as": "dev"})
    lab.write("m.yaml", "---\n".join(MAP % (name, "x") for name in "bcdef"))
    lab.configure(MANIFEST, HELM, "type: secret, name: s")
    leaf = (
        "{name: l, authority: ca, sans: {dns: [l.test]}, secrets: [{cluster: east, name: l, namespace: NS}]}"
    )
    config = (lab.forge.folder / "forge.yaml").read_text()
    lab.write("forge.yaml", f"{config}  certificates: {{authorities: [{{name: ca}}], leaves: [{leaf}]}}\n")
    lab.forge("up")
    lab.forge("status")
    lab.run("kubectl delete cm/b")
    lab.use_context(lab.namespace)  # new credentials with more rights, for the same cluster
    lab.forge("up")
    assert lab.get("cm/b") == "x"
    lab.use_context(lab.namespace, **{"as": "dev"})
    lab.forge("up")
    lab.forge("down")
    assert lab.get("cm/a cm/b secret/s secret/l", "..uid") == ""


@BOTH_HELMS
def test_diff_shows_fields_masks_secrets_and_changes_nothing(lab):
    secret = "type: secret, name: s, namespace: NS, data: {v: %s}"
    lab.write("m.yaml", MAP % ("b", "one") + "  gone: x\n  url: db/canary-old\n---\n" + MAP % ("c", "x"))
    lab.up(MANIFEST, secret % "canary-old", HELM)
    lab.write("m.yaml", MAP % ("b", "two") + "  url: db/canary-new\n---\n" + MAP % ("d", "x") + "typo: 1\n")
    lab.configure(MANIFEST, secret % "canary-new", HELM + ", values: {k: 1}")
    output = lab.forge("plan", "--diff", "--detailed-exitcode", check=3).stdout.replace(lab.namespace, "NS")
    assert output.split("\n\n", 1)[1] == DIFF
    assert lab.get("cm/b") == "one"


GADGETS = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gadgets.GROUP.test}
spec:
  group: GROUP.test
  scope: Namespaced
  names: {kind: Gadget, plural: gadgets}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, properties: {%s: {type: string}}}}
---
{apiVersion: GROUP.test/v1, kind: Gadget, metadata: {name: one, namespace: NS}, %s: x}
"""


@pytest.mark.long
def test_diff_does_not_reject_a_field_that_the_same_edit_adds_to_a_crd(lab):
    gadgets = GADGETS.replace("GROUP", lab.namespace)
    lab.write("m.yaml", gadgets % ("size", "size"))
    lab.up(MANIFEST)
    lab.write("m.yaml", gadgets % ("size", "colour"))
    assert "the API server rejects it" in lab.forge("plan", "--diff").stdout
    lab.write("m.yaml", gadgets % ("colour", "colour"))
    assert "not validated: its CRD changes first" in lab.forge("plan", "--diff").stdout
    lab.forge("up")


DIFF = r"""step/east/app/01-manifest
  ~ ConfigMap NS/b
      - data.gone: "x"
      ~ data.url: (changed)
      ~ data.v: "one" -> "two"
  + ConfigMap NS/d (the API server rejects it; .typo: field not declared)
      + data.v: "x"
      + typo: 1
  - ConfigMap NS/c

step/east/app/02-secret
  ~ Secret NS/s
      ~ data.v: (changed)

step/east/app/03-helm
  ~ ConfigMap NS/a
      ~ data.v: "{}" -> "{\"k\":1}"
"""


@pytest.mark.parametrize(
    ("step", "path"),
    [(MANIFEST, "m.yaml"), pytest.param(HELM, "chart/templates/a.yaml", marks=pytest.mark.long)],
    ids=["manifest", "helm"],
)
@BOTH_HELMS
def test_replace_recreates_immutable_objects_but_no_volume_claim(lab, step, path):
    spec = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
    claim = f"apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: p, namespace: NS}}\nspec: {spec}"
    lab.write(path, MAP % ("a", "one") + f"immutable: true\n---\n{claim}")
    lab.up(step)
    uid = lab.get("pvc/p", "..uid")
    lab.write(path, MAP % ("a", "two") + f"immutable: true\n---\n{claim}")
    flag = re.search(r"needs (--replace [\w/-]+)", lab.forge("plan", "--diff").stdout)[1]
    assert flag in lab.forge("up", check=1).stderr
    lab.forge("up", *flag.split())
    assert (lab.get("cm/a"), lab.get("pvc/p", "..uid")) == ("two", uid)
    lab.forge("plan", "--detailed-exitcode")


OBJECT = "apiVersion: a.test/v1\nkind: A\nmetadata: {name: a, namespace: ''}\nspec: %s\n"
JSON = '{"apiVersion": "a.test/v1", "kind": "A", "metadata": {"name": "%s"}, "spec": 1}\n'


@pytest.mark.long
@pytest.mark.parametrize(
    "data",
    [
        (
            OBJECT % "[=, =~, <<, yes, Off, y, N, 'y', {n: Y}, 0644, 0x1F, 1_000, 1e3, 12:30, 2024-01-01, ~]"
        ).encode(),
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
