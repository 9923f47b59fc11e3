"""The page's model and `status` agree on each kind of resource, under each kind of fault."""

import json
import os
import signal
import time
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from kubernetes.client import AppsV1Api, CoreV1Api, CustomObjectsApi

from forge.api import open_lab
from forge.app.lab import LabOptions, find
from forge.app.monitor.grace import Grace
from forge.plan.faults.reach import has_touched
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

SERVE = ["python3", "-m", "http.server", "8000"]
WEB = "east/default/deployment/web"
SCAFFOLD = "east/default/deployment/scaffold"
ALERT = "east/default/alert/one"
OBJECTS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: alerts.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: alerts, kind: Alert}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
{apiVersion: example.org/v1, kind: Alert, metadata: {name: one}, spec: {size: 1}}
---
{apiVersion: v1, kind: Service, metadata: {name: public}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8000}]}}
"""


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    steps = [
        {"type": "deployment", "name": "web", "image": "py:1", "args": SERVE},
        {"type": "service", "name": "web", "port": 8000},
        {"type": "manifest", "path": "balancer.yaml"},
        {"type": "deployment", "name": "scaffold", "image": "py:1", "args": ["sleep", "600"]},
        {"type": "delete", "resource": "deployment/scaffold"},
        {"type": "exec", "command": ["echo", "one"]},
    ]
    server = {"image": "py:1", "args": SERVE, "network": "environment", "ports": ["127.0.0.1::8000"]}
    spec = {
        "wait": True,
        "network": {"loadBalancer": {"type": "metallb"}},
        "images": [{"name": "py:1", "process": []}],
        "clusters": [{"name": "east", "stacks": ["web"]}],
        "stacks": {"web": {"steps": steps}},
        "forwards": [{"name": "web", "cluster": "east", "localPort": free_port()}],
        "services": [{"name": "db", **server}, {"name": "app", **server}],
    }
    with (
        embedded_lab(tmp_path_factory.mktemp("lab"), spec, {"balancer.yaml": OBJECTS}) as forge,
        pytest.MonkeyPatch.context() as patch,
    ):
        forge("up")
        for name, value in forge.env.items():
            patch.setenv(name, value)
        with open_lab(forge.folder) as lab, closing(lab.monitor()) as monitor:
            yield forge, lab, monitor


def with_health(snapshot, health):
    return {item.id for item in snapshot.items if item.health == health and item.kind != "link"}


def is_all_well(snapshot):
    return {item.health for item in snapshot.items} == {"healthy"}


def test_both_show_the_addresses_of_a_load_balancer_and_a_forward(scene):
    _, lab, monitor = scene
    snapshot = eventually(monitor.snapshot, is_all_well, 60)
    status = lab.status()
    (balancer,) = status.load_balancers
    (forward,) = (row for row in status.rows if row.key.kind == "forward")
    assert snapshot.item("east/default/service/public").summary == balancer.endpoints[0]
    assert snapshot.item("forward/web").summary == forward.live.address
    eventually(
        lambda: monitor.details(WEB).addresses,
        lambda found: ("web (forward)", forward.live.address) in found,
        60,
    )


def test_output_without_captures_has_the_addresses_of_status_and_needs_no_forge_yaml(scene):
    forge, lab, _ = scene
    status = lab.status()
    addresses = {str(row.key): row.live.address for row in status.rows if row.live}
    file = forge.folder / "forge.yaml"
    text = file.read_text()
    file.write_text("broken: [")
    try:
        outputs = forge.data("output")["outputs"]
    finally:
        file.write_text(text)
    assert Path(outputs.pop("clusters.east.kubeconfig")).is_file()
    assert outputs == {
        "forwards.web.address": addresses["forward/web"],
        "loadBalancers.east.default.public": status.load_balancers[0].addresses[0],
        "services.app.address": addresses["service/app"],
        "services.db.address": addresses["service/db"],
    }


@pytest.mark.parametrize(
    ("arguments", "target", "failing"),
    [
        ("kill db", "service/db", set()),
        ("refuse db", "service/db", set()),
        ("partition app --peer host", "service/app", set()),
        (f"kill {WEB}", WEB, {"forward/web"}),
        pytest.param("stop db", "service/db", set(), marks=pytest.mark.long),
        pytest.param("pause db", "service/db", set(), marks=pytest.mark.long),
        pytest.param("partition db", "service/db", set(), marks=pytest.mark.long),
        pytest.param("delay east --by 10ms", "cluster/east", set(), marks=pytest.mark.long),
        pytest.param("loss db --percent 1", "service/db", set(), marks=pytest.mark.long),
    ],
)
def test_both_show_one_fault_on_its_target(scene, arguments, target, failing):
    forge, lab, monitor = scene
    forge("fault", *arguments.split())
    try:
        status = lab.status()
        assert {str(row.key) for row in status.rows if row.health == "unhealthy"} == failing
        expected = ({target}, failing, tuple(fault.name for fault in status.faults))
        eventually(
            monitor.snapshot,
            lambda one: (with_health(one, "faulted"), with_health(one, "failing"), one.faults) == expected,
            60,
        )
    finally:
        forge("fault", "restore", "--all")
    eventually(monitor.snapshot, is_all_well, 60)


def test_a_failing_forward_keeps_its_verdict_while_a_command_runs(scene):
    forge, lab, monitor = scene
    with lab.fault.kill(WEB):
        eventually(monitor.snapshot, lambda one: with_health(one, "failing") == {"forward/web"}, 60)
        with find(LabOptions(forge.folder)).locked("lab", "praxis-forge up", print, lambda: False):
            ids = ("forward/web", "service/db")
            busy = eventually(monitor.snapshot, lambda one: all(one.item(name).is_old for name in ids), 60)
            assert [busy.item(name).health for name in ids] == ["failing", "healthy"]
            assert lab.monitor().snapshot(60).item("forward/web").health == "unknown"
    eventually(monitor.snapshot, lambda one: is_all_well(one) and not one.item("service/db").is_old, 60)


def test_both_show_a_forward_that_has_left_the_file(scene):
    forge, _, monitor = scene
    file = forge.folder / "forge.yaml"
    text = file.read_text()
    config = json.loads(text)
    del config["spec"]["forwards"]
    file.write_text(json.dumps(config))
    try:
        eventually(
            monitor.snapshot, lambda one: one.item("forward/web") and one.item("forward/web").drift, 60
        )
    finally:
        file.write_text(text)
    eventually(monitor.snapshot, lambda one: is_all_well(one) and not one.drift, 60)


def test_a_deleted_workload_is_red_at_once_and_while_a_command_runs(scene):
    forge, lab, monitor = scene
    eventually(monitor.snapshot, is_all_well, 60)
    # With the lock held, the monitor cannot read the drift, and has only its health checks.
    with find(LabOptions(forge.folder)).locked("lab", "praxis-forge fault", print, lambda: False):
        AppsV1Api(lab.kube("east")).delete_namespaced_deployment("web", "default")
        missing = eventually(monitor.snapshot, lambda one: WEB in with_health(one, "failing"), 60)
        assert missing.item(WEB).summary == "missing"
        eventually(
            monitor.snapshot, lambda one: one.item("east/default/service/public").health == "unknown", 60
        )
    eventually(monitor.snapshot, lambda one: one.item(WEB).drift, 60)
    with find(LabOptions(forge.folder)).locked("lab", "praxis-forge fault", print, lambda: False):
        busy = monitor.snapshot()
        assert (busy.item(WEB).health, bool(busy.item(WEB).drift), bool(busy.drift)) == (
            "failing",
            True,
            True,
        )
    forge("up")
    eventually(monitor.snapshot, lambda one: is_all_well(one) and not one.drift, 60)


def test_no_edited_step_and_no_late_visit_hides_a_deleted_object(scene):
    forge, lab, monitor = scene
    balancer, file = "east/default/service/public", forge.folder / "forge.yaml"
    text = file.read_text()
    eventually(monitor.snapshot, is_all_well, 60)
    file.write_text(text.replace('"one"', '"two"').replace("deployment/scaffold", "deploy/scaffold"))
    eventually(monitor.snapshot, lambda one: one.drift, 60)
    with find(LabOptions(forge.folder)).locked("lab", "praxis-forge fault", print, lambda: False):
        AppsV1Api(lab.kube("east")).delete_namespaced_deployment("web", "default")
        CoreV1Api(lab.kube("east")).delete_namespaced_service("public", "default")
        eventually(monitor.snapshot, lambda one: {WEB, balancer} <= with_health(one, "failing"), 60)
        with closing(lab.monitor()) as late:
            seen = eventually(late.snapshot, lambda one: WEB in with_health(one, "failing"), 60)
        assert seen.item(SCAFFOLD) is None
    file.write_text(text)
    forge("up")
    eventually(monitor.snapshot, lambda one: is_all_well(one) and not one.drift, 60)


def test_a_deleted_workload_is_red_under_its_fault_and_after_a_failed_up_until_a_step_deletes_it(scene):
    forge, lab, monitor = scene
    file = forge.folder / "forge.yaml"
    text = file.read_text()
    forge("fault", "pause", WEB)
    AppsV1Api(lab.kube("east")).delete_namespaced_deployment("web", "default")
    paused = eventually(monitor.snapshot, lambda one: WEB in with_health(one, "failing"), 60)
    assert paused.item(WEB).summary == "missing, paused"

    file.write_text(text.replace('["echo", "one"]', '["false"]'))
    assert forge("up", check=None).returncode != 0
    eventually(monitor.snapshot, lambda one: one.item(WEB) and one.item(WEB).health == "healthy", 60)
    AppsV1Api(lab.kube("east")).delete_namespaced_deployment("web", "default")
    eventually(monitor.snapshot, lambda one: WEB in with_health(one, "failing"), 60)

    file.write_text(text.replace("deployment/scaffold", "deployment/web"))
    eventually(monitor.snapshot, lambda one: one.item(WEB) is None, 60)
    file.write_text(text)
    forge("up")
    eventually(monitor.snapshot, lambda one: is_all_well(one) and not one.drift, 60)


@pytest.mark.parametrize(
    ("fault", "is_touched"),
    [
        ("service/db", False),
        ("partition:db:app", False),
        ("east/default/deployment/other", False),
        ("cluster/west", False),
        (WEB, True),
        ("cluster/east", True),
        ("delay:db:app,east", True),
        ("east/node/east-worker", True),
        (f"partition:east/default/deployment/other:{WEB}", True),
    ],
)
def test_a_restore_gives_its_grace_only_to_what_the_fault_touched(fault, is_touched):
    assert has_touched(fault, "east", [WEB]) is is_touched


def test_a_failing_custom_resource_stays_red_until_a_command_changes_it(scene, monkeypatch):
    forge, lab, monitor = scene
    objects, file = CustomObjectsApi(lab.kube("east")), forge.folder / "balancer.yaml"

    def report(status, since=0):
        at = datetime.fromtimestamp(since, UTC).isoformat()
        condition = {"type": "Ready", "status": status, "message": "no route", "lastTransitionTime": at}
        body = {"status": {"conditions": [condition]}}
        objects.patch_namespaced_custom_object(
            "example.org", "v1", "default", "alerts", "one", body, field_manager="alerts"
        )

    def health_when_not_ready(since=0):
        report("False", since)
        try:
            with closing(lab.monitor()) as page:
                return eventually(lambda: page.snapshot().item(ALERT)).health
        finally:
            report("True")

    # The grace is shortened so that it covers only what happens from now on. Kubernetes has whole seconds.
    began_at = int(time.time()) + 1
    eventually(lambda: time.time() >= began_at)
    covers = Grace.covers
    monkeypatch.setattr(
        Grace, "covers", lambda self, *args: covers(replace(self, now=began_at + 59.5), *args)
    )
    forge("fault", "stop", "db")
    forge("fault", "restore", "--all")
    file.write_text(OBJECTS.replace("{name: public}", "{name: public, labels: {edited: one}}"))
    forge("up")
    assert health_when_not_ready() == "failing"
    forge("fault", "partition", "east", "--peer", "db")
    during_the_fault = int(time.time())
    forge("fault", "restore", "--all")
    assert health_when_not_ready(since=began_at - 1) == "failing"
    assert health_when_not_ready(since=during_the_fault) == "starting"
    file.write_text(OBJECTS.replace("size: 1", "size: 2"))
    forge("up")
    assert health_when_not_ready() == "starting"
    eventually(monitor.snapshot, is_all_well, 60)


def test_both_show_a_dead_forward(scene):
    forge, lab, monitor = scene
    (forward,) = (row for row in lab.status().rows if row.key.kind == "forward")
    os.kill(forward.live.pid, signal.SIGKILL)
    snapshot = eventually(monitor.snapshot, lambda one: with_health(one, "failing") == {"forward/web"}, 60)
    assert [row.drift for row in lab.status().rows if not row.ok] == [(snapshot.item("forward/web").reason,)]
    forge("up")
    eventually(monitor.snapshot, is_all_well, 60)


@pytest.mark.long
def test_the_workload_of_a_restored_cluster_is_starting(scene, monkeypatch):
    forge, _, monitor = scene
    monkeypatch.setattr("forge.app.monitor.grace._written_at", lambda _: 0.0)
    forge("fault", "stop", "east")
    forge("fault", "restore", "--all")
    seen = set()
    eventually(monitor.snapshot, lambda one: seen.add(one.item(WEB).health) or is_all_well(one), 60)
    assert "failing" not in seen
