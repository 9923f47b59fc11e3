"""On real Kubernetes, the exit code of `up` agrees with `kubectl rollout status` and a request."""

import json
import sys
from dataclasses import replace

import pytest

from tests.forge.kit import operands, web_app
from tests.forge.kit.readiness_table import CLUES, SOURCE, Lab, check_row, rows
from tests.kind.fixtures import require_built_node
from tests.kit.eventually import eventually

pytestmark = pytest.mark.kind


@pytest.fixture(scope="module")
def kind_workload(docker, kind, forge):
    web_app.import_base(docker)
    with_default_wait = replace(forge, env=forge.env | {"FORGE_MIN_UPTIME": ""})
    return Lab(with_default_wait, is_service=False, has_engine=True, node_image=kind.node_image)


@rows(CLUES, in_ci=[("source", False)])
def test_a_workload_on_kind(kind_workload, place, has_probe):
    check_row(kind_workload, place, has_probe)


STARVED = """\
os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
until = time.time() + 9
is_parent = os.fork()
os.nice(19 if is_parent else 10)
while time.time() < until:
    pass
import no_such_module
"""
"""Crashes after twice the minimum uptime, most of which it has waited for the CPU that its child holds."""


@pytest.mark.long
def test_a_pod_that_waits_for_a_cpu_has_not_stayed_up(kind_workload):
    lab = kind_workload
    lab.row += 1
    lab.write("source", is_wrong=True, has_probe=False)
    lab.put("app/src/main.py", SOURCE.replace("MISTAKE", STARVED))
    assert "no_such_module" in lab.forge("up", check=6).stderr


@pytest.mark.long
def test_the_node_says_which_build_a_pod_runs(kind_workload):
    lab = kind_workload

    def kubectl(*arguments):
        return lab.forge("cluster", "kubectl", "dev", "--", *arguments)

    def edit(mark):
        lab.put("app/src/main.py", SOURCE.replace("MISTAKE", f"# {mark}"))

    lab.row += 1
    lab.write("source", is_wrong=False, has_probe=True)
    lab.forge("up")
    sleep = ("--", "python3", "-c", "import time; time.sleep(9999)")
    kubectl("create", "deployment", "operated", f"--image={lab.name}/app:dev", *sleep)
    kubectl("rollout", "status", "deployment/operated")
    assert "earlier build" not in lab.forge("up").stderr
    lab.forge("test", "--", "true")
    edit("second")
    for command in ("up", "status"):
        assert "Deployment default/operated in dev runs an earlier build" in lab.forge(command).stderr
    assert "delete pod -n default operated-" in lab.forge("test", "--", "true", check=6).stderr
    lab.forge("test", "--ignore-edits", "--", "true")

    operated = json.loads(kubectl("get", "pods", "--selector=app=operated", "-ojson").stdout)["items"][0]
    earlier = operated["status"]["containerStatuses"][0]["imageID"]
    kubectl("set", "image", "pods", f"--selector=app=app{lab.row}", f"app={earlier}")
    eventually(lambda: lab.forge("status", check=None).stdout, lambda text: "current build" in text)
    assert "not the lab's current build" in lab.forge("up", check=6).stderr


CALLER = "while True:\n try: __import__('socket').create_connection(('{}', 8000), 1).close()\n except OSError: pass\n __import__('time').sleep(0.1)"
REFUSAL = """\
import sys, urllib.request
from forge.api import open_lab
name, *peers = sys.argv[1:]
with open_lab() as lab:
    host, port = lab.forward("dev", name)
    with lab.traffic(lambda: urllib.request.urlopen(f"http://{host}:{port}").read()) as traffic:
        with lab.fault.refuse(f"dev/deployment/{name}", peers=peers):
            __import__("time").sleep(2)
    traffic.assert_no_failures()
"""


