"""Forge and real helm manage one Deployment on a real API server without conflicts."""

import json
import secrets
from dataclasses import dataclass, replace

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import Forge
from tests.real.control_plane import ControlPlane
from tests.real.stack_lab import BOTH_HELMS

pytestmark = pytest.mark.apiserver

CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: %(name)s}
spec:
  runtime: {provider: embedded}
  clusters: [{name: east, driver: existing, context: real, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: helm, release: web, chart: chart, version: 1.0.0, namespace: %(name)s, values: %(values)s}
"""

TEMPLATE = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {MODE: "{{ .Values.mode }}"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: "web:1", envFrom: [{configMapRef: {name: web}}]}]
"""
READY = {"conditions": [{"type": "Ready", "status": "True"}]}
CRASHING = {
    "containerStatuses": [
        {"name": "web", "restartCount": 2, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    ]
}


@dataclass
class Release:
    forge: Forge
    cluster: ControlPlane
    namespace: str

    @property
    def target(self):
        return f"east/{self.namespace}/deployment/web"

    def configure(self, replicas=1, mode="a"):
        values = json.dumps({"replicas": replicas, "mode": mode})
        (self.forge.folder / "forge.yaml").write_text(CONFIG % {"name": self.namespace, "values": values})

    def up(self, **values):
        self.configure(**values)
        self.with_kubelet("up")

    def kubectl(self, *words):
        return self.cluster.run("kubectl", "-n", self.namespace, *words)

    def spec(self):
        return json.loads(self.kubectl("get", "deployment/web", "-ojson"))["spec"]

    def restore(self):
        self.with_kubelet("fault", "restore", "--all", "--timeout", "60")

    def with_kubelet(self, *arguments, status=READY, check=0):
        """Run a command, setting the status of pods in place of the missing kubelet. Return its stderr."""
        with self.forge.running(*arguments) as command:
            while command.poll() is None:
                for pod in self.kubectl("get", "pods", "-oname").split():
                    patch = ("patch", pod, "--subresource=status", "-p", json.dumps({"status": status}))
                    self.cluster.run("kubectl", "-n", self.namespace, *patch, check=False)
            stderr = command.stderr.read()
            assert command.returncode == check, stderr
        return stderr


@pytest.fixture
def release(control_plane, tmp_path, helm):
    control_plane = replace(control_plane, helm=helm)
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    (tmp_path / "chart/templates/web.yaml").write_text(TEMPLATE)
    forge = ForkedForge(
        tmp_path, control_plane.env | {"XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=180
    )
    release = Release(forge, control_plane, f"helm-{secrets.token_hex(3)}")
    release.configure()
    config = tmp_path / "forge.yaml"
    config.write_text(config.read_text().replace("type: helm", "type: helm, awaitReady: false"))
    forge("up")  # its pod has no kubelet
    release.configure()
    yield release
    forge("down")


@pytest.mark.long
@BOTH_HELMS
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_helm_changes_replicas_after_a_fault(release, how):
    assert ("SIGTERM first" in release.forge("fault", how, release.target).stderr) is (how == "kill")
    release.restore()
    release.up(replicas=2)
    assert release.spec()["replicas"] == 2


@pytest.mark.long
def test_a_fault_drops_the_claim_that_an_older_forge_left(release):
    release.kubectl(
        "patch", "deployment/web", "--field-manager=praxis-forge", "-p", '{"spec":{"replicas":3}}'
    )
    release.forge("fault", "stop", release.target)
    release.restore()
    release.up(replicas=2)
    assert release.spec()["replicas"] == 2


@pytest.mark.long
def test_a_wait_that_times_out_names_the_crash(release):
    config = release.forge.folder / "forge.yaml"
    release.configure(replicas=2)
    config.write_text(config.read_text().replace("version: 1.0.0", "wait: true, timeout: 8s"))
    said = release.with_kubelet("up", status=CRASHING, check=6)
    assert all(words in said for words in ("FG0758", "CrashLoopBackOff", "fix the workload")), said


def test_a_chart_that_cannot_be_rendered_previews_no_deletion(release):
    (release.forge.folder / "chart/templates/bad.yaml").write_text("{{ .Values.no.such }}")
    preview = release.forge("plan", "--diff").stdout
    assert "cannot be rendered" in preview
    assert "- Deployment" not in preview


def test_status_reports_the_rollout_of_a_release(release):
    assert (
        f"unhealthy: Deployment {release.namespace}/web" in release.forge("status", "--wide", check=6).stdout
    )


@pytest.mark.long
@BOTH_HELMS
def test_a_release_rolls_only_when_its_environment_changes_and_up_awaits_that(release):
    template = release.spec()["template"]
    release.configure(mode="b")
    assert "CrashLoopBackOff" in release.with_kubelet("up", status=CRASHING, check=6)
    restarted = release.spec()["template"]
    assert restarted != template
    assert f"Deployment {release.namespace}/web is not ready" in release.forge("plan").stdout
    release.configure(mode="b", replicas=2)
    release.with_kubelet("up", status=READY | {"containerStatuses": None})
    assert release.spec()["template"] == restarted
    release.forge("plan", "--detailed-exitcode")
