"""List a lab's workloads, and describe the data that a fault or a restart would delete in each."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from datetime import datetime

from forge.api import Item, ItemHealth, Lab
from forge.app.stores import may_hold_data
from forge.errors import Unhealthy
from forge.fault_run.health import Restart
from forge.plan.faults.records import KINDS, POD, FaultTarget, TargetType
from forge.plan.objects import Object
from forge.plan.reports.status import WorkloadStatus
from forge.plan.values import Recorded
from forge.stack.helm.storage import hook_programs, last_revisions
from forge.stack.pods.pod_containers import SYSTEM_NAMESPACES, containers_of, workload_of
from praxis_frozen import Frozen

_WITH_PODS = (*KINDS, "DaemonSet")
_ALWAYS_READ_ONLY = ("configMap", "secret", "projected", "downwardAPI", "image")
_READ_S = 60.0


class Workload(Frozen):
    """A Deployment, StatefulSet, ReplicaSet, DaemonSet or single pod that a sweep found running.

    Attributes:
        is_in_own_cluster: True if Forge created the workload's cluster.
    """

    target: FaultTarget
    manifest: Object
    is_in_own_cluster: bool


def list_items(lab: Lab) -> Sequence[Item]:
    """Return the lab's current clusters, workloads and services, as `praxis-forge ui` lists them."""
    with closing(lab.monitor()) as monitor:
        return monitor.snapshot(_READ_S).items


def running_workloads(lab: Lab, items: Sequence[Item]) -> list[Workload]:
    """List the Deployments, StatefulSets, ReplicaSets and DaemonSets in the lab's clusters.

    Stopped ones and those of Kubernetes itself are left out. Raises Unhealthy FG0940 if a cluster is not
    healthy.
    """
    found = []
    for cluster in items:
        if cluster.kind != "cluster":
            continue
        if cluster.health is not ItemHealth.HEALTHY:
            raise Unhealthy("FG0940", f"cannot list the workloads of {cluster.id}", why=cluster.reason)
        for item in items:
            is_users = item.parent == cluster.id and not item.system
            if not is_users or item.caption not in _WITH_PODS or item.health is ItemHealth.STOPPED:
                continue
            namespace = item.id.split("/")[1]
            target = FaultTarget(TargetType.WORKLOAD, item.name, cluster.name, item.caption, namespace)
            for manifest in lab.objects(
                cluster.name, f"{item.caption.lower()}/{item.name}", namespace=namespace
            ):
                found.append(Workload(target, manifest, cluster.on_lab_network))
    return found


def lone_pods(lab: Lab, cluster: Item, items: Sequence[Item], *, is_shared: bool) -> list[Workload]:
    """List a cluster's running pods that no Deployment, StatefulSet or Job owns, such as an operator's.

    In a cluster that others may use too, only the namespaces of the lab's *items* are searched.
    """
    if is_shared:
        namespaces = {
            item.id.split("/")[1] for item in items if item.parent == cluster.id and not item.system
        }
    else:
        namespaces = {one["metadata"]["name"] for one in lab.objects(cluster.name, "namespaces")}
    found = []
    for namespace in sorted(namespaces.difference(SYSTEM_NAMESPACES)):
        for pod in lab.objects(cluster.name, "pods", namespace=namespace):
            kind, _ = workload_of(pod)
            is_running = (pod.get("status") or {}).get("phase") == "Running"
            if is_running and kind not in (*KINDS, "Job", "Node"):
                name = pod["metadata"]["name"]
                target = FaultTarget(TargetType.WORKLOAD, name, cluster.name, POD, namespace)
                found.append(Workload(target, pod, cluster.on_lab_network))
    return found


def pod_restarts(lab: Lab, workload: WorkloadStatus) -> list[Restart]:
    """Return the last start of each container of a workload that the kubelet has restarted."""
    ref = workload.ref
    found = []
    for pod in lab.objects(workload.cluster, "pods", namespace=ref.namespace):
        if (ref.kind, ref.name) not in (workload_of(pod), (POD, pod["metadata"]["name"])):
            continue
        for container in containers_of(workload.cluster, pod):
            state = container.status.get("state") or {}
            earlier = (container.status.get("lastState") or {}).get("terminated")
            started = (state.get("running") or state.get("terminated") or earlier or {}).get("startedAt")
            if container.restarts and started:
                found.append(Restart(datetime.fromisoformat(started).timestamp(), not container.is_running))
    return found


