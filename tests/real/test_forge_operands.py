"""Which of a cluster's workloads belong to a lab, with Kubernetes' own controllers."""

import json
from contextlib import closing

import pytest

from forge.api import open_lab
from tests.forge.kit import operands
from tests.kit.eventually import eventually
from tests.real.stack_lab import MANIFEST

pytestmark = pytest.mark.apiserver


@pytest.fixture
def uid(lab):
    """The UID of the lab's Database. Its CRD belongs to no lab, since the tests share a cluster."""
    lab.write("crd.json", json.dumps(operands.CRD))
    lab.run(f"kubectl apply -f {lab.forge.folder}/crd.json")
    established = '.status.conditions[?(@.type=="Established")].status'
    eventually(lambda: lab.get("crd/databases.example.test", established), lambda said: said == "True")
    lab.use_context(lab.namespace)
    lab.write("m.yaml", json.dumps(operands.database("db")))
    lab.up(MANIFEST)
    return lab.get("databases.example.test/db", ".metadata.uid")


def test_what_the_lab_owns_is_judged_except_the_jobs_of_a_cronjob(lab, uid, monkeypatch):
    def create(document):
        lab.write("made.json", json.dumps(document))
        lab.run(f"kubectl create -f {lab.forge.folder}/made.json")

    job = operands.job("stranger", "true")
    create(job)
    schedule = {"schedule": "@yearly", "suspend": True, "jobTemplate": {"spec": job["spec"]}}
    create(operands.owned(job | {"kind": "CronJob", "spec": schedule}, "db", uid))
    lab.run("kubectl create job scheduled --from=cronjob/stranger")
    lab.forge("up", "--wait")

    lab.run("kubectl wait --for=create serviceaccount/default --timeout=90s")
    create(operands.owned(operands.job("backup", "true"), "db", uid))
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db-1"}, **job["spec"]["template"]}
    create(operands.owned(pod, "db", uid))
    assert set(lab.forge.data("up", "--timeout=1")["outcome"]["notReady"]) == {
        f"Job {lab.namespace}/backup in east",
        f"Pod {lab.namespace}/db-1 in east",
    }

    lab.run('kubectl patch databases.example.test/db --type=merge -p {"status":{"observedGeneration":0}}')
    for name, value in lab.forge.env.items():
        monkeypatch.setenv(name, value)
    with open_lab(lab.forge.folder) as opened, closing(opened.monitor()) as monitor:
        shown = {item.caption: item for item in monitor.snapshot(60).items}
        assert "latest generation" in shown["Database"].reason
        assert shown["Pod"].name == "db-1"
        assert not monitor.details(shown["Database"].id).problem


@pytest.mark.long
def test_an_operator_may_retry_a_failure_and_roll_its_own_pods(lab, uid):
    def create(document):
        lab.write("made.json", json.dumps(operands.owned(document, "db", uid)))
        lab.run(f"kubectl create -f {lab.forge.folder}/made.json")

    def report(name, **status):
        lab.write("status.json", json.dumps({"status": status}))
        lab.run(f"kubectl patch {name} --type=merge --patch-file={lab.forge.folder}/status.json")

    database = "databases.example.test/db"
    lab.run("kubectl wait --for=create serviceaccount/default --timeout=90s")
    job = operands.job("migrate-1", "false", activeDeadlineSeconds=1)
    create(job)
    lab.run("kubectl wait --for=condition=Failed job/migrate-1 --timeout=90s")
    report(database, phase="Succeeded")
    failure = lab.forge("up", "--timeout=1", check=6).stderr

    create(operands.job("migrate-2", "true", completions=0))
    create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "try-1"}, **job["spec"]["template"]})
    report("pod/try-1 --subresource=status", phase="Failed")
    lab.run("kubectl wait --for=condition=Complete job/migrate-2 --timeout=90s")
    assert "migrate-1 in east: it has failed" in lab.forge("up", "--wait").stderr
    assert "delete job/migrate-1" in failure

    labels = {"app": "db"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "old"}]}}
    spec = {"selector": {"matchLabels": labels}, "template": template, "updateStrategy": {"type": "OnDelete"}}
    create({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec})
    lab.run("kubectl wait --for=create pod/db-0 --timeout=90s")
    lab.run("kubectl set image statefulset/db c=new")
    lab.run("kubectl wait --for=jsonpath={.status.observedGeneration}=2 statefulset/db --timeout=90s")
    assert "not ready within 1 s" in lab.forge("up", "--wait", "--timeout=1", check=6).stderr
