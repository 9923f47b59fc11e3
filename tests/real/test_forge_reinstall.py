"""A release that was never deployed is installed again, with real helm on a real API server."""

import json

import pytest

from tests.real.stack_lab import BOTH_HELMS, HELM, MAP

pytestmark = pytest.mark.apiserver

HOOK = """\
apiVersion: v1
kind: ConfigMap
metadata:
  name: seed
  annotations: {helm.sh/hook: post-install}
data: {%s: "{{ .Release.Revision }}"}
"""
GOOD_HOOK = HOOK % "v"
BAD_HOOK = HOOK % "not a key"
CLAIM = """\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s, annotations: {%s}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""
ONLY_IF_MISSING = '{{ if not (lookup "v1" "PersistentVolumeClaim" "NS" "once") }}\n%s{{ end }}'
PASSWORD = """\
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  v: {{ dig "data" "v" (randAlpha 9 | b64enc) (lookup "v1" "Secret" "NS" "db") }}
"""
JOB = """\
apiVersion: batch/v1
kind: Job
metadata: {name: seed, annotations: {helm.sh/hook: post-install, helm.sh/hook-delete-policy: hook-succeeded}}
spec:
  activeDeadlineSeconds: 1
  template: {spec: {restartPolicy: Never, containers: [{name: main, image: "seed:1"}]}}
"""


def statuses(lab):
    return [revision["status"] for revision in json.loads(lab.run("helm history web -ojson"))]


@BOTH_HELMS
def test_a_failed_install_hook_fails_until_it_is_fixed_and_no_data_is_lost(lab):
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", ""))
    lab.write("chart/templates/once.yaml", ONLY_IF_MISSING % (CLAIM % ("once", "")))
    lab.write("chart/templates/password.yaml", PASSWORD)
    lab.write("chart/templates/dropped.yaml", MAP % ("dropped", "x"))
    lab.configure(f"{HELM}, awaitReady: false")
    lab.forge("up", check=1)
    before = lab.get("pvc/rows pvc/once", "..uid"), lab.get("secret/db")
    assert "post-install" in lab.forge("up", check=1).stderr

    lab.write("chart/templates/hook.yaml", GOOD_HOOK)
    lab.write("chart/templates/dropped.yaml", "")
    lab.forge("up")
    assert (lab.get("cm/seed"), lab.get("cm/dropped")) == ("1", "")
    assert statuses(lab) == ["failed", "failed", "deployed"]
    assert (lab.get("pvc/rows pvc/once", "..uid"), lab.get("secret/db")) == before
    assert lab.get("pvc/rows pvc/once", "..deletionTimestamp") == ""


@pytest.mark.long
@BOTH_HELMS
def test_a_field_that_the_fix_removes_is_gone_before_the_hooks_run(lab):
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    lab.write("chart/templates/b.yaml", MAP % ("b", "first") + "  mistake: x\n")
    lab.configure(HELM)
    lab.forge("up", check=1)
    lab.write("chart/templates/b.yaml", MAP % ("b", "second"))
    lab.forge("up", check=1)
    assert json.loads(lab.get("cm/b", ".data")) == {"v": "second"}


@pytest.mark.long
@BOTH_HELMS
def test_a_failed_job_that_helm_would_leave_runs_again(lab):
    lab.write("chart/templates/hook.yaml", JOB)
    lab.configure(HELM)
    lab.forge("up", check=1)
    first = lab.get("job/seed", ".metadata.uid")
    assert "already exists" not in lab.forge("up", check=1).stderr
    assert lab.get("job/seed", ".metadata.uid") not in ("", first)


@pytest.mark.long
def test_a_claim_that_is_a_hook_is_left_to_the_user(lab):
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", "helm.sh/hook: pre-install"))
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    lab.configure(HELM)
    lab.forge("up", check=1)
    claim = lab.get("pvc/rows", ".metadata.uid")
    lab.write("chart/templates/hook.yaml", GOOD_HOOK)
    refusal = " ".join(lab.forge("up", check=1).stderr.split())
    assert ("FG0768" in refusal, lab.get("pvc/rows", ".metadata.uid")) == (True, claim)
    lab.forge(*refusal.partition("run `praxis-forge ")[2].partition("`")[0].split())
    lab.forge("up")
    assert lab.get("cm/seed") == "1"


@pytest.mark.long
@BOTH_HELMS
def test_an_uninstalled_release_with_ten_revisions_is_installed(lab):
    lab.up(HELM)
    for _ in range(9):
        lab.run(f"helm upgrade web {lab.forge.folder}/chart")
    lab.run("helm uninstall web --keep-history")
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    assert "post-install" in lab.forge("up", check=1).stderr
    lab.write("chart/templates/hook.yaml", GOOD_HOOK)
    lab.forge("up")
    assert (lab.get("cm/a"), lab.get("cm/seed")) == ("{}", "1")
    lab.up(f"{HELM}, values: {{a: 1}}")
    assert statuses(lab)[-2:] == ["superseded", "deployed"]


@pytest.mark.long
def test_someone_elses_failed_release_is_only_upgraded(lab):
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    lab.cluster.run("helm", "install", "web", f"{lab.forge.folder}/chart", "-n", lab.namespace, check=False)
    lab.write("chart/templates/hook.yaml", GOOD_HOOK)
    lab.up(HELM)
    assert (statuses(lab)[-1], lab.get("cm/seed")) == ("deployed", "")
