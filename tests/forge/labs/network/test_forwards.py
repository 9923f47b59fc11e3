"""Forwards, `stop` and `start` on the embedded runtime. tests/forge/labs/clusters/test_two_clusters_kind.py covers KIND."""

import json
import os
import secrets
import shutil
import signal
import socket
import sys

import pytest
import yaml

from forge.host.clusters.drivers import open_clusters
from forge.host.forwards.relay import forwarding
from forge.plan.resources import ServiceTarget
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left, processes_with
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

# It listens late, as a real program would, and answers only after the client has finished sending.
PROGRAM = """
import os, socket, time
time.sleep(0.5)
server = socket.create_server((os.environ["POD_IP"], 8080))
while True:
    with server.accept()[0] as client, client.makefile("rb") as request:
        try:
            client.sendall(request.read()[::-1])
        except OSError:
            pass
"""
CONTAINER = {
    "name": "app",
    "image": "app",
    "args": [sys.executable, "-c", PROGRAM],
    "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
    "ports": [{"name": "inner", "containerPort": 8080}],
    "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
}
LABELS = {"app": "web"}
POD = {"metadata": {"labels": LABELS}, "spec": {"containers": [CONTAINER]}}
SPECS = {
    ("apps/v1", "Deployment"): {"selector": {"matchLabels": LABELS}, "template": POD},
    ("v1", "Service"): {"selector": LABELS, "ports": [{"name": "http", "port": 80, "targetPort": "inner"}]},
}


