"""A lab with one stack on the shared real API server."""

import json
import secrets
from dataclasses import dataclass, replace

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import Forge
from tests.real.control_plane import ControlPlane

CONFIG = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NS}
spec:
  runtime: {provider: embedded}
  clusters: [{name: %s, driver: existing, context: real, stacks: [app]}]
  stacks: {app: {steps: [%s]}}
"""
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s, namespace: NS}\ndata:\n  v: %s\n"
BOTH_HELMS = pytest.mark.parametrize("helm", [4, pytest.param(3, marks=pytest.mark.long)])
HELM = "type: helm, release: web, chart: chart, version: 1.0.0, namespace: NS"
MANIFEST = "type: manifest, path: m.yaml"


@dataclass
class StackLab:
    """A lab in a namespace of its own, which replaces `NS` in every file."""

    forge: Forge
    cluster: ControlPlane
    namespace: str

    def write(self, name, text):
        (self.forge.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.forge.folder / name).write_text(text.replace("NS", self.namespace))

    def configure(self, *steps, cluster="east"):
        self.write("forge.yaml", CONFIG % (cluster, ", ".join(f"{{{step}}}" for step in steps)))

    def up(self, *steps):
        self.configure(*steps)
        return self.forge("up")

    def use_context(self, namespace, **user):
        config = json.loads(self.cluster.kubeconfig.read_text())
        config["contexts"][0]["context"]["namespace"] = namespace
        config["users"][0]["user"] |= user
        (self.forge.folder / "kubeconfig").write_text(json.dumps(config))
        self.forge.env |= {"KUBECONFIG": str(self.forge.folder / "kubeconfig")}

    def run(self, command):
        return self.cluster.run(*command.split(), "-n", self.namespace)

    def get(self, resource, path=".data.v"):
        return self.run(f"kubectl get {resource} --ignore-not-found -ojsonpath={{{path}}}")


def new_lab(control_plane, tmp_path, helm):
    control_plane = replace(control_plane, helm=helm)
    forge = ForkedForge(
        tmp_path,
        control_plane.env | dict.fromkeys(("XDG_STATE_HOME", "XDG_CACHE_HOME"), str(tmp_path / "xdg")),
        timeout_s=180,
    )
    lab = StackLab(forge, control_plane, f"stack-{secrets.token_hex(3)}")
    lab.run(f"kubectl create namespace {lab.namespace}")
    lab.write("chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
    lab.write("chart/templates/a.yaml", MAP % ("a", "{{ toJson .Values | quote }}"))
    return lab
