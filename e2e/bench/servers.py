"""Start simulators for each run in the lab's clusters, and register them with the grid.

Only the runs of the `grid` arm get InferenceProviders.
"""

from collections.abc import Iterator, Mapping
from dataclasses import asdict

from e2e.bench.stats import Run
from e2e.bench.workloads import SITES, Server
from e2e.lab.grid_lab import NETWORK, GridLab
from e2e.lab.kube import APPS, CORE, GRID, Object

_LABEL = "e2e.praxis.dev/bench"
_PROVIDERS, _DEPLOYMENTS, _SERVICES = f"{GRID}/inferenceproviders", f"{APPS}/deployments", f"{CORE}/services"
_PORT = 8000


def name_of(run: Run, server: Server) -> str:
    return f"{run.name}-{server.name}"


def start(lab: GridLab, run: Run) -> None:
    for server in run.schedule.servers:
        name = name_of(run, server)
        container = {
            "name": "sim",
            "image": "praxis-grid/praxis:dev",
            "command": ["praxis-sim", *_flags(run, server)],
            "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            "readinessProbe": {"tcpSocket": {"port": _PORT}},
        }
        pod = {
            "metadata": {"labels": {"app": name}},
            "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
        }
        deployment = {"selector": {"matchLabels": {"app": name}}, "template": pod}
        service = {"type": "LoadBalancer", "selector": {"app": name}, "ports": [{"port": _PORT}]}
        lab.kube(server.site).create(_DEPLOYMENTS, _object("apps/v1", "Deployment", name, deployment))
        lab.kube(server.site).create(_SERVICES, _object("v1", "Service", name, service))


def _flags(run: Run, server: Server) -> Iterator[str]:
    yield from (f"--models={run.name}", f"--instance={server.name}", f"--seed={run.seed}", "--mode=random")
    yield f"--tokens={max((request.max_tokens for request in run.schedule.requests), default=1)}"
    yield from ("--waiting=unlimited", "--stream-headers=early")
    for flag, value in asdict(server).items():
        if flag not in ("name", "site"):
            yield f"--{flag.replace('_', '-')}={value}"


def ready_addresses(lab: GridLab) -> dict[str, str]:
    """Return HOST:PORT of each simulator that is ready, by name."""
    found = {}
    for kube in map(lab.kube, SITES):
        deployments = kube.items(_DEPLOYMENTS, _LABEL)
        ready = {d["metadata"]["name"] for d in deployments if d.get("status", {}).get("readyReplicas")}
        for service in kube.items(_SERVICES, _LABEL):
            name, ingress = service["metadata"]["name"], service["status"]["loadBalancer"].get("ingress")
            if ingress and name in ready:
                found[name] = f"{ingress[0]['ip']}:{_PORT}"
    return found


def offer(lab: GridLab, run: Run, addresses: Mapping[str, str]) -> None:
    """Register a benchmark run's simulators with the grid, as InferenceProviders like the install guide's."""
    for server in run.schedule.servers:
        name = name_of(run, server)
        spec = {
            "gridNetworkRef": NETWORK,
            "providerKind": "vllm",
            "backendKind": "local",
            "endpoint": f"http://{addresses[name]}",
            "routingClusterRef": name,
            "models": [{"name": run.name}],
            "healthCheck": {"path": "/health", "interval": "2s"},
            "metricsConfig": {},
            **({"maxConcurrency": server.running} if run.workload.declares_slots else {}),
        }
        provider = _object(GRID.removeprefix("/apis/"), "InferenceProvider", name, spec)
        lab.kube(server.site).create(_PROVIDERS, provider)


def remove_all(lab: GridLab) -> None:
    for kube in map(lab.kube, SITES):
        for path in (_PROVIDERS, _SERVICES, _DEPLOYMENTS):
            for found in kube.items(path, _LABEL):
                kube.delete(f"{path}/{found['metadata']['name']}")


def _object(version: str, kind: str, name: str, spec: Object) -> Object:
    metadata = {"name": name, "labels": {_LABEL: "true"}}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
