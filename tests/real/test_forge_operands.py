"""Which of a cluster's workloads belong to a lab, with Kubernetes' own controllers."""

import json
from contextlib import closing

import pytest

from forge.api import open_lab
from tests.forge.kit import operands
from tests.real.stack_lab import MANIFEST

pytestmark = pytest.mark.apiserver


def test_what_the_lab_owns_is_judged_except_the_jobs_of_a_cronjob(lab, monkeypatch):
    def create(document):
        lab.write("made.json", json.dumps(document))
        lab.run(f"kubectl create -f {lab.forge.folder}/made.json")

    lab.use_context(lab.namespace)
    lab.write("m.yaml", json.dumps(operands.listed(operands.CRD, operands.database("db"))))
    lab.up(MANIFEST)
    uid = lab.get("databases.example.test/db", ".metadata.uid")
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
