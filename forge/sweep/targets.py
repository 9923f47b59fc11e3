"""List the faults that apply to a running lab, and mark those that would delete data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import PurePosixPath

from forge.api import Item, ItemHealth, Lab
from forge.errors import Unhealthy
from forge.plan.faults import KINDS, parse
from forge.plan.objects import Object
from forge.plan.values import Phase
from forge.spec.services import Service
from forge.sweep.selection import Experiment

_READ_S = 60.0
_SCRATCH = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache", "/var/log", "/dev/shm")  # noqa: S108
_SHARED_CLUSTER = "Forge did not create its cluster, which others may use"


def possible_experiments(lab: Lab) -> list[Experiment]:
    """Leave out what does not run, Forge's own services, and the parts of Kubernetes."""
    spec = lab.spec()
    services = {service.name: service for service in spec.services}
    ambiguous = services.keys() & {cluster.name for cluster in spec.clusters}
    experiments: list[Experiment] = []
    dependents: Counter[str] = Counter()
    for service in spec.services:
        dependents.update(dependency.name for dependency in service.depends_on)
    # What others depend on comes last, because its faults are the likeliest to leave the lab broken.
    for row in sorted(lab.status().rows, key=lambda row: dependents[row.key.name]):
        is_running = row.live is not None and row.live.phase is Phase.RUNNING
        if row.key.kind == "service" and row.key.name in services and is_running:
            label = str(row.key) if row.key.name in ambiguous else row.key.name
            experiments += _of_service(services[row.key.name], label)
    if not spec.clusters:
        return experiments
    with closing(lab.monitor()) as monitor:
        items = monitor.snapshot(_READ_S).items
    for cluster in items:
        if cluster.kind == "cluster":
            label = cluster.id if cluster.name in ambiguous else cluster.name
            workloads = [item for item in items if item.parent == cluster.id and not item.system]
            experiments += _of_cluster(lab, cluster, label, workloads)
    return experiments


def _of_service(service: Service, label: str) -> Iterator[Experiment]:
    """A killed container keeps its files, apart from those in memory."""
    target = f"service/{service.name}"
    aliases = service.aliases or ()
    loss = ""
    for mount in service.tmpfs or ():
        path = mount.partition(":")[0]
        if not _is_scratch(path):
            loss = f"it would delete the data in the tmpfs at {path}"
    yield Experiment("pause", target, label, aliases=aliases)
    yield Experiment("partition", target, label, aliases=aliases)
    yield Experiment("kill", target, label, loss, aliases=aliases)


def _of_cluster(lab: Lab, cluster: Item, label: str, workloads: list[Item]) -> Iterator[Experiment]:
    if cluster.health is not ItemHealth.HEALTHY:
        raise Unhealthy("FG0940", f"cannot list the workloads of {cluster.id}", why=cluster.reason)
    is_ours = cluster.attached
    stop_loss = ""
    for item in workloads:
        if item.caption not in KINDS or item.health is ItemHealth.STOPPED:
            continue
        if not is_ours:
            yield Experiment("kill", item.id, item.id, _SHARED_CLUSTER)
            continue
        resource = f"{item.caption.lower()}/{item.name}"
        for workload in lab.objects(cluster.name, resource, namespace=parse(item.id).namespace):
            yield Experiment("pause", item.id, item.id)
            yield Experiment("kill", item.id, item.id, loss_with_pods(workload))
            stop_loss = stop_loss or loss_with_memory(workload)
    if is_ours:
        yield Experiment("partition", cluster.id, label)
        yield Experiment("stop", cluster.id, label, stop_loss)


def loss_with_pods(workload: Object) -> str:
    """Say which data goes when a workload is scaled to zero, if any."""
    retention = workload["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    if retention.get("whenScaled") == "Delete":
        return "it would delete the volume claims, whose policy is `whenScaled: Delete`"
    for volume in _data_volumes(workload):
        if "emptyDir" in volume or "ephemeral" in volume:
            return f"it would delete the data in the pods' volume {volume['name']}"
    return ""


def loss_with_memory(workload: Object) -> str:
    """Say which data of a workload goes when its node stops, if any."""
    for volume in _data_volumes(workload):
        if (volume.get("emptyDir") or {}).get("medium") == "Memory":
            return (
                f"it would delete the data in the volume {volume['name']} of {workload['metadata']['name']}"
            )
    return ""


def _data_volumes(workload: Object) -> list[Object]:
    """The volumes that a container can write, other than scratch folders."""
    pod = workload["spec"]["template"]["spec"]
    written = set()
    for container in pod["containers"]:
        for mount in container.get("volumeMounts") or ():
            if not mount.get("readOnly") and not _is_scratch(mount["mountPath"]):
                written.add(mount["name"])
    return [volume for volume in pod.get("volumes") or () if volume["name"] in written]


def _is_scratch(path: str) -> bool:
    return any(map(PurePosixPath(path).is_relative_to, _SCRATCH))
