"""Create objects that last for one scenario. A label finds them again, even after a killed run."""

from collections.abc import Sequence
from dataclasses import replace

from e2e.lab.grid_lab import CLUSTERS, EAST, NETWORK, GridLab
from e2e.lab.kube import APPS, CORE, GRID, POLICIES, Object
from e2e.runner.scenario import CheckPending, Evidence, ScenarioContext, eventually
from e2e.steps import steady_state

LABEL = "e2e.praxis.dev/temporary"
POD_START_S = 120.0
COLLECTIONS = {
    "InferenceProvider": f"{GRID}/inferenceproviders",
    "Deployment": f"{APPS}/deployments",
    "Pod": f"{CORE}/pods",
    "Service": f"{CORE}/services",
    "Secret": f"{CORE}/secrets",
    "NetworkPolicy": POLICIES,
}


def needs_topology(lab: GridLab) -> str | None:
    """Return a reason to skip the scenario if the gateways' upstream clusters are hand-written, or None.

    Such gateways do not load the topology that the operator renders, so they miss new providers.
    """
    has_topology = lab.overlay_file().with_name("topology.json").exists()
    return None if has_topology else "this lab's gateways do not use a rendered topology"


def create(run: ScenarioContext, cluster: str, manifest: Object) -> None:
    manifest["metadata"].setdefault("labels", {})[LABEL] = run.id
    run.lab.kube(cluster).create(COLLECTIONS[manifest["kind"]], manifest)


def remove_all(run: ScenarioContext) -> None:
    """Delete all temporary Kubernetes objects of this and earlier runs, and end the scenario's faults.

    The InferenceProviders go first. Their pods follow after a wait until no edge routes to them.
    """
    _delete(run, COLLECTIONS["InferenceProvider"])
    try:
        steady_state.restore(run)
    finally:
        for path in COLLECTIONS.values():
            _delete(run, path)


def _delete(run: ScenarioContext, path: str) -> None:
    for kube in map(run.lab.kube, CLUSTERS):
        for item in kube.items(path, LABEL):
            kube.delete(f"{path}/{item['metadata']['name']}", grace_s=0)


def pod(run: ScenarioContext, name: str, command: Sequence[str]) -> Object:
    """Return a Pod that runs *command* once in the lab's image. Its `app` label is *name*."""
    container = {
        "name": "main",
        "image": run.lab.workload(EAST, "deployment", "provider-gateway")["image"],
        "imagePullPolicy": "IfNotPresent",
        "command": list(command),
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"{name}-{run.id}", "labels": {"app": name}},
        "spec": {"restartPolicy": "Never", "automountServiceAccountToken": False, "containers": [container]},
    }


def start_simulator(run: ScenarioContext, cluster: str, name: str, token: Object, *flags: str) -> None:
    """Create a temporary Pod with a simulated model server that requires a bearer token.

    *token* is the Secret's `name` and `key` that hold the token.
    """
    manifest = pod(run, name, ["praxis-sim", f"--provider={name}", *flags])
    manifest["metadata"]["labels"]["role"] = "model"
    (container,) = manifest["spec"]["containers"]
    container["env"].append({"name": "PRAXIS_SIM_BEARER", "valueFrom": {"secretKeyRef": token}})
    container["readinessProbe"] = {
        "httpGet": {"path": "/health", "port": 8000},
        "periodSeconds": 1,
        "timeoutSeconds": 3,
    }
    create(run, cluster, manifest)


def ready_pod(run: ScenarioContext, cluster: str, app: str) -> Object:
    """Wait for a ready pod with this `app` label."""

    def check(_: ScenarioContext) -> Evidence:
        kube, last_line = run.lab.kube(cluster), ""
        for found in kube.pods(f"app={app}"):
            is_ready = any(each["ready"] for each in found["status"].get("containerStatuses", ()))
            if is_ready and not found["metadata"].get("deletionTimestamp"):
                return Evidence("the pod is ready", app, found)
            last_line = "".join(kube.log(found["metadata"]["name"])[-1:])
        raise CheckPending(f"no pod of {app} is ready in {cluster}: {last_line or 'no log'}")

    return dict(eventually(check, POD_START_S)(run).facts)


def add_provider(run: ScenarioContext, cluster: str, name: str, models: Sequence[str], spec: Object) -> None:
    """Create an InferenceProvider for the simulator *name*."""
    common = {
        "gridNetworkRef": NETWORK,
        "endpoint": f"http://{ready_pod(run, cluster, name)['status']['podIP']}:8000",
        "routingClusterRef": f"gateway-{cluster}-{name}",
        "models": [{"name": model} for model in models],
    }
    manifest = {
        "apiVersion": GRID.removeprefix("/apis/"),
        "kind": "InferenceProvider",
        "metadata": {"name": name},
    }
    run.mark("fault", f"add {name}")
    create(run, cluster, {**manifest, "spec": common | spec})


FIRST_STEP = replace(steady_state.STEP, action=remove_all)
"""A scenario's first step, which deletes the temporary objects that an interrupted run left behind.

It then waits until every provider admits new sessions and the overlay is stable.
"""
