"""Forge and real helm manage one Deployment on a real API server without conflicts."""

import json
import secrets
from dataclasses import dataclass

import pytest

from tests.kit.forked_forge import ForkedForge
from tests.kit.praxis_forge import Forge
from tests.real.control_plane import ControlPlane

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


@dataclass
class Release:
    forge: Forge
    cluster: ControlPlane
    namespace: str

    @property
    def target(self):
        return f"east/{self.namespace}/deployment/web"

    def up(self, replicas=1, mode="a"):
        values = json.dumps({"replicas": replicas, "mode": mode})
        (self.forge.folder / "forge.yaml").write_text(CONFIG % {"name": self.namespace, "values": values})
        self.forge("up")

    def kubectl(self, *words):
        return self.cluster.run("kubectl", "-n", self.namespace, *words)

    def spec(self):
        return json.loads(self.kubectl("get", "deployment/web", "-ojson"))["spec"]

    def restore(self):
        """Run `fault restore`, marking pods ready in place of the missing kubelet."""
        ready = json.dumps({"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        with self.forge.running("fault", "restore", "--all", "--timeout", "60") as command:
            while command.poll() is None:
                for pod in self.kubectl("get", "pods", "-oname").split():
                    self.kubectl("patch", pod, "--subresource=status", "-p", ready)
            assert command.returncode == 0, command.stderr.read()


@pytest.fixture
def release(control_plane, tmp_path):
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    (tmp_path / "chart/templates/web.yaml").write_text(TEMPLATE)
    forge = ForkedForge(
        tmp_path, control_plane.env | {"XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=180
    )
    release = Release(forge, control_plane, f"helm-{secrets.token_hex(3)}")
    release.up()
    yield release
    forge("down")


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_helm_changes_replicas_after_a_fault(release, how):
    assert ("SIGTERM first" in release.forge("fault", how, release.target).stderr) is (how == "kill")
    release.restore()
    release.up(replicas=2)
    assert release.spec()["replicas"] == 2


def test_a_fault_drops_the_claim_that_an_older_forge_left(release):
    release.kubectl(
        "patch", "deployment/web", "--field-manager=praxis-forge", "-p", '{"spec":{"replicas":3}}'
    )
    release.forge("fault", "stop", release.target)
    release.restore()
    release.up(replicas=2)
    assert release.spec()["replicas"] == 2


def test_status_reports_the_rollout_of_a_release(release):
    assert f"unhealthy: Deployment {release.namespace}/web" in release.forge("status", check=6).stdout


def test_a_release_rolls_only_when_its_environment_changes(release):
    template = release.spec()["template"]
    release.up(mode="b")
    restarted = release.spec()["template"]
    assert restarted != template
    release.up(mode="b", replicas=2)
    assert release.spec()["template"] == restarted
