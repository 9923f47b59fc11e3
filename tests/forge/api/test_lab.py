"""The API on a running embedded lab with a cluster."""

import os
import secrets
import signal
import socket
import subprocess
import sys
import threading

import pytest
import yaml
from kubernetes.client import CoreV1Api

from forge.api import open_lab
from forge.errors import ForgeError, UsageError
from tests.forge.kit.praxis_forge import processes_left

pytestmark = pytest.mark.slow

PROGRAM = """
import os, socket
server = socket.create_server((os.environ["POD_IP"], 8080))
print("listening", *filter(None, [os.environ.get("WORD")]), flush=True)
while True:
    with server.accept()[0] as client:
        client.sendall(b"hello")
"""
ARGS = [sys.executable, "-IS", "-c", PROGRAM]
MANIFEST = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
        - name: app
          image: app
          args: {yaml.safe_dump(ARGS, default_flow_style=True, default_style='"', width=999)}
          env: [{{name: POD_IP, valueFrom: {{fieldRef: {{fieldPath: status.podIP}}}}}}, {{name: WORD, valueFrom: {{secretKeyRef: {{name: login, key: word}}}}}}]
---
{{apiVersion: v1, kind: Service, metadata: {{name: web}}, spec: {{selector: {{app: web}}, ports: [{{port: 8080}}]}}}}
---
{{apiVersion: v1, kind: Secret, metadata: {{name: login}}, stringData: {{word: only-in-the-cluster}}}}
"""
HEALTH = {"type": "tcp", "port": 8080, "interval": "100ms", "timeout": "1s", "retries": 300}
SERVICE = {"image": "app", "network": "environment", "args": ARGS, "healthCheck": HEALTH}
STEPS = [
    {"type": "manifest", "path": "app.yaml"},
    {
        "type": "capture",
        "resource": "service/web",
        "jsonpath": "{.spec.ports[0].port}",
        "key": "port",
        "interval": "100ms",
        "timeout": "1m",
    },
]
SPEC = {
    "runtime": {"provider": "embedded"},
    "images": [{"name": "app", "process": []}],
    "clusters": [{"name": "east", "stacks": ["app"]}],
    "stacks": {"app": {"steps": STEPS}},
    "forwards": [{"name": "web", "cluster": "east"}],
    "certificates": {"authorities": [{"name": "ca"}], "leaves": [{"name": "leaf", "authority": "ca", "directory": "tls"}]},
    "services": [{"name": "db", **SERVICE, "env": {"MODE": "test"}, "ports": [{"bindAddress": "127.0.0.1", "host": 0, "container": 8080}]}],
}  # fmt: skip


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("api")
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "api"}}
    (folder / "forge.yaml").write_text(yaml.safe_dump({**head, "spec": SPEC}))
    (folder / "app.yaml").write_text(MANIFEST)
    with pytest.MonkeyPatch.context() as patch, open_lab(folder, name=f"a{secrets.token_hex(4)}") as lab:
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        try:
            lab.up()
            yield lab
        finally:
            lab.down()
    assert processes_left(folder) == {}
    assert not (folder / ".forge").exists()


def read(address):
    with socket.create_connection(address, timeout=30) as connection:
        return connection.recv(100)


def test_services_and_pods_are_reached(lab):
    for address in (lab.address("db"), lab.address("web"), lab.forward("east", "web")):
        assert lab.wait_until(lambda address=address: read(address), within="1m") == b"hello"
    forwarded = lab.forward("east", "web")
    lab.close()
    with pytest.raises(ConnectionRefusedError):
        read(forwarded)


def test_what_the_lab_made_is_read(lab):
    (pod,) = CoreV1Api(lab.kube("east")).list_namespaced_pod("default").items
    assert [one["metadata"]["name"] for one in lab.objects("east", "pods")] == [pod.metadata.name]
    assert lab.wait_until(lambda: lab.pod_log("east", pod.metadata.name), within="1m") == [
        "listening only-in-the-cluster"
    ]
    assert lab.logs("db")[0].text == "listening"
    assert lab.capture("east", "port") == "8080"
    assert lab.certificate("leaf").key == lab.config.parent / "tls/tls.key"
    assert lab.certificate("leaf").ssl_context().get_ca_certs() == lab.certificate("ca").ssl_context().get_ca_certs()  # fmt: skip
    assert "only-in" not in lab.masker()("the word is only-in-the-cluster")


def test_following_logs_goes_on_across_a_restart_until_it_is_told_to_end(lab):
    done = threading.Event()
    lines = lab.follow_logs("db", until=done, tail=1)
    next(lines)
    lab.fault.kill("db").restore()
    lab.wait_until(lambda: next(lines).text == "listening", within="1m")
    done.set()
    lab.wait_until(lambda: next(lines, None) is None, within="1m")


def test_exec_captures_checks_and_times_out(lab):
    assert lab.exec("db", "sh", "-c", "echo $MODE").stdout == "test\n"
    assert lab.exec("db", "sh", "-c", "exit 3", check=False).returncode == 3
    with pytest.raises(subprocess.CalledProcessError):
        lab.exec("db", "false")
    with pytest.raises(subprocess.TimeoutExpired):
        lab.exec("db", "sleep", "600", timeout="10ms")


@pytest.mark.parametrize(
    "call",
    [
        lambda lab: lab.address("other"),
        lambda lab: lab.forward("east", "other"),
        lambda lab: lab.kube("other"),
        lambda lab: lab.capture("east", "other"),
        lambda lab: lab.certificate("other"),
        lambda lab: lab.secret("other"),
        lambda lab: lab.logs("other"),
        lambda lab: lab.fault.kill("db", "other"),
    ],
)
def test_an_unknown_name_is_an_error(lab, call):
    with pytest.raises(ForgeError, match="other"):
        call(lab)
    assert lab.fault.active() == ()


def test_blocks_restore_their_own_faults_even_after_an_error(lab):
    lab.mark_services()
    with lab.fault.kill("east/deploy/web") as outer:
        with pytest.raises(UsageError, match="not running"), lab.fault.kill("db"):
            lab.exec("db", "true")
        assert lab.fault.active() == outer.faults
    outer.restore()
    assert lab.fault.active() == ()
    assert {change.service for change in lab.changed_services()} == {"db"}


def test_a_report_has_the_killed_pods_masked_log_and_marks_waits(lab, tmp_path):
    (pod,) = (one["metadata"]["name"] for one in lab.objects("east", "pods"))
    lab.wait_until(lambda: lab.pod_log("east", pod), within="1m", name="logged")
    with lab.fault.kill("east/deploy/web"), pytest.raises(AssertionError):
        lab.wait_until(bool, within="10ms", name="never")
    page = lab.save_report(tmp_path).read_text()
    log = (tmp_path / f"logs/removed/east/default/{pod}/app.log").read_text()
    assert ("listening" in log, "only-in" in log) == (True, False)
    assert 'class="wait">logged holds' in page
    assert 'class="failed-wait">never did not hold' in page


@pytest.mark.parametrize(
    ("call", "told"),
    [
        (lambda lab: lab.address("redis"), r"(?s)no service called 'redis'.*lab\.forward"),
        (lambda lab: lab.fault.delay("east", by=200), "delay was read as 200 seconds"),
        (lambda lab: lab.fault.loss("east", percent="some"), "not a percentage"),
        (lambda lab: lab.fault.loss("east", percent="101%"), "at most 100%"),
    ],
)
def test_a_mistake_is_explained(lab, call, told):
    with pytest.raises(UsageError, match=told):
        call(lab)


def test_the_shortest_fault_cannot_hide_an_outage(lab):
    address = lab.address("db")
    with lab.traffic(lambda: read(address) == b"hello", rate=2) as reads:
        with lab.fault.kill("db"):
            pass
        reads.wait(2)
    with pytest.raises(AssertionError, match="nothing shows that they recover"):
        reads.assert_no_failures(except_within="1m")
    reads.assert_no_failures(except_within="1m", recovers_on_restore=True)


def test_ctrl_c_stops_a_change_before_it_is_raised(lab):
    """The new service never gets healthy, so only the signal ends this `up`."""
    before, signalled = lab.config.read_text(), threading.Event()
    config = yaml.safe_load(before)
    config["spec"]["services"].append({"name": "stuck", **SERVICE, "args": ["sleep", "600"]})
    lab.config.write_text(yaml.safe_dump(config))

    def interrupt(event):
        if event.type == "acted" and not signalled.is_set():
            signalled.set()
            os.kill(os.getpid(), signal.SIGINT)

    with pytest.raises(KeyboardInterrupt):
        lab.up(on_event=interrupt)
    assert lab.status().last_operation == "up interrupted"
    lab.config.write_text(before)
    lab.up()
