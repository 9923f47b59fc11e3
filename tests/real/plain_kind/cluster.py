"""A cluster that Forge did not create, and the user's own tools for it."""

import json
import os
import subprocess

from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fixtures
from tests.kind.image import TOOLBOX

TWO_WORKERS = {
    "kind": "Cluster",
    "apiVersion": "kind.x-k8s.io/v1alpha4",
    "nodes": [{"role": "control-plane"}, {"role": "worker"}, {"role": "worker"}],
}


class UsersCluster:
    def __init__(self, name, home, kind):
        self.name = name
        self.home = home
        self._kind = kind
        self.env = {**kind.env, "KUBECONFIG": str(home / "kubeconfig"), "XDG_STATE_HOME": str(home / "xdg")}
        self.nodes = (f"{name}-control-plane", f"{name}-worker")  # most tests need only these
        self.workers = (f"{name}-worker", f"{name}-worker2")

    def run(self, *argv, stdin=None, check=True):
        environ = {**os.environ, **self.env}
        done = subprocess.run(argv, env=environ, input=stdin, capture_output=True, text=True, check=False)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def create(self):
        fixtures.require_built_node("its toolbox image")
        flags = (f"--name={self.name}", f"--image={self._kind.node_image}", "--config=-", "--wait=5m")
        self.run(self.env["FORGE_KIND"], "create", "cluster", *flags, stdin=json.dumps(TWO_WORKERS))

    def delete(self):
        self.run(self.env["FORGE_KIND"], "delete", "cluster", f"--name={self.name}")
        self.run("docker", "network", "rm", "kind", check=False)

    def kubectl(self, *arguments, **options):
        return self.run("kubectl", *arguments, **options)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def apply(self, namespace, *objects):
        """Create the objects in a new namespace, and wait for their pods."""
        space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
        listed = {"apiVersion": "v1", "kind": "List", "items": [space, account, *objects]}
        # To validate a List, kubectl makes a new server build its whole OpenAPI v2 document within 32 s.
        # Server-side apply rejects unknown fields anyway.
        flags = ("--server-side", "--validate=false", "-n", namespace)
        self.kubectl("apply", *flags, "-f-", stdin=json.dumps(listed))
        for one in objects:
            name = f"{one['kind']}/{one['metadata']['name']}"
            if one["kind"] in ("Deployment", "StatefulSet"):
                self.kubectl("rollout", "status", "-n", namespace, name, "--timeout=240s")
            elif one["kind"] == "Pod":
                self.kubectl("wait", "-n", namespace, name, "--for=condition=Ready", "--timeout=240s")

    def forge(self, folder):
        """Return the `praxis-forge` command in a new, empty folder."""
        folder.mkdir()
        return ForkedForge(folder, self.env, timeout_s=400)


def pod_spec(program, node=None, port=8080, **container):
    """Return the spec of a pod that runs a Python program, and is ready once it listens on the port."""
    container = {
        "name": "main",
        "image": TOOLBOX,
        "command": ["python3", "-uc", program],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1},
        **container,
    }
    return {
        "containers": [container],
        "terminationGracePeriodSeconds": 2,
        "tolerations": [{"operator": "Exists"}],
        **({"nodeName": node} if node else {}),
    }


def workload(kind, name, spec, replicas=1):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": spec}
    fields = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    if kind == "StatefulSet":
        fields |= {"serviceName": name, "podManagementPolicy": "Parallel"}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": fields}


def service(name, app, ports, **fields):
    spec = {"selector": {"app": app}, "ports": ports, **fields}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}
