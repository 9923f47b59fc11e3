"""List the faults that apply to a running lab, and mark those that would delete data."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from forge.api import Lab, fault_kinds
from forge.app.faults.kind import FaultKind
from forge.app.faults.workloads import ANY_POD, replicas
from forge.app.systems.base import OWN_LAB, Traits
from forge.app.user_folders import user_folders
from forge.fault_run.workloads import (
    Workload,
    list_items,
    lone_pods,
    loss_when_scaled_down,
    loss_with_memory,
    loss_with_pod,
    pod_spec,
    running_workloads,
)
from forge.plan.faults.records import KINDS, POD, FaultMode, TargetType
from forge.plan.values import Phase
from forge.spec.lifetime import Lifetime
from forge.spec.model import Cluster
from forge.spec.services import Service
from forge.sweep.nodes import of_nodes
from forge.sweep.probe_times import probe_hold
from forge.sweep.selection import Experiment, OptIn

_SHARED_CLUSTER = "Forge did not create its cluster, which others may use"
_CUTS_OFF_MEMBERS = OptIn("it cuts a pod off from its siblings", has_row=False, own_target="*/statefulset/*")
_PAUSES_FOREIGN_PODS = OptIn(_SHARED_CLUSTER, has_row=False)


def list_experiments(
    lab: Lab,
    has_nodes: Callable[[str], bool] = lambda _: False,
    traits: Traits = OWN_LAB.traits,
    tmpfs: Mapping[str, str] | None = None,
) -> list[Experiment]:
    """Return every fault and target that a sweep could try on the running lab.

    Jobs, Forge's helpers and Kubernetes' own workloads are never targets.

    Args:
        has_nodes: Tells whether Forge can reach the nodes of an existing cluster, given its name.
        tmpfs: The path of the tmpfs in which a service keeps data, by its name.
    """
    spec = lab.spec()
    services = {one.name: one for one in spec.services if spec.lifetimes[one.name] is not Lifetime.JOB}
    ambiguous = {service.name for service in spec.services} & {cluster.name for cluster in spec.clusters}
    running = []
    for row in lab.status().rows:
        is_running = row.live is not None and row.live.phase is Phase.RUNNING
        if row.key.kind == "service" and row.key.name in services and is_running:
            running.append(services[row.key.name])
    images = Counter(service.image for service in running)
    dependents: Counter[str] = Counter()
    for service in spec.services:
        dependents.update(dependency.name for dependency in service.depends_on)
    experiments: list[Experiment] = []
    for service in sorted(running, key=lambda service: dependents[service.name]):
        label = f"service/{service.name}" if service.name in ambiguous else service.name
        path = (tmpfs or {}).get(service.name, "")
        experiments += _of_service(service, label, path, has_twin=images[service.image] > 1)
    if not spec.clusters:
        return experiments

    items = list_items(lab)
    workloads = running_workloads(lab, items)
    for cluster in items:
        if cluster.kind != "cluster":
            continue
        own = [workload for workload in workloads if workload.target.cluster == cluster.name]
        is_reachable = cluster.on_lab_network or has_nodes(cluster.name)
        is_shared = not (cluster.on_lab_network or traits.kills_on_nodes)
        for workload in (*own, *lone_pods(lab, cluster, items, is_shared=is_shared)):
            experiments += _of_workload(workload, has_nodes=is_reachable, is_users_own=traits.kills_on_nodes)
            if is_reachable and (lab.runtime != "embedded" or not cluster.on_lab_network):
                experiments += _partitions_of_members(workload)
        if is_reachable and (lab.runtime != "embedded" or not cluster.on_lab_network):
            why_no_kill = "" if cluster.on_lab_network or traits.kills_on_nodes else _SHARED_CLUSTER
            experiments += of_nodes(lab, cluster.name, is_own=cluster.on_lab_network, why_no_kill=why_no_kill)
        if cluster.on_lab_network:
            experiments += _of_cluster(
                cluster.id, cluster.id if cluster.name in ambiguous else cluster.name, own
            )
    return experiments


def foresee_experiments(lab: Lab) -> list[Experiment] | None:
    """List the faults that a sweep could try, from forge.yaml alone and without starting the lab.

    Every service is included, even one that turns out to be a job. Returns None if the lab has clusters,
    whose workloads are known only once they run.
    """
    spec = lab.spec()
    if spec.clusters:
        return None
    experiments: list[Experiment] = []
    for service in spec.services:
        experiments += _of_service(service, service.name, "", has_twin=False)
    return experiments


def entrance_of(services: Sequence[Service], host: str, port: int | None) -> str:
    """Return the name of the service that a URL with this host and port reaches, or ""."""
    for service in services:
        if host == service.name:
            return host
        if host in ("127.0.0.1", "localhost", "::1") and any(one.host == port for one in service.ports):
            return service.name
    return ""


def _kinds(target: TargetType) -> list[FaultKind]:
    return [kind for kind in fault_kinds() if target in kind.swept]


def _of_service(service: Service, label: str, tmpfs: str, *, has_twin: bool) -> Iterator[Experiment]:
    """Yield an experiment for each kind of fault that a sweep tries on one service.

    If the service keeps data in a *tmpfs*, a kill would delete that data, so it gets a `skip_reason`.
    """
    for kind in _kinds(TargetType.SERVICE):
        loss = f"it would delete the data in the tmpfs at {tmpfs}" if tmpfs and kind.ends_processes else ""
        target = f"service/{service.name}"
        yield Experiment(
            kind.mode.value, target, label, loss, aliases=service.aliases or (), has_twin=has_twin
        )


def _of_workload(
    workload: Workload, *, has_nodes: bool = False, is_users_own: bool = False
) -> Iterator[Experiment]:
    if workload.target.kind not in (*KINDS, POD):
        return
    target = str(workload.target)
    count = replicas(workload.manifest)
    containers = pod_spec(workload.manifest)["containers"]
    program = repr([(one.get("image"), one.get("command"), one.get("args")) for one in containers])
    for kind in _kinds(TargetType.WORKLOAD):
        hits_one_pod = count > 1 and "pod" in kind.settings
        skip_reason = ""
        opt_in = None
        if not (workload.is_in_own_cluster or is_users_own):
            if kind.ends_processes:
                skip_reason = _SHARED_CLUSTER
            elif has_nodes:
                opt_in = _PAUSES_FOREIGN_PODS
            else:
                continue
        elif kind.ends_processes:
            skip_reason = (loss_with_pod if hits_one_pod else loss_when_scaled_down)(workload.manifest)
        whole = Experiment(kind.mode.value, target, target, skip_reason, program=program, opt_in=opt_in)
        # A pod that is deleted leaves its Service at once, but only a probe can notice one that hangs.
        if hits_one_pod and kind.mode is FaultMode.PAUSE:
            whole = replace(whole, probe_hold=probe_hold(workload.target.kind, pod_spec(workload.manifest)))
        if workload.target.kind == POD:
            yield replace(whole, kind_to_name="pod")
        elif not hits_one_pod:
            yield whole
        elif workload.target.kind != "StatefulSet":
            yield replace(whole, pod=ANY_POD, pods=count, has_twin=True)
        else:  # its pods have roles, so each gets a row
            yield from _for_each_member(whole, workload)


def _partitions_of_members(workload: Workload) -> Iterator[Experiment]:
    """Yield one experiment for each pod of a StatefulSet, which cuts that pod off from its siblings.

    A StatefulSet with one replica gets none. Nor does a Deployment: a pod that is cut off stays ready and
    keeps its share of requests, so the experiment would always fail.
    """
    if workload.target.kind == "StatefulSet" and replicas(workload.manifest) > 1:
        target = str(workload.target)
        whole = Experiment(FaultMode.PARTITION.value, target, target, opt_in=_CUTS_OFF_MEMBERS, peer=target)
        yield from _for_each_member(whole, workload)


def _for_each_member(whole: Experiment, stateful_set: Workload) -> Iterator[Experiment]:
    count = replicas(stateful_set.manifest)
    first = (stateful_set.manifest["spec"].get("ordinals") or {}).get("start", 0)
    for ordinal in range(first, first + count):
        pod = f"{stateful_set.target.name}-{ordinal}"
        yield replace(whole, label=f"{whole.target}/{pod}", pod=pod, pods=count, has_twin=True)


def _of_cluster(target: str, label: str, workloads: Sequence[Workload]) -> Iterator[Experiment]:
    loss = next(filter(None, (loss_with_memory(workload.manifest) for workload in workloads)), "")
    for kind in _kinds(TargetType.CLUSTER):
        yield Experiment(
            kind.mode.value, target, label, loss if kind.ends_processes else "", program="cluster"
        )


def writable_folders(lab: Lab, experiments: Sequence[Experiment]) -> dict[str, list[str]]:
    """Map each of the user's folders that a fault can affect to the services or clusters that write to it.

    Only services and clusters with an experiment that is not skipped count.
    """
    targets = {experiment.target for experiment in experiments if not experiment.skip_reason}
    root = lab.config.parent
    spec = lab.spec()
    folders: dict[str, list[str]] = {}
    for service in spec.services:
        if f"service/{service.name}" in targets:
            for path in user_folders(service, root).values():
                folders.setdefault(str(path), []).append(service.name)
    clusters = {target.removeprefix("cluster/").partition("/")[0] for target in targets}
    for cluster in spec.clusters:
        if cluster.name in clusters:
            for source in dict.fromkeys(_node_mounts(cluster)):
                folders.setdefault(str((root / source).resolve()), []).append(cluster.name)
    return folders


def _node_mounts(cluster: Cluster) -> Iterator[str]:
    for node in (cluster.kind_config or {}).get("nodes") or ():
        for mount in node.get("extraMounts") or ():
            if mount.get("hostPath") and not mount.get("readOnly"):
                yield mount["hostPath"]
