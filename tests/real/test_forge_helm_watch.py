"""Forge watches a release while real helm runs. The tests play the kubelet on a real API server."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.real.stack_lab import BOTH_HELMS, HELM, MANIFEST

pytestmark = pytest.mark.apiserver

HOOK = """\
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: "pre-install,pre-upgrade", helm.sh/hook-delete-policy: hook-succeeded}
spec:
  backoffLimit: 0
  template: {spec: {restartPolicy: Never, containers: [{name: main, image: "{{ .Values.image }}"}]}}
"""
WORKLOAD = """\
apiVersion: apps/v1
kind: %s
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: "{{ .Values.image }}"}]}
"""
NEVER_READY = """\
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {type: LoadBalancer, ports: [{port: 80}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: rows}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""
SUCCEEDED = {"phase": "Succeeded"}
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": None}


def in_state(**state):
    return {"containerStatuses": [{"name": "main", "ready": False, "restartCount": 0, "state": state}]}


NOT_ON_THE_NODE = in_state(waiting={"reason": "ErrImageNeverPull"})
CRASHING = {"phase": "Running", **in_state(waiting={"reason": "CrashLoopBackOff"})}


def up(lab, statuses, *flags, check=0):
    """Run `up`, and give each pod the status for its image. Return the output on one line."""
    with ThreadPoolExecutor() as pool:
        running = pool.submit(lab.forge, "up", *flags, check=check)
        patched = set()
        while not running.done():
            for pod in json.loads(lab.run("kubectl get pods -ojson"))["items"]:
                status = statuses.get(pod["spec"]["containers"][0]["image"])
                if status and pod["metadata"]["uid"] not in patched:
                    patched.add(pod["metadata"]["uid"])
                    target = ("pod", pod["metadata"]["name"], "-n", lab.namespace, "--subresource=status")
                    patch = json.dumps({"status": status})
                    lab.cluster.run("kubectl", "patch", *target, "--type=merge", "-p", patch, check=False)
        return " ".join(running.result().stderr.split())


@BOTH_HELMS
@pytest.mark.parametrize("is_upgrade", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_hook_without_its_image_ends_the_step_and_the_next_up_recovers(lab, is_upgrade):
    if is_upgrade:
        lab.up(HELM)
    lab.write("chart/templates/hook.yaml", HOOK)
    lab.configure(f"{HELM}, values: {{image: 'migrate:1'}}")
    said = up(lab, {"migrate:1": NOT_ON_THE_NODE}, check=6)
    assert "FG0980" in said
    assert "hook job/migrate needs migrate:1" in said
    assert "01-helm (release web) failed" in " ".join(lab.forge("status", check=6).stdout.split())
    up(lab, {"migrate:1": SUCCEEDED})
    assert json.loads(lab.run("helm status web -ojson"))["info"]["status"] == "deployed"


@pytest.mark.long
@BOTH_HELMS
def test_a_failed_hook_is_named_with_its_pod(lab):
    lab.write("chart/templates/hook.yaml", HOOK)
    lab.configure(f"{HELM}, values: {{image: 'migrate:1'}}")
    said = up(lab, {"migrate:1": {"phase": "Failed", **in_state(terminated={"exitCode": 3})}}, check=1)
    assert "hook job/migrate: pod migrate-" in said
    assert "exited with 3" in said


@pytest.mark.long
@BOTH_HELMS
@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_corrected_image_is_not_judged_by_the_old_pod(lab, kind):
    lab.write("chart/templates/web.yaml", WORKLOAD % kind)
    statuses = {"web:typo": NOT_ON_THE_NODE, "web:1": READY}
    lab.configure(f"{HELM}, wait: true, values: {{image: 'web:typo'}}")
    assert f"{kind.lower()}/web needs web:typo" in up(lab, statuses, check=6)
    lab.configure(f"{HELM}, wait: true, timeout: 60s, values: {{image: 'web:1'}}")
    up(lab, statuses)


@pytest.mark.long
@BOTH_HELMS
def test_a_timeout_names_every_object_and_await_ready_is_honoured(lab):
    lab.write("chart/templates/web.yaml", WORKLOAD % "Deployment")
    lab.write("chart/templates/others.yaml", NEVER_READY)
    lab.configure(f"{HELM}, wait: true, awaitReady: false, values: {{image: 'web:1'}}")
    said = up(lab, {"web:1": NOT_ON_THE_NODE}, "--timeout", "12", check=6)
    error = said.partition("FG0407")[2]
    expected = (
        "deployment/web",
        "ErrImageNeverPull",
        "service/front",
        "persistentvolumeclaim/rows",
        "storage class",
        "deployment/web cannot pull web:1",
    )
    assert "raise --timeout" not in error
    assert [words for words in expected if words not in error] == [], said
    assert "waiting for release web: " in said
    assert "Installing it now" not in said


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([f"{HELM}, wait: true, timeout: 60s"], id="helm waits"),
        pytest.param([MANIFEST], id="a manifest"),
        pytest.param([HELM], id="Forge waits for a chart", marks=pytest.mark.long),
        pytest.param(
            [
                MANIFEST,
                "type: wait, resource: statefulset/web, namespace: NS, condition: available, timeout: 60s",
            ],
            id="a wait step",
            marks=pytest.mark.long,
        ),
    ],
)
def test_a_fix_reaches_a_stateful_set_whose_pod_crashes(lab, steps):
    def write(image):
        text = (WORKLOAD % "StatefulSet").replace("{{ .Values.image }}", image)
        lab.write("chart/templates/web.yaml", text)
        lab.write("m.yaml", text.replace("{name: web}", "{name: web, namespace: NS}"))

    write("web:crashing")
    lab.up(f"{steps[0].replace('wait: true', 'wait: false')}, awaitReady: false")
    lab.run("kubectl wait --for=create pod/web-0")
    patch = json.dumps({"status": CRASHING}, separators=(",", ":"))
    lab.run(f"kubectl patch pod/web-0 --subresource=status --type=merge -p {patch}")
    write("web:1")
    lab.configure(*steps)
    up(lab, {"web:1": READY}, "--wait", "--timeout", "90")
    assert lab.get("pod/web-0", ".spec.containers[0].image") == "web:1"


