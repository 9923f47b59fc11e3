"""Kills, rollouts and restarts on one real KIND node, judged by what the processes themselves record."""

from dataclasses import dataclass

import pytest
import yaml

from forge.host.engine import Engine
from tests.forge.kit.praxis_forge import Forge, read_until, watching
from tests.kit.images import python_image

pytestmark = pytest.mark.kind

BASE = "praxis.test/workloads-base:dev"
IMAGE = "praxis.test/workloads:dev"
KINDS = ("Deployment", "StatefulSet", "DaemonSet")

CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: %(name)s}
spec:
  runtime: {provider: docker, clusterPrefix: %(name)s}
  network: {loadBalancer: {type: none}}
  images: [{name: "%(image)s", build: {context: image}, load: all}]
  clusters: [{name: dev, nodeImage: "%(node)s", stacks: [app]}]
  services: [{name: side, image: "%(image)s", args: [python3, /app.py, /tmp/side]}]
  stacks:
    app:
      steps:
        - {type: secret, name: env, files: {TOKEN: token}}
        - {type: manifest, path: app.yaml}
        - {type: wait, resource: deployment/deployment, condition: available, timeout: 120s}
        - {type: wait, resource: statefulset/statefulset, condition: available, timeout: 120s}
        - {type: wait, resource: daemonset/daemonset, condition: available, timeout: 120s}
"""

PROGRAM = """\
import os, signal, socket, sys
def record(text):
    print(text, flush=True)
    with open(sys.argv[1], "a") as file:
        print(text, file=file)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(record("SIGTERM")))
record(f"start %s {os.environ.get('TOKEN')}")
server = socket.create_server(("", 8080))
while True:
    server.accept()[0].close()
