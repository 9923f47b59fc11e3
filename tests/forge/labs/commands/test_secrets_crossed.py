"""Every way by which a secret enters a lab, crossed with every output. Errors stay whole meanwhile.

A command step, a service and a pod each print all the canaries, as they are and encoded, and then the errors
of real programs. The lab runs once, and the tests read what it has left.
"""

import base64
import json
import os
import random
import shutil
import sqlite3
import string
import subprocess
import sys
from contextlib import suppress
from urllib.parse import quote

import pytest

from forge.api import open_lab
from tests.forge.kit import leaking_program
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.eventually import eventually

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: crossed}
spec:
  runtime: {provider: embedded}
  inputs: [{name: HOOK, secret: true, default: ""}]
  secrets: [{name: own}]
  images: [{name: app, process: []}]
  clusters: [{name: east, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: manifest, path: objects.yaml}
        - {type: secret, name: files, files: {word: word.txt}}
        - {type: patch, resource: secret/patched, patch: {stringData: {word: overwritten}}}
        - {type: exec, command: [sh, operator.sh]}
        - {type: exec, command: [cat, captured.txt], capture: word, secret: true}
        - {type: helm, release: r, chart: r/c, version: "1", valuesFiles: [values.yaml], when: "{{ captures.east.word }} == never"}
        - {type: configmap, name: settings, data: {hook: "${env:HOOK}"}}
        - {type: kubeconfig, serviceAccount: pods, namespace: default, target: .forge/runtime/pods, address: host, context: ci}
        - {type: kubeconfig, serviceAccount: secrets, namespace: default, target: .forge/runtime/secrets, address: host, context: ci}
        - {type: wait, resource: pod/web, condition: Ready, timeout: 60s}
        - {type: exec, command: [sh, -c, "cat printed.txt; exit STATUS"]}
  services:
    - name: api
      command: [sh, -c, "cat printed.txt; exec sleep 600", --token, <flag>, -p<word>]
      envFile: app.env
      env: {HOOK: "${env:HOOK}", STRIPE_SK: <variable>}
"""
READER = '    - {name: reader, command: [sh, -c, "cat fetched.txt; exec sleep 600"]}\n'
"""A service that is given no secret, and prints those that it has fetched."""
FAILING_JOB = '    - {name: job, job: true, command: [sh, -c, "cat printed.txt; exit 1"], dependsOn: [api]}\n'
OBJECTS = """
{apiVersion: v1, kind: Secret, metadata: {name: patched}, stringData: {word: <patched>}}
---
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {word: <manifest>, host: localhost, port: "5432", user: app_rw, database: orders, password: postgres}
---
apiVersion: v1
kind: Secret
metadata: {name: app}
stringData:
  orders-db: <detail>
  HOOK: https://hooks.example.org/services/<part>
  DEBUG: "False"
  start.py: "try:\\n  start()\\nexcept OSError:\\n  pass\\n"
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: alerts.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: alerts, kind: Alert}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
{apiVersion: example.org/v1, kind: Alert, metadata: {name: applied}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
    - name: web
      image: app
      command: [sh, -c, "cat FOLDER/printed.txt; exec sleep 600", --requirepass, <pod_flag>]
      env: [{name: DB_PASSWORD, value: <pod>}]
"""
READS_ONLY = """
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: KIND}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: KIND}
rules: [{apiGroups: [""], resources: [KIND], verbs: [get, list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: KIND}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: KIND}
subjects: [{kind: ServiceAccount, name: KIND, namespace: default}]
"""
GUEST = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: guest}
spec:
  runtime: {provider: embedded}
  network: {loadBalancer: {type: none}}
  clusters: [{name: shared, driver: existing, context: ci, kubeconfig: kubeconfig, stacks: [s]}]
  stacks: {s: {steps: [{type: exec, command: [sh, -c, "cat printed.txt; exit 1"]}]}}
"""
READABLE_BY = {"pods": ("pod", "pod_flag"), "secrets": ("manifest", "operator", "detail", "part")}
FILES = {
    "forge.yaml": LAB,
    "objects.yaml": OBJECTS + "".join(READS_ONLY.replace("KIND", kind) for kind in READABLE_BY),
    "operator.sh": "kubectl create secret generic made --from-literal=word=<operator>\nkubectl apply -f alert.json",
    "word.txt": "<files>",
    "captured.txt": "<capture>",
    "values.yaml": "auth: {password: !unsafe <values>}\nhttpHeaderValue1: <value>\n",
    "app.env": "API_KEY=<env_file>\nAPP_ENV=local\nCACHE_DRIVER=file\nSESSION_DRIVER=database\nREDIS_PASSWORD=null\n",
    ".forge/secrets/own/value": "<generated>",
}
ONLY_IN_CLUSTER = ("manifest", "operator", "pod", "pod_flag")
BY_ORIGIN_OR_NAME = ("input", "generated", "capture", "files", "patched", "values", "env_file", "flag")
BY_SHAPE = ("word", "variable", "value", "detail", "part")
TREES = (
    "walnut",
    "hazel",
    "cedar",
    "maple",
    "birch",
    "rowan",
    "alder",
    "aspen",
    "larch",
    "olive",
    "pecan",
    "teak",
)


def canaries_of(kind):
    chance = random.Random(0)
    places = (*ONLY_IN_CLUSTER, *BY_ORIGIN_OR_NAME, *BY_SHAPE)
    canaries = {
        place: "".join(chance.choices(string.ascii_letters + string.digits, k=16)) for place in places
    }
    if kind == "readable":
        canaries |= {place: f"{tree}-forest" for place, tree in zip(places, TREES, strict=False)}
    return canaries


def real_errors():
    """Return error lines that have the words of an ordinary env file and of a connection Secret."""
    commands = (
        ["cat", "/usr/local/app/database/schema.sql"],
        ["ls", "/var/lib/postgresql/orders", "/dev/null/x"],
    )
    runs = (
        subprocess.run(argv, capture_output=True, text=True, env={"LC_ALL": "C"}, check=False)
        for argv in commands
    )
    lines = [line for run in runs for line in run.stderr.splitlines()]
    with pytest.raises(sqlite3.OperationalError) as sqlite:
        sqlite3.connect("/nowhere/app.db")
    psql = 'psql: error: connection to server at "localhost", port 5432 failed: FATAL:  role "app_rw" does not exist'
    login = 'FATAL:  password authentication failed for user "app_rw"'
    return [*lines, str(sqlite.value), psql, login, "Ready: False"]


def write_lab(folder, canaries):
    for name, template in FILES.items():
        text = template.replace("FOLDER", str(folder)).replace("STATUS", "0")
        for place, canary in canaries.items():
            text = text.replace(f"<{place}>", canary)
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    forms = []
    for canary in canaries.values():
        forms.append(
            f"{canary} {base64.b64encode(b'a:' + canary.encode()).decode()} {quote(canary).encode().hex()}"
        )
    lines = [" | ".join(forms[start : start + 2]) for start in range(0, len(forms), 2)]
    (folder / "printed.txt").write_text("\n".join([*lines, *real_errors(), ""]))
    (folder / "fetched.txt").write_text(
        " ".join(["fetched", *map(canaries.get, READABLE_BY["secrets"])]) + "\n"
    )
    quoted = {"message": " ".join(canaries.values())}
    alert = {"apiVersion": "example.org/v1", "kind": "Alert", "metadata": {"name": "a"}}
    (folder / "alert.json").write_text(json.dumps(alert | {"spec": quoted, "status": quoted}))


def read_folder(folder):
    return "\n".join(path.read_text() for path in sorted(folder.rglob("*")) if path.is_file())


def through_the_api(forge, name):
    with pytest.MonkeyPatch.context() as patch:
        for variable, value in forge.env.items():
            patch.setenv(variable, value)
        with open_lab(forge.folder / "forge.yaml") as lab:
            page = eventually(
                lambda: lab.monitor().merged_log().text, lambda text: "web" in text or "cannot mask" in text
            )
            lab.save_report(forge.folder / name)
    return {f"page {name}": page, f"report {name}": read_folder(forge.folder / name)}


def on_a_terminal(forge, env):
    ours, theirs = os.openpty()
    environ = {name: value for name, value in forge.environ.items() if name != "CI"} | env
    argv = [sys.executable, "-m", "forge", "stack", "status"]
    with (
        os.fdopen(ours, "rb", buffering=0) as screen,
        subprocess.Popen(argv, cwd=forge.folder, env=environ, stdout=theirs),
    ):
        os.close(theirs)
        shown = b""
        with suppress(OSError):  # Linux reports the end of a terminal's output as EIO
            while part := screen.read(65536):
                shown += part
    return shown.decode()


def as_a_guest(forge, kind, canaries):
    """Return the error of a lab whose account may list only one kind in the cluster."""
    guest = ForkedForge(forge.folder.parent / kind, {"XDG_STATE_HOME": forge.env["XDG_STATE_HOME"]})
    guest.folder.mkdir(exist_ok=True)
    (guest.folder / "forge.yaml").write_text(GUEST)
    (guest.folder / "printed.txt").write_text(" ".join(["sees", *map(canaries.get, READABLE_BY[kind])]))
    shutil.copy(forge.folder / ".forge/runtime" / kind, guest.folder / "kubeconfig")
    try:
        return guest("up", check=1).stderr
    finally:
        guest("down")


@pytest.fixture(scope="module", params=["random", "readable"])
def crossed(request, tmp_path_factory):
    """The canaries by their way in, and the text of each way out."""
    root, canaries = tmp_path_factory.mktemp("crossed"), canaries_of(request.param)
    forge = ForkedForge(root / "lab", {"XDG_STATE_HOME": str(root / "xdg"), "HOOK": canaries["input"]})
    write_lab(forge.folder, canaries)
    # The helm step is skipped during the run, so its program only has to exist.
    (root / "helm").symlink_to(shutil.which("false"))
    forge.env["PATH"] = f"{root}{os.pathsep}{os.environ['PATH']}"
    outputs = {}

    def run(name, *arguments, check=0):
        done = forge(*arguments, check=check)
        outputs[name] = done.stdout + done.stderr

    def export(name):
        forge("export", "logs", name)
        outputs[f"bundle {name}"] = read_folder(forge.folder / name)

    def report_condition(status, message):
        patch = json.dumps(
            {"status": {"conditions": [{"type": "Ready", "status": status, "message": message}]}}
        )
        forge("cluster", "kubectl", "east", "--", "patch", "alert", "applied", "--type=merge", "-p", patch)

    def edit(old, new):
        (forge.folder / "forge.yaml").write_text((forge.folder / "forge.yaml").read_text().replace(old, new))

    try:
        # The service comes later, so that the cluster has its Secrets by then.
        edit("      envFile", "      autoStart: false\n      envFile")
        run("progress", "up", "--verbose")
        edit("      autoStart: false\n", "")
        edit("  services:\n", f"  services:\n{READER}")
        forge("up")
        run("config", "config", "show", "--resolved")
        export("running")
        outputs |= through_the_api(forge, "set")

        report_condition("False", f"cannot send {' '.join(canaries.values())}")
        run("status", "status", "--wide", check=6)
        run("status as JSON", "status", "--json", check=6)
        run("stack status", "stack", "status", check=6)
        assert all("cannot send" in outputs[name] for name in ("status as JSON", "stack status"))

        del forge.env["HOOK"]
        run("status unset", "status", "--wide", check=6)
        run("status unset as JSON", "status", "--json", check=6)
        run("ps unset", "ps")
        if request.param == "random":
            shown = [on_a_terminal(forge, env) for env in ({}, {"CI": "true"})]
            assert [("cannot send" in one, "is withheld" in one) for one in shown] == [
                (True, False),
                (False, True),
            ]
        run("stack status unset", "stack", "status", check=6)
        report_condition("True", "")
        export("unset")
        run("plan unset", "plan", "--diff")
        outputs |= through_the_api(forge, "unset-report")
        forge.env["HOOK"] = canaries["input"]
        if request.param == "random":
            outputs |= {f"guest with {kind}": as_a_guest(forge, kind, canaries) for kind in READABLE_BY}
            assert all("sees *** ***" in outputs[f"guest with {kind}"] for kind in READABLE_BY)

        edit("exit 0", "exit 1")
        run("command's error", "up", check=None)
        outputs["saved error"] = (forge.folder / ".forge/logs/up.failed.log").read_text()
        edit("{hook:", f"{{all: {' '.join(canaries.values())}, hook:")
        run("plan", "plan", "--diff", "--output", "json")
        edit(f"all: {' '.join(canaries.values())}, ", "")
        edit("  services:\n", f"  services:\n{FAILING_JOB}")
        run("job's error", "up", check=None)
        forge("stop")
        export("stopped")
        # Nothing tells a service's log of a stopped cluster's Secrets, which the service was never given.
        shutil.rmtree(forge.folder / "stopped/services", ignore_errors=True)
        outputs["bundle stopped, without services"] = read_folder(forge.folder / "stopped")
        outputs["state"] = "".join(path.read_text() for path in forge.folder.glob(".forge/state*"))
        yield canaries, outputs
    finally:
        forge("down", "-v")


def test_no_secret_reaches_an_output(crossed):
    canaries, outputs = crossed
    leaks = {}
    for output, text in outputs.items():
        views = "\n".join(leaking_program.decodings(text))
        excused = (*ONLY_IN_CLUSTER, "detail", "part") if output == "bundle stopped" else ()
        leaks[output] = [
            place for place, canary in canaries.items() if canary in views and place not in excused
        ]
    assert {output: places for output, places in leaks.items() if places} == {}


def test_the_errors_of_real_programs_stay_whole(crossed):
    _, outputs = crossed
    quoting = (
        "progress",
        "command's error",
        "job's error",
        "saved error",
        "bundle running",
        "bundle stopped",
    )
    damaged = {
        output: [line for line in real_errors() if line not in outputs[output]]
        for output in (*quoting, "page set", "report set")
    }
    assert {output: lines for output, lines in damaged.items() if lines} == {}


def test_a_services_log_stays_while_its_cluster_is_withheld(crossed):
    _, outputs = crossed
    for output in ("bundle unset", "page unset-report", "report unset-report"):
        assert "fetched *** *** *** ***" in outputs[output]


def test_what_is_withheld_names_the_variable(crossed):
    _, outputs = crossed
    naming = {output for output, text in outputs.items() if "cannot mask the value that HOOK had" in text}
    assert naming == {output for output in outputs if "unset" in output}


ROTATED_POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: app
      command: [sleep, "600"]
      env: [{name: TARGET, value: "{{ cluster.properties.hook }}"}]
"""
ROTATED_LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: rotated}
spec:
  runtime: {provider: embedded}
  inputs: [{name: HOOK, secret: true}]
  images: [{name: app, process: []}]
  clusters: [{name: east, stacks: [app], properties: {hook: "${env:HOOK}"}}]
  stacks:
    app:
      steps:
        - {type: exec, command: [sh, -c, "SCRIPT"]}
        - {type: template-manifest, path: pod.yaml}
"""


def test_up_masks_the_earlier_input_that_a_pod_still_has(tmp_path):
    old, new = (f"https://hooks.example.org/{word}" for word in ("walnut", "hazel"))
    forge = ForkedForge(tmp_path / "lab", {"XDG_STATE_HOME": str(tmp_path / "xdg"), "HOOK": old})
    forge.folder.mkdir(exist_ok=True)
    (forge.folder / "pod.yaml").write_text(ROTATED_POD)
    try:
        (forge.folder / "forge.yaml").write_text(ROTATED_LAB.replace("SCRIPT", "true"))
        forge("up")
        forge.env["HOOK"] = new
        script = "kubectl get pod web -ojsonpath='posts to {.spec.containers[0].env[0].value}'; exit 1"
        (forge.folder / "forge.yaml").write_text(ROTATED_LAB.replace("SCRIPT", script))
        error = forge("up", check=1).stderr
        assert ("posts to ***" in error, "walnut" in error) == (True, False)
    finally:
        forge("down")