def pod_spec(workload: Object) -> Object:
    """Return the spec of a workload's pods, or that of a single pod."""
    spec: Object = workload["spec"].get("template", workload)["spec"]
    return spec


def command_of(container: Object) -> list[str]:
    return [*(container.get("command") or ()), *(container.get("args") or ())]


def has_data_volume(workload: Object) -> bool:
    """Return True if a workload's pods have a volume to which they can save data."""
    has_claims = bool(workload["spec"].get("volumeClaimTemplates"))
    return has_claims or any(one.keys().isdisjoint(_ALWAYS_READ_ONLY) for one in _data_volumes(workload))


def loss_when_scaled_down(workload: Object) -> str:
    """Describe the data that is deleted when a workload is scaled to zero, or return ""."""
    retention = workload["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    if retention.get("whenScaled") == "Delete":
        return "it would delete the volume claims, whose policy is `whenScaled: Delete`"
    return loss_with_pod(workload)


def loss_with_pod(workload: Object) -> str:
    """Describe the data that is deleted together with one of a workload's pods, or return ""."""
    for volume in _data_volumes(workload):
        if "emptyDir" in volume or "ephemeral" in volume:
            return f"it would delete the data in the pods' volume {volume['name']}"
    return ""


def loss_with_memory(workload: Object) -> str:
    """Describe a workload's in-memory data, which is lost when its node stops, or return ""."""
    for volume in _data_volumes(workload):
        if (volume.get("emptyDir") or {}).get("medium") == "Memory":
            return (
                f"it would delete the data in the volume {volume['name']} of {workload['metadata']['name']}"
            )
    return ""


def lasting_volumes(workload: Workload) -> Iterator[str]:
    """Yield a description of each of a workload's volumes whose data survives the replacement of its pods."""
    claims = workload.manifest["spec"].get("volumeClaimTemplates") or ()
    names = [claim["metadata"]["name"] for claim in claims]
    for volume in _data_volumes(workload.manifest):
        if volume.keys().isdisjoint((*_ALWAYS_READ_ONLY, "emptyDir")):
            names.append(volume["name"])
    yield from (f"{workload.target} keeps data in its volume {name}" for name in names)


def losses_by_step(lab: Lab, step: Recorded) -> Iterator[str]:
    """Yield a description of the data that is lost if a step replaces the pods of its workloads."""
    for ref in step.objects:
        if ref.kind not in _WITH_PODS:
            continue
        for live in lab.objects(str(step.key.cluster), ref.kind.lower(), namespace=ref.namespace):
            if live["metadata"]["name"] == ref.name and loss_with_pod(live):
                yield f"{ref}: {loss_with_pod(live)}"


def setup_obstacles(lab: Lab, items: Sequence[Item], records: Iterable[Recorded]) -> Iterator[str]:
    """Yield the reasons why deleting all pods would not reset the lab's clusters.

    A Job or a Helm hook would not run again, and the pods of an existing cluster are not Forge's to delete.
    """
    own_clusters = set()
    for item in items:
        if item.kind == "cluster" and item.on_lab_network:
            own_clusters.add(item.name)
        elif item.kind == "cluster":
            yield f"Forge did not create cluster {item.name}"
    for record in records:
        if record.key.cluster is not None and record.key.cluster in own_clusters:
            for name in _not_restarted(lab, record.key.cluster, record):
                yield f"{name} in cluster {record.key.cluster} would not run again"


def _not_restarted(lab: Lab, cluster: str, step: Recorded) -> Iterator[str]:
    """Yield the names of a step's Jobs, bare pods and Helm hooks, which no controller would run again."""
    yield from (str(ref) for ref in step.objects if ref.kind in ("Job", "Pod"))
    for release, (stored, *_) in last_revisions(step.objects).items():
        for secret in lab.objects(cluster, f"secret/{stored.name}", namespace=stored.namespace):
            if hook_programs(secret["data"]["release"], ("-install", "-upgrade")):
                yield f"a hook of the Helm release {release.name}"


def _data_volumes(workload: Object) -> list[Object]:
    """Return the volumes that a workload's containers mount for writing, other than scratch folders."""
    pod = pod_spec(workload)
    written = set()
    for container in pod["containers"]:
        program = (container.get("image", ""), command_of(container))
        for mount in container.get("volumeMounts") or ():
            if not mount.get("readOnly") and may_hold_data(mount["mountPath"], *program):
                written.add(mount["name"])
    return [volume for volume in pod.get("volumes") or () if volume["name"] in written]