@pytest.mark.long
def test_a_forward_that_bypasses_a_refusal_gives_no_verdict(kind_workload):
    lab = kind_workload
    lab.row += 1
    name = f"app{lab.row}"
    lab.write("source", is_wrong=False, has_probe=True)
    lab.forge("up")
    kubectl = ("cluster", "kubectl", "dev", "--")
    address = lab.forge(*kubectl, "get", "service", name, "-ojsonpath={.spec.clusterIP}").stdout
    caller = (f"--image={lab.name}/app:dev", "--", "python3", "-c", CALLER.format(address))
    lab.forge(*kubectl, "create", "deployment", "caller", *caller)
    lab.forge(*kubectl, "rollout", "status", "deployment/caller")
    test = ("test", "--ignore-edits", "--", sys.executable, "-c", REFUSAL, name)
    assert "spared this machine's port forward" in lab.forge(*test, check=1).stderr
    lab.forge(*test, "dev/deployment/caller")
    lab.forge(*kubectl, "delete", "deployment", "caller")


def write_objects(lab, *objects, then=()):
    """Replace the stack of a lab on KIND with one manifest, and the steps of *then*."""
    require_built_node("the toolbox image")
    lab.write("source", is_wrong=False, has_probe=True)
    document = json.loads((lab.forge.folder / "forge.yaml").read_text())
    document["spec"]["forwards"] = []
    document["spec"]["stacks"]["app"]["steps"] = [{"type": "manifest", "path": "objects.json"}, *then]
    lab.put("forge.yaml", document)
    lab.put("objects.json", operands.listed(*objects))


@pytest.mark.long
def test_a_bare_pod_on_an_earlier_build_is_not_called_healthy(kind_workload):
    lab = kind_workload
    container = {
        "name": "app",
        "image": f"{lab.name}/app:dev",
        "command": ["python3", "-c", "import time; time.sleep(9999)"],
    }
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
    write_objects(lab, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare"}, "spec": spec})
    lab.forge("up", "--wait")
    assert "not judged" not in lab.forge("status").stdout
    lab.put("app/src/main.py", SOURCE.replace("MISTAKE", "# for the bare pod"))
    lab.forge("up")
    assert "not judged: it runs an earlier build" in lab.forge("status").stdout


@pytest.mark.long
def test_a_ttl_changes_nothing_about_a_job(kind_workload):
    lab = kind_workload
    write_objects(lab, operands.job("brief", "exit 1", backoffLimit=0, ttlSecondsAfterFinished=0))
    for _ in range(2):
        assert "BackoffLimitExceeded" in lab.forge("up", check=6).stderr
    assert "BackoffLimitExceeded" in lab.forge("status", check=6).stdout

    wait = {"type": "wait", "condition": "complete", "timeout": "1m"}
    waits = [
        wait | {"resource": "job/brief", "condition": "deleted"},
        wait | {"resource": "job/brief"},
        wait | {"resource": "jobs", "selector": "app in (brief)"},
    ]
    write_objects(lab, operands.job("brief", "true", ttlSecondsAfterFinished=0), then=waits)
    lab.forge("up", "--wait")
    lab.forge("cluster", "kubectl", "dev", "--", "delete", "events", "--field-selector=reason=Completed")
    assert "No changes" in lab.forge("up", "--wait").stdout


@pytest.mark.long
@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
def test_a_job_whose_pods_keep_failing(kind_workload, policy):
    write_objects(kind_workload, operands.job(policy.lower(), "echo BOOT FAILED; exit 1", restart=policy))
    failed = kind_workload.forge("up", check=6).stderr
    assert "BOOT FAILED" in failed.partition("FG0767")[2]


@pytest.mark.long
def test_a_pod_that_always_pulls_a_built_image_gets_a_hint(kind_workload):
    lab = kind_workload
    lab.row += 1
    lab.write("source", is_wrong=False, has_probe=True)
    manifest = lab.forge.folder / "chart/templates/app.yaml"
    config = lab.forge.folder / "forge.yaml"
    for file in (manifest, config):
        text = file.read_text().replace(f"{lab.name}/app", f"localhost:1/{lab.name}/app")
        file.write_text(text.replace("IfNotPresent", "Always"))
    assert "imagePullPolicy: IfNotPresent" in lab.forge("up", check=6).stderr
