"""Inspect and patch MetalLB's manifest so that its pods start faster on a new cluster. No I/O.

Parts are recognized by their role, since names differ between versions. Anything unfamiliar is left alone.
"""

from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy
from typing import Any

from forge.plan.objects import Object

_CERTIFICATE_DIRECTORY = "/tmp/k8s-webhook-server/serving-certs"  # noqa: S108 - inside MetalLB's container
_WORKLOADS = {"controller": "Deployment", "speaker": "DaemonSet"}
_STARTUP_S = 300
_CPU_REQUEST = "50m"


def workload(objects: Sequence[Object], component: str) -> Object | None:
    """Return the workload that runs the `controller` or the `speaker`."""
    found = (o for o in objects if (o.get("apiVersion"), o["kind"]) == ("apps/v1", _WORKLOADS[component]))
    return next((o for o in found if _container(o, component)), None)


def empty_certificate_secret(objects: Sequence[Object], controller: Object) -> str | None:
    """Return the name of the webhook's Secret, if the manifest leaves it for the controller to fill."""
    mounts = _entries(_container(controller, "controller"), "volumeMounts")
    mounted = [mount.get("name") for mount in mounts if mount.get("mountPath") == _CERTIFICATE_DIRECTORY]
    volumes = _entries(controller, "spec", "template", "spec", "volumes")
    names = [_at(volume, "secret", "secretName") for volume in volumes if volume.get("name") in mounted]
    empty = (o for o in objects if o["kind"] == "Secret" and not (o.get("data") or o.get("stringData")))
    return next((str(o["metadata"]["name"]) for o in empty if o["metadata"]["name"] in names), None)


def webhook_host(objects: Sequence[Object], namespace: str) -> str | None:
    """Return the DNS name at which the API server calls MetalLB's validating webhook: `NAME.NAMESPACE.svc`.

    The result is None if *objects* have no such webhook with a Service in *namespace*.
    """
    configurations = (o for o in objects if o["kind"] == "ValidatingWebhookConfiguration")
    for configuration in configurations:
        for webhook in _entries(configuration, "webhooks"):
            # The manifest with FRR-K8s has a second webhook, with a certificate of its own.
            checks_pools = any(
                "ipaddresspools" in rule.get("resources", ()) for rule in _entries(webhook, "rules")
            )
            service = _at(webhook, "clientConfig", "service")
            if checks_pools and _at(service, "namespace") == namespace:
                return f"{service.get('name')}.{namespace}.svc"
    return None


def memberlist_secret(objects: Sequence[Object], controller: Object) -> str | None:
    """Return the name of the speakers' Secret, if the manifest leaves the controller to create it."""
    variables = _entries(_container(controller, "controller"), "env")
    name = next((v.get("value") for v in variables if v.get("name") == "METALLB_ML_SECRET_NAME"), None)
    is_included = any(o["kind"] == "Secret" and o["metadata"]["name"] == name for o in objects)
    return str(name) if name and not is_included else None


def has_startup_probe(controller: Object) -> bool:
    return "startupProbe" in _container(controller, "controller")


def with_startup_probes(objects: Sequence[Object]) -> list[Object]:
    """Return MetalLB's objects with each readiness probe's initial delay replaced by a startup probe.

    The startup probe runs every second. The kubelet checks readiness as soon as that passes, and liveness not
    before.
    """
    changed = deepcopy(list(objects))
    for component in _WORKLOADS:
        container = _container(workload(changed, component), component)
        readiness = container.get("readinessProbe")
        if isinstance(readiness, dict) and "startupProbe" not in container:
            container["readinessProbe"] = {k: v for k, v in readiness.items() if k != "initialDelaySeconds"}
            timing = {"periodSeconds": 1, "successThreshold": 1, "failureThreshold": _STARTUP_S}
            container["startupProbe"] = container["readinessProbe"] | timing
    return changed


def with_cpu_requests(objects: Sequence[Object]) -> list[Object]:
    """Return MetalLB's objects with a CPU request for the controller and speaker, if they set no resources.

    Without a request, they get almost no CPU on a busy node.
    """
    changed = deepcopy(list(objects))
    for component in _WORKLOADS:
        if (container := _container(workload(changed, component), component)) and not container.get(
            "resources"
        ):
            container["resources"] = {"requests": {"cpu": _CPU_REQUEST}}
    return changed


def local_api_port(nodes: Collection[Object], api_endpoints: Object | None) -> int | None:
    """Return the API server's port if the cluster has a single node, or else None.

    Only then can every pod reach the API server at its own node's address.
    """
    port = next((one.get("port") for one in _entries(api_endpoints, "ports")), None)
    return port if len(nodes) == 1 else None


def with_local_api(objects: Sequence[Object], port: int) -> list[Object]:
    """Return MetalLB's objects with its pods set to call the API server at their own node's address.

    The pods then work before kube-proxy has set up the `kubernetes` Service. Otherwise a speaker that starts
    first, as it may after a node restart, would hang for 30 s, exit, and back off.
    """
    changed = deepcopy(list(objects))
    for component in _WORKLOADS:
        container = _container(workload(changed, component), component)
        variables = list(_entries(container, "env"))
        if container and not any(str(v.get("name")).startswith("KUBERNETES_SERVICE_") for v in variables):
            container["env"] = [
                *variables,
                {
                    "name": "KUBERNETES_SERVICE_HOST",
                    "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}},
                },
                {"name": "KUBERNETES_SERVICE_PORT", "value": str(port)},
            ]
    return changed


def nodes_without_kube_proxy(events: Collection[Object]) -> list[str]:
    """List the nodes that have a `Starting` Event from the kubelet but none from kube-proxy yet.

    kube-proxy has no readiness probe, but sends this Event just before it writes its first rules. In an old
    cluster both Events have expired, so the list is empty.
    """

    def started(component: str) -> set[str]:
        return {
            str(_at(event, "involvedObject", "name"))
            for event in events
            if event.get("reason") == "Starting" and event.get("reportingComponent") == component
        }

    return sorted(started("kubelet") - started("kube-proxy"))


def _container(owner: Object | None, name: str) -> Object:
    containers = _entries(owner, "spec", "template", "spec", "containers")
    return next((container for container in containers if container.get("name") == name), {})


def _entries(value: Any, *path: str) -> Iterator[Object]:
    found = _at(value, *path)
    return (entry for entry in (found if isinstance(found, list) else ()) if isinstance(entry, dict))


def _at(value: Any, *path: str) -> Any:
    """Return the value at a path of keys, or None if it is missing.

    A malformed manifest raises no error here, because the API server reports it when it is applied.
    """
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value