def write(forge, *forwards):
    spec = {
        "runtime": {"provider": "embedded"},
        "images": [{"name": "app", "process": []}],
        "clusters": [{"name": "east", "stacks": ["app"]}],
        "stacks": {"app": {"steps": [{"type": "manifest", "path": "app.yaml"}]}},
        "forwards": [{"cluster": "east", "service": "web", **forward} for forward in forwards],
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
    config = {**head, "metadata": {"name": forge.folder.name}, "spec": spec}
    (forge.folder / "forge.yaml").write_text(yaml.safe_dump(config))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp(f"f{secrets.token_hex(4)}")
    objects = [
        {"apiVersion": v, "kind": k, "metadata": {"name": "web"}, "spec": s} for (v, k), s in SPECS.items()
    ]
    (folder / "app.yaml").write_text(yaml.safe_dump_all(objects))
    forge = ForkedForge(folder, {"XDG_STATE_HOME": str(tmp_path_factory.mktemp("xdg"))}, timeout_s=240)
    yield forge
    forge("down")
    assert processes_left(folder) == {}
    assert not (folder / ".forge").exists()


@pytest.fixture
def lab(cluster):
    write(cluster, {"name": "web", "port": "http"})
    cluster("up")
    return cluster


def row(forge, name="web", check=0):
    rows = forge.data("status", check=check)["resources"]
    return next(row for row in rows if (row["kind"], row["name"]) == ("forward", name))


def address_of(forge):
    host, port = row(forge)["live"]["address"].split(":")
    return host, int(port)


def ask(address, data=b"abc"):
    with socket.create_connection(address, 60) as client, client.makefile("rb") as response:
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        return response.read()


def test_a_forward_carries_data_on_loopback_and_outlives_pods(lab):
    address, data = address_of(lab), os.urandom(3_000_000)
    assert address[0] == "127.0.0.1"
    assert ask(address, data) == data[::-1]
    lab("fault", "kill", "east/deploy/web")
    assert row(lab, check=6)["healthDetail"] == "east/web:http has no ready pod"
    with pytest.raises(OSError, match=r"reset|not connected|Broken pipe"):
        ask(address)
    lab("fault", "restore", "--all")
    assert ask(address) == b"cba"
    assert lab.data("plan")["changes"] == []


def test_status_fails_while_the_ready_pod_refuses_the_forward(lab):
    def aim_at(port):
        patch = json.dumps({"spec": {"ports": [{"name": "http", "port": 80, "targetPort": port}]}})
        lab("cluster", "kubectl", "east", "--", "patch", "service", "web", "--type=merge", "-p", patch)

    aim_at(8081)
    try:
        assert "8081" in row(lab, check=6)["healthDetail"]
    finally:
        aim_at("inner")


@pytest.mark.long
@pytest.mark.parametrize("loss", ["process", pytest.param("files", marks=pytest.mark.long)])
def test_up_repairs_a_forward_at_the_same_address(lab, loss):
    address, pid = address_of(lab), row(lab)["live"]["pid"]
    if loss == "process":
        os.kill(pid, signal.SIGKILL)
    else:
        shutil.rmtree(lab.folder / ".forge/runtime/.forwards")
    eventually(lambda: processes_with(str(lab.folder)), lambda found: pid not in found)
    assert row(lab, check=6)["drift"] == ["stopped outside Forge" if loss == "process" else "missing"]
    lab("up")
    assert ask(address) == b"cba"


@pytest.mark.long
def test_a_renamed_forward_takes_over_its_port_and_a_deleted_one_frees_it(lab):
    address = address_of(lab)
    write(lab, {"name": "new", "localPort": address[1]})
    changes = {(c["verb"], c["kind"], c["name"]) for c in lab.data("up")["plan"]["changes"]}
    assert changes == {("remove", "forward", "web"), ("create", "forward", "new")}
    assert ask(address) == b"cba"
    write(lab)
    lab("up")
    with pytest.raises(ConnectionRefusedError):
        ask(address)


def test_a_taken_port_and_a_wrong_service_are_explained(lab):
    with socket.create_server(("127.0.0.1", 0)) as holder:
        taken = {"name": "taken", "localPort": holder.getsockname()[1]}
        write(lab, {"name": "web", "port": "http"}, taken, {"name": "typo", "service": "wbe"})
        errors = lab("up", check=1).stderr
    assert "FG0871" in errors
    assert f"held by process {os.getpid()}" in errors
    assert "FG0872" in errors
    assert "no Service default/wbe" in errors


def test_a_program_can_forward_without_a_declaration(lab):
    access = open_clusters("embedded", lab.folder / ".forge").access("east")
    with forwarding(access, ServiceTarget("east", "web", direct=True)) as address:
        assert ask(address) == b"cba"
    with pytest.raises(ConnectionRefusedError):
        ask(address)


@pytest.mark.long
def test_a_forward_reaches_an_embedded_cluster_of_another_lab(lab, tmp_path):
    shutil.copy(lab.folder / ".forge/clusters/east/kubeconfig", tmp_path)
    spec = {
        "runtime": {"provider": "embedded"},
        "clusters": [{"name": "theirs", "driver": "existing", "kubeconfig": "kubeconfig"}],
        "forwards": [{"name": "web", "cluster": "theirs", "service": "web"}],
    }
    config = yaml.safe_load((lab.folder / "forge.yaml").read_text())
    config |= {"metadata": {"name": f"guest-{secrets.token_hex(4)}"}, "spec": spec}
    (tmp_path / "forge.yaml").write_text(yaml.safe_dump(config))
    guest = ForkedForge(tmp_path, lab.env, timeout_s=240)
    try:
        guest("up")
        assert ask(address_of(guest)) == b"cba"
    finally:
        guest("down")


@pytest.mark.long
def test_stop_leaves_no_process_and_start_returns_when_pods_serve(lab):
    address = address_of(lab)
    assert lab.data("stop")["stopped"] == ["cluster/east", "forward/web"]
    assert eventually(lambda: processes_with(str(lab.folder)), lambda found: not found) == {}
    assert "The lab is stopped" in lab("status").stdout
    lab("start")
    assert ask(address) == b"cba"
    assert lab.data("plan")["changes"] == []
    lab("stop")


@pytest.mark.long
def test_plan_and_doctor_name_the_holder_of_a_forwards_port_unless_it_is_the_forward(lab):
    assert "held by" not in lab("doctor", check=None).stdout
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        write(lab, {"name": "web", "port": "http", "localPort": port})
        assert f"{port} is held by process {os.getpid()}" in lab("plan").stderr
        assert f"{port} is held by process {os.getpid()}" in lab("doctor", check=4).stdout