def was_ready(status):
    """Add the conditions of a pod that turned unready some time after its start."""
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": "2020-01-01T00:05:00Z"}
    return {**status, "startTime": "2020-01-01T00:00:00Z", "conditions": [unready]}


def edit_three_members(lab, steps, status):
    """Bring up a StatefulSet of three, give its pods *status*, edit it, and return the pods' UIDs."""

    def write(image):
        text = (WORKLOAD % "StatefulSet").replace("{{ .Values.image }}", image)
        text = text.replace("spec:\n", "spec:\n  replicas: 3\n", 1)
        lab.write("chart/templates/web.yaml", text)
        lab.write("m.yaml", text.replace("{name: web}", "{name: web, namespace: NS}"))

    write("web:1")
    lab.configure(*steps)
    up(lab, {"web:1": READY}, "--wait")
    patch = json.dumps({"status": status}, separators=(",", ":"))
    for ordinal in range(3):
        lab.run(f"kubectl patch pod/web-{ordinal} --subresource=status --type=merge -p {patch}")
    write("web:2")
    return lab.get("pods", "..metadata.uid")


WAIT = "type: wait, resource: statefulset/web, namespace: NS, condition: available"
EVERY_WAIT = pytest.mark.parametrize(
    "steps",
    [
        pytest.param([MANIFEST], id="a manifest"),
        pytest.param([f"{HELM}, wait: true"], id="helm waits", marks=pytest.mark.long),
        pytest.param([MANIFEST, f"{WAIT}, timeout: 20s"], id="a wait step", marks=pytest.mark.long),
    ],
)


@EVERY_WAIT
def test_members_that_run_but_are_unready_stay_and_the_printed_command_settles_it(lab, steps):
    running = {"phase": "Running", **in_state(running={"startedAt": "2020-01-01T00:00:01Z"})}
    pods = edit_three_members(lab, steps, was_ready(running))
    said = up(lab, {}, "--timeout", "6", check=6)
    assert lab.get("pods", "..metadata.uid") == pods
    command = said.partition("run `praxis-forge ")[2].partition("`")[0]
    assert "delete pod web-0 web-1 web-2" in command, said
    lab.forge(*command.split())
    up(lab, {"web:2": READY}, "--wait")


@pytest.mark.long
@EVERY_WAIT
def test_members_that_keep_exiting_are_replaced_only_while_the_new_ones_work(lab, steps):
    exiting = {**CRASHING, "containerStatuses": [{**CRASHING["containerStatuses"][0], "restartCount": 4}]}
    edit_three_members(lab, steps, was_ready(exiting))
    up(lab, {}, "--timeout", "8", check=6)
    assert lab.get("pods", "..spec..image") == "web:2 web:1 web:1"
    up(lab, {"web:2": READY}, "--wait")
    assert lab.get("pods", "..spec..image") == "web:2 web:2 web:2"
