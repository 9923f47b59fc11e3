"""A release that was never deployed is installed again, with real helm on a real API server."""

import json
import shlex
from base64 import b64decode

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


GENERATED = "{{ randAlpha 16 | b64enc }}"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: db, annotations: {%s}}\ndata:\n  v: %s\n"
HOOK_SECRET = SECRET % ("helm.sh/hook: pre-install, helm.sh/resource-policy: keep", GENERATED)
LOOKED_UP = '{{ (lookup "v1" "Secret" "NS" "db").data.v }}'
FIRST_TIME_SECRET = SECRET % (
    "",
    "{{ if .Release.IsInstall }}" + GENERATED + "{{ else }}" + LOOKED_UP + "{{ end }}",
)
SERVICE = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: %d}]}\n"
DATABASE = """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: main, image: "db:1"}]}
  volumeClaimTemplates:
  - metadata: {name: rows}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""
MIGRATION = """\
apiVersion: batch/v1
kind: Job
metadata: {name: "migrate-{{ .Release.Revision }}"}
spec:
  template: {spec: {restartPolicy: Never, containers: [{name: main, image: "%s"}]}}
"""


def fail_and_fix_a_hook(lab, **templates):
    """Let a first installation fail in its last hook, correct the hook, and return the password."""
    for name, text in templates.items():
        lab.write(f"chart/templates/{name}.yaml", text)
    lab.write("chart/templates/hook.yaml", BAD_HOOK)
    lab.configure(f"{HELM}, awaitReady: false")
    assert "post-install" in lab.forge("up", check=1).stderr
    lab.write("chart/templates/hook.yaml", GOOD_HOOK)
    return lab.get("secret/db")


@BOTH_HELMS
def test_a_release_whose_install_hooks_have_succeeded_is_upgraded(lab):
    lab.write("chart/templates/secret.yaml", HOOK_SECRET)
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", ""))
    lab.write("chart/templates/web.yaml", SERVICE % 80800)
    lab.configure(f"{HELM}, awaitReady: false")
    lab.forge("up", check=1)
    password = lab.get("secret/db")
    assert "80800" in lab.forge("up", check=1).stderr
    lab.write("chart/templates/web.yaml", SERVICE % 80)
    lab.forge("up")
    assert (statuses(lab)[-1], lab.get("secret/db")) == ("deployed", password)
    assert password


@BOTH_HELMS
def test_a_hooks_secret_stays_until_the_user_gives_up_a_stateful_sets_data(lab):
    password = fail_and_fix_a_hook(lab, secret=HOOK_SECRET, db=DATABASE)
    lab.run("kubectl wait --for=create pvc/rows-db-0")
    refusal = " ".join(lab.forge("up", check=1).stderr.split())
    assert "FG0768" in refusal
    assert f"Secret {lab.namespace}/db" in refusal
    assert password not in refusal
    assert lab.get("secret/db") == password
    lab.forge(*refusal.partition("run `praxis-forge ")[2].partition("`")[0].split())
    lab.forge("up")
    assert lab.get("cm/seed") == "1"


@pytest.mark.long
@BOTH_HELMS
def test_a_generated_password_stays_and_the_advised_upgrade_keeps_the_data(lab):
    password = fail_and_fix_a_hook(lab, secret=FIRST_TIME_SECRET, claim=CLAIM % ("rows", ""))
    refusal = " ".join(lab.forge("up", check=1).stderr.split())
    assert "FG0768" in refusal
    advice = refusal.partition("`helm ")[2].partition("`")[0]
    lab.run(f"helm {advice}".replace(" chart ", f" {lab.forge.folder}/chart "))
    lab.forge("up")
    assert lab.get("secret/db") == password


@pytest.mark.long
@BOTH_HELMS
@pytest.mark.parametrize(
    "annotations", ["", 'helm.sh/hook: "pre-install,pre-upgrade"'], ids=["ordinary", "hook"]
)
def test_an_upgrade_is_not_advised_while_it_would_generate_a_password_too(lab, annotations):
    password = fail_and_fix_a_hook(lab, secret=SECRET % (annotations, GENERATED), claim=CLAIM % ("rows", ""))
    refusal = " ".join(lab.forge("up", check=1).stderr.split())
    assert "the Secret's present values" in refusal
    assert "`helm upgrade" not in refusal

    lab.write("chart/templates/secret.yaml", SECRET % (annotations, password))
    if annotations:
        assert "`helm upgrade" in " ".join(lab.forge("up", check=1).stderr.split())
    else:
        lab.forge("up")
    assert lab.get("secret/db") == password


@pytest.mark.long
@BOTH_HELMS
@pytest.mark.parametrize("secret", [HOOK_SECRET, FIRST_TIME_SECRET], ids=["hook", "ordinary"])
def test_a_release_without_a_claim_gets_a_new_password(lab, secret):
    password = fail_and_fix_a_hook(lab, secret=secret)
    lab.forge("up")
    assert lab.get("cm/seed") == "1"
    assert lab.get("secret/db") not in ("", password)


@pytest.mark.long
def test_a_value_that_the_user_has_edited_is_not_generated(lab):
    fail_and_fix_a_hook(lab, secret=SECRET % ("", "b2xk"), claim=CLAIM % ("rows", ""))
    lab.write("chart/templates/secret.yaml", SECRET % ("", "bmV3"))
    lab.forge("up")
    assert (lab.get("cm/seed"), lab.get("secret/db")) == ("1", "bmV3")


@pytest.mark.long
@pytest.mark.parametrize(
    "annotations", ["", "helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-failed"]
)
def test_a_secret_that_is_rendered_only_while_it_is_missing_stays(lab, annotations):
    secret = '{{ if not (lookup "v1" "Secret" "NS" "db") }}\n%s{{ end }}' % (
        SECRET % (annotations, GENERATED)
    )
    password = fail_and_fix_a_hook(lab, secret=secret, claim=CLAIM % ("rows", ""))
    lab.forge("up")
    assert (lab.get("cm/seed"), lab.get("secret/db")) == ("1", password)


@pytest.mark.long
@BOTH_HELMS
def test_an_unfinished_job_that_is_named_after_the_revision_gets_the_fix(lab):
    fail_and_fix_a_hook(lab, job=MIGRATION % "migrate:typo")
    lab.write("chart/templates/job.yaml", MIGRATION % "migrate:1")
    lab.forge("up")
    assert lab.get("job/migrate-1", "..image") == "migrate:1"


NEEDS_ITS_PASSWORD = '{{ if .Release.IsUpgrade }}{{ fail "give the existing password" }}{{ end }}'


@BOTH_HELMS
def test_a_release_is_installed_after_its_failed_pre_install_hook_is_turned_off(lab):
    lab.write("chart/templates/hook.yaml", BAD_HOOK.replace("post-install", "pre-install"))
    lab.write("chart/templates/secret.yaml", NEEDS_ITS_PASSWORD + SECRET % ("", GENERATED))
    lab.configure(HELM)
    assert "pre-install" in lab.forge("up", check=1).stderr
    lab.write("chart/templates/hook.yaml", "")
    lab.forge("up")
    assert statuses(lab) == ["failed", "deployed"]


@pytest.mark.long
@BOTH_HELMS
def test_turning_off_a_hook_keeps_the_password_that_an_earlier_hook_has_made(lab):
    lab.write("chart/templates/secret.yaml", HOOK_SECRET)
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", "helm.sh/hook: pre-install"))
    lab.write(
        "chart/templates/hook.yaml", BAD_HOOK.replace("post-install", "pre-install, helm.sh/hook-weight: '9'")
    )
    lab.configure(HELM)
    lab.forge("up", check=1)
    password = lab.get("secret/db")
    lab.write("chart/templates/hook.yaml", "")
    lab.forge("up")
    assert password
    assert lab.get("secret/db") == password


@BOTH_HELMS
def test_the_printed_command_shows_the_password_to_pin(lab):
    lab.write("chart/templates/secret.yaml", SECRET % ("", GENERATED))
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", ""))
    lab.up(f"{HELM}, awaitReady: false")
    first = b64decode(lab.get("secret/db")).decode()

    lab.configure(f"{HELM}, awaitReady: false, values: {{a: 2}}")
    said = " ".join(lab.forge("up", check=2).stderr.split())
    command = said.partition("which `praxis-forge ")[2].partition("`")[0]
    assert lab.forge(*shlex.split(command)).stdout == first
    assert first not in said


@pytest.mark.long
@BOTH_HELMS
def test_an_installation_that_timed_out_keeps_its_password(lab):
    lab.write("chart/templates/secret.yaml", SECRET % ("", GENERATED))
    lab.write("chart/templates/claim.yaml", CLAIM % ("rows", ""))
    lab.configure(f"{HELM}, wait: true, timeout: 8s")
    lab.forge("up", check=6)
    first = lab.get("secret/db")
    assert "FG0880" in lab.forge("up", check=2).stderr
    assert lab.get("secret/db") == first


@pytest.mark.long
@pytest.mark.parametrize(
    "templates",
    [
        pytest.param([SECRET % ("", GENERATED)], id="no claim"),
        pytest.param([PASSWORD, CLAIM % ("rows", "")], id="the password is looked up"),
        pytest.param([PASSWORD + "  key-{{ .Values.a }}: b2xk\n", CLAIM % ("rows", "")], id="other keys"),
    ],
)
def test_helm_upgrades_if_no_data_can_be_locked_out(lab, templates):
    lab.write("chart/templates/db.yaml", "---\n".join(templates))
    lab.up(f"{HELM}, awaitReady: false, values: {{a: 1}}")
    lab.up(f"{HELM}, awaitReady: false, values: {{a: 2}}")
    assert lab.get("cm/a") == '{"a":2}'