"""


def workload(kind, image):
    name = kind.lower()
    container = {
        "name": "app",
        "image": image,
        "imagePullPolicy": "Never",
        "command": ["python3", "/app.py", f"/trace/{name}"],
        "envFrom": [{"secretRef": {"name": "env"}}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", f"echo preStop >> /trace/{name}"]}}},
        "volumeMounts": [{"name": "trace", "mountPath": "/trace"}],
    }
    volume = {"name": "trace", "hostPath": {"path": "/var/trace", "type": "DirectoryOrCreate"}}
    pod = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], "volumes": [volume]}}
    surge = {"updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": pod}
    spec |= surge if kind == "DaemonSet" else {"replicas": 2}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


@dataclass
class Lab:
    forge: Forge
    engine: Engine
    node: str

    def write(self, path, text):
        (self.forge.folder / path).write_text(text)

    def write_workloads(self, broken=()):
        objects = [workload(kind, "missing:1" if kind in broken else IMAGE) for kind in KINDS]
        self.write("app.yaml", yaml.safe_dump_all(objects))

    def on_node(self, *argv):
        return self.engine.exec(self.node, argv).out.splitlines()

    def trace(self, name):
        return self.on_node("cat", f"/var/trace/{name}")

    def pids(self, name):
        return self.on_node("pgrep", "-f", f"app.py /trace/{name}")


@pytest.fixture(scope="module")
def lab(docker, kind, forge):
    python_image(docker, BASE)
    folder = forge.folder
    name = folder.name
    lab = Lab(forge, docker, f"{name}-dev-control-plane")
    (folder / "image").mkdir()
    lab.write("image/Containerfile", f"FROM {BASE}\nCOPY app.py /app.py\n")
    lab.write("image/app.py", PROGRAM % "v1")
    lab.write("token", "first")
    lab.write("forge.yaml", CONFIG % {"name": name, "image": IMAGE, "node": kind.node_image})
    lab.write_workloads()
    forge("up")
    return lab


@pytest.mark.parametrize("name", ["deployment", pytest.param("statefulset", marks=pytest.mark.long)])
def test_kill_gives_no_warning_and_no_restart(lab, name):
    before = lab.trace(name)
    assert len(lab.pids(name)) == 2
    lab.forge("fault", "kill", f"dev/{name}/{name}")
    assert lab.pids(name) == []
    assert lab.trace(name) == before
    lab.forge("fault", "restore", "--all")
    assert [line.split()[0] for line in lab.trace(name)[len(before) :]] == ["start", "start"]
    assert lab.forge.data("plan")["changes"] == []


@pytest.mark.long
def test_stop_runs_the_hook_and_sends_sigterm(lab):
    before = len(lab.trace("deployment"))
    lab.forge("fault", "stop", "dev/deployment/deployment")
    assert set(lab.trace("deployment")[before:]) == {"preStop", "SIGTERM"}
    lab.forge("fault", "restore", "--all")


@pytest.mark.long
def test_kill_outwaits_a_kubelet_that_hears_of_the_deletion_late(lab):
    before = lab.trace("deployment")
    connections = [
        line.split() for line in lab.on_node("ss", "-Htnp", "dport", "6443") if '"kubelet"' in line
    ]
    ports = " ".join(fields[3].rpartition(":")[2] for fields in connections)
    assert ports
    rule = "INPUT -p tcp --dport $p -j DROP"
    stall = f"iptables -I {rule}; (sleep 6; iptables -D {rule}) >/dev/null 2>&1 &"
    lab.on_node("sh", "-ec", f"for p in {ports}; do {stall} done")
    lab.forge("fault", "kill", "dev/deployment/deployment")
    lab.forge("fault", "restore", "--all")
    assert [line.split()[0] for line in lab.trace("deployment")[len(before) :]] == ["start", "start"]


def test_old_pods_do_not_make_a_broken_rollout_available(lab):
    lab.write_workloads(broken=("Deployment", "DaemonSet"))
    assert "ErrImageNeverPull" in lab.forge("up", check=6).stderr
    assert (len(lab.pids("deployment")), len(lab.pids("daemonset"))) == (2, 1)
    details = " ".join(row["healthDetail"] for row in lab.forge.data("status", check=6)["resources"])
    assert [kind for kind in KINDS if kind in details] == ["Deployment", "DaemonSet"]
    lab.write_workloads()
    lab.forge("up")
    lab.forge("status")


def planned_causes(lab):
    return "\n".join(change["cause"] for change in lab.forge.data("plan")["changes"])


def last_starts(lab):
    """The (version, token) that the newest process of each workload started with."""
    starts = [[line for line in lab.trace(kind.lower()) if line.startswith("start")] for kind in KINDS]
    return [lines[-1].split()[1:] for lines in starts]


@pytest.mark.long
def test_changed_source_reaches_pods_and_services(lab):
    lab.write("image/app.py", PROGRAM % "v2")
    causes = planned_causes(lab)
    assert f"replaced if image {IMAGE} changes" in causes
    assert all(f"restarts {kind} default/{kind.lower()} if image {IMAGE}" in causes for kind in KINDS)
    lab.forge("up")
    assert [version for version, _ in last_starts(lab)] == ["v2"] * 3
    assert "start v2" in lab.forge("service", "logs", "side").stdout
    assert planned_causes(lab) == ""


@pytest.mark.long
def test_watch_rebuilds_loads_and_rolls_a_saved_file(lab):
    with watching(lab.forge, "up") as up:
        read_until(up.stderr, "watching for changes")
        lab.write("image/app.py", PROGRAM % "v3")
        assert "changed: image/app.py" in read_until(up.stderr, "watching for changes")
    assert [version for version, _ in last_starts(lab)] == ["v3"] * 3


def test_exported_pod_logs_mask_the_secret(lab, tmp_path):
    lab.forge("export", "logs", str(tmp_path))
    logs = "".join(log.read_text() for log in tmp_path.glob("clusters/dev/default/*/app.log"))
    assert "***" in logs
    assert "first" not in logs
    assert "Scheduled" in (tmp_path / "clusters/dev/default/events.txt").read_text()
    assert "readyReplicas" in (tmp_path / "clusters/dev/objects.json").read_text()
    (node,) = tmp_path.glob("nodes/*-control-plane")
    assert "kubelet.go" in (node / "kubelet.log").read_text()
    assert "level=" in (node / "containerd.log").read_text()


def test_a_changed_secret_reaches_pods(lab):
    lab.write("token", "second")
    assert "restarts Deployment default/deployment if Secret env changes" in planned_causes(lab)
    lab.forge("up")
    assert [token for _, token in last_starts(lab)] == ["second"] * 3
    assert planned_causes(lab) == ""


@pytest.mark.long
def test_a_rebuild_with_the_same_image_id_restarts_nothing(lab):
    before = lab.pids("statefulset"), lab.forge.data("service", "list")
    lab.write("image/unused", "not copied into the image")
    assert "if image" in planned_causes(lab)
    lab.forge("up")
    assert (lab.pids("statefulset"), lab.forge.data("service", "list")) == before
