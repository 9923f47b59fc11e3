"""Define fault targets and the records of active faults, and plan how `up` ends those faults.

A fault lasts until `fault restore`, `up` or the end of its duration. `fault stop` shuts a target down
gracefully, `fault kill` sends SIGKILL, `fault pause` freezes its processes and `fault partition` cuts a
cluster off from the lab network. `fault delay`, `fault loss` and a partition of a service, with peers or a
direction act on traffic instead (see links.py), and so does `fault refuse`. `fault power-loss` and
`fault disk-full` act on a service's named volumes. Targets are written as:

    web, service/web                            a service
    east, cluster/east                          a whole cluster
    east/deployment/sim, east/shop/deploy/sim   a workload, by default in any namespace
    east/pod/db-1                               a pod, which counts as a workload
    east/node/east-worker                       a worker node (see node_faults.py)

`fault partition` and `fault loss` on a workload act between pods (see pod_traffic.py).

A fault is recorded, with the data needed to undo it, before it is injected. An interrupted fault is therefore
restored like any other, and restoring a target that never stopped changes nothing.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from enum import StrEnum
from typing import Final

from forge.plan.causes import Causes, Reason, because
from forge.plan.faults.pod_traffic import PodTraffic
from forge.plan.impairment import CLEAR, Impairment
from forge.plan.values import Change, Desired, Key, Need, Verb
from praxis_frozen import Frozen

KIND: Final = "fault"
"""The `Key.kind` of a plan's action that ends a fault on a workload, a disk or the network."""

HOST: Final = Key("machine", "host")
"""The key that stands for this machine as the peer of a network fault. Users write `host`."""

OVERDUE_S: Final = 10.0
"""Seconds after the end of a timed fault's duration at which a fault still active counts as overdue."""


class FaultMode(StrEnum):
    """The kinds of fault, such as `pause` or `delay`, as the state file spells them.

    Each has a class in forge/app/faults/kinds.
    """

    STOP = "stop"
    KILL = "kill"
    PAUSE = "pause"
    PARTITION = "partition"
    DELAY = "delay"
    LOSS = "loss"
    POWER_LOSS = "power-loss"
    DISK_FULL = "disk-full"
    REFUSE = "refuse"

    @property
    def outcome(self) -> str:
        """A word for the state of this fault's target, such as "paused"."""
        outcomes = {
            "stop": "stopped",
            "kill": "stopped",
            "power-loss": "stopped",
            "pause": "paused",
            "partition": "partitioned",
            "delay": "delayed",
            "loss": "made lossy",
            "disk-full": "filled",
            "refuse": "refusing connections",
        }
        return outcomes.get(self, "impaired")


class Direction(StrEnum):
    """The traffic that a fault affects, as seen from its target."""

    BOTH = "both"
    OUT = "out"
    IN = "in"


class Traffic(Frozen):
    """The effect of a network fault on the traffic between its target and the target's peers.

    It applies in addition to any declared links. A `refuse` fault impairs no packets, and so has no paths.

    Attributes:
        is_held_at_target: True for a partition whose target also drops what it receives. It then holds when
            a peer's container restarts, and so loses its own rules.
    """

    target: Key
    peers: tuple[Key, ...]
    direction: Direction
    impairment: Impairment
    is_held_at_target: bool = False

    @property
    def ends(self) -> tuple[Key, ...]:
        return (self.target, *self.peers)

    @property
    def paths(self) -> dict[tuple[Key, Key], Impairment]:
        """The impairment of each affected direction, by (sender, receiver)."""
        if self.impairment == CLEAR:
            return {}
        sent = [(self.target, peer) for peer in self.peers if self.direction is not Direction.IN]
        received = [(peer, self.target) for peer in self.peers if self.direction is not Direction.OUT]
        return dict.fromkeys((*sent, *received), self.impairment)


class TargetType(StrEnum):
    """The type of a fault's target. EITHER matches a service or a cluster by name."""

    SERVICE = "service"
    CLUSTER = "cluster"
    WORKLOAD = "workload"
    NODE = "node"
    EITHER = "either"


KINDS: Final = {
    "Deployment": ("deployment", "deployments", "deploy"),
    "StatefulSet": ("statefulset", "statefulsets", "sts"),
    "ReplicaSet": ("replicaset", "replicasets", "rs"),
}
"""The workload kinds that a fault can scale to zero, each with its spellings in a fault's target."""
API_VERSION: Final = "apps/v1"
POD: Final = "Pod"
"""The kind of a target that is one pod. Some operators create pods without a workload."""
_NODE_WORDS: Final = ("node", "nodes", "no")


class FaultTarget(Frozen):
    """The service, cluster, node or Kubernetes workload at which a fault is aimed.

    A node and a workload set `cluster`. Only a workload sets `kind` and `namespace`, where None matches any
    namespace.
    """

    type: TargetType
    name: str
    cluster: str = ""
    kind: str = ""
    namespace: str | None = None

    @property
    def api_version(self) -> str:
        return "v1" if self.kind == POD else API_VERSION

    def __str__(self) -> str:
        """Format the target as `parse` reads it and the state file stores it."""
        if self.type is TargetType.WORKLOAD:
            where = () if self.namespace is None else (self.namespace,)
            return "/".join((self.cluster, *where, self.kind.lower(), self.name))
        if self.type is TargetType.NODE:
            return f"{self.cluster}/node/{self.name}"
        return self.name if self.type is TargetType.EITHER else f"{self.type}/{self.name}"


def parse(text: str) -> FaultTarget:
    """Parse a fault target. Raises ValueError with the reason if it is malformed."""
    match text.split("/"):
        case parts if not all(parts):
            raise ValueError("the target has an empty segment")
        case [name]:
            return FaultTarget(TargetType.EITHER, name)
        case ["service" | "cluster" as part, name]:
            return FaultTarget(TargetType(part), name)
        case [cluster, kind, name] if kind.lower() in _NODE_WORDS:
            return FaultTarget(TargetType.NODE, name, cluster)
        case [cluster, _, kind, name] if kind.lower() in _NODE_WORDS:
            raise ValueError(f"a node has no namespace; write {cluster}/node/{name}")
        case [cluster, kind, name]:
            return FaultTarget(TargetType.WORKLOAD, name, cluster, _kind(kind))
        case [cluster, namespace, kind, name]:
            return FaultTarget(TargetType.WORKLOAD, name, cluster, _kind(kind), namespace)
        case _:
            raise ValueError("write SERVICE, CLUSTER, CLUSTER/KIND/NAME or CLUSTER/NAMESPACE/KIND/NAME")


def _kind(word: str) -> str:
    for kind, words in KINDS.items():
        if word.lower() in words:
            return kind
    if word.lower() in ("pod", "pods", "po"):
        return POD
    raise ValueError(
        f"{word!r} is not a scalable kind; use one of {', '.join(map(str.lower, KINDS))}, pod, or node"
    )


class ContainerRun(Frozen):
    """One run of a container: its id, and its start in Unix seconds on the engine's clock."""

    id: str
    started_at: float


class Fault(Frozen):
    """The record of an active fault, with the data that is needed to undo it.

    A target may have several faults with `traffic`. Their names are MODE[-DIRECTION]:TARGET[:PEERS], such as
    `delay:east` or `partition-out:east:north,west`. A full disk is named `disk-full:SERVICE`. The target of a
    fault with such a name keeps running.

    Attributes:
        name: One of the names above or, for any other fault, the target as text, including a workload's
            namespace.
        at: When it was injected, in Unix seconds.
        replicas, uid, generation: A workload's values before it was scaled down.
        until: When it ends by itself, in Unix seconds, if it has a duration.
        volumes: The volumes that a `disk-full` fault has filled.
        pod: The name of the one pod of the workload that the fault hits, or "" if it hits all pods.
        had_no_pods: True if none of the workload's pods was running when the fault was injected.
        unused_volumes: The volumes that a disk fault hits, if the service had written to none of them since
            its start. Otherwise empty.
        container: For a node, and in an attached Compose project, the run of the container that was hit.
        pod_traffic: Set for a network fault between pods, which is named like one with `traffic`.
        intact_folders: The volumes of a power loss, if all are folders in which it could discard no block.
    """

    name: str
    mode: FaultMode
    at: float
    replicas: int = 0
    uid: str = ""
    generation: int = 0
    until: float | None = None
    traffic: Traffic | None = None
    volumes: tuple[Key, ...] = ()
    pod: str = ""
    had_no_pods: bool = False
    unused_volumes: tuple[Key, ...] = ()
    container: ContainerRun | None = None
    pod_traffic: PodTraffic | None = None
    intact_folders: tuple[Key, ...] = ()

    @property
    def _is_named_by_mode(self) -> bool:
        return ":" in self.name

    @property
    def has_named_peers(self) -> bool:
        """Whether this network fault was aimed at certain peers. Its name is then MODE:TARGET:PEERS."""
        return self.name.count(":") == 2

    @property
    def is_only_for_host(self) -> bool:
        """Whether this is a network fault whose only peer is this machine."""
        return self.traffic is not None and self.traffic.peers == (HOST,)

    @property
    def must_hit(self) -> bool:
        """Whether a test gets a verdict only if this fault has dropped, reset or refused something."""
        return self.pod_traffic is not None or self.mode is FaultMode.REFUSE

    @property
    def target(self) -> FaultTarget:
        if self.traffic:
            return parse(str(self.traffic.target))
        if self.pod_traffic:
            return parse(self.pod_traffic.target)
        if self._is_named_by_mode:
            return FaultTarget(TargetType.SERVICE, self.name.partition(":")[2])
        return parse(self.name)

    def __str__(self) -> str:
        if self._is_named_by_mode:
            return f"fault {self.name}"
        is_one_of_several = self.pod and self.target.kind != POD
        return f"fault {self.mode} {self.name}" + (f" --pod {self.pod}" if is_one_of_several else "")

    def is_overdue(self, now: float) -> bool:
        return self.until is not None and now > self.until + OVERDUE_S

    @property
    def key(self) -> Key:
        """The key of the plan action that ends this fault.

        For a stopped, killed or paused service or cluster, it is that resource's own key. Any other fault has
        a key of the kind `fault`.
        """
        target = self.target
        keeps_running = self._is_named_by_mode or self.mode is FaultMode.PARTITION
        if target.type in (TargetType.WORKLOAD, TargetType.NODE) or keeps_running:
            return Key(KIND, self.name)
        return Key.of(str(target.type), target.name)

    @property
    def ending(self) -> Causes:
        """The reason that a plan shows for restoring this fault, as in `undoes fault kill service/web`."""
        return because(Reason.ENDS_FAULT, self)


def with_fault(faults: Iterable[Fault], new: Fault) -> tuple[Fault, ...]:
    """Return the records of the active faults with *new* added, or merged into a record of the same name.

    A merge keeps the first record's data for undoing the fault, such as the original replica count. If the
    workload or container has been replaced since, *new* replaces the old record instead.
    """
    kept = {fault.name: fault for fault in faults}
    old = kept.get(new.name)
    # A second fault on the same target finds it already scaled to 0 or stopped. The first record has the
    # values that a restore must bring back, so only the fault's settings are updated.
    if old is not None and old.uid == new.uid and old.container == new.container:
        volumes = tuple(dict.fromkeys((*old.volumes, *new.volumes)))
        settings = replace(old, mode=new.mode, until=new.until, volumes=volumes)
        settings = replace(settings, unused_volumes=new.unused_volumes)
        new = replace(settings, traffic=new.traffic, pod_traffic=new.pod_traffic)
    return (*(f for f in kept.values() if f.name != new.name), new)


def without_fault(faults: Iterable[Fault], name: str) -> tuple[Fault, ...]:
    return tuple(fault for fault in faults if fault.name != name)


def matching_faults(faults: Iterable[Fault], wanted: FaultTarget) -> tuple[Fault, ...]:
    """Return the faults that match a target, whose type or namespace may be unspecified."""
    return tuple(fault for fault in faults if _matches(fault.target, wanted))


def _matches(held: FaultTarget, wanted: FaultTarget) -> bool:
    if wanted.type is TargetType.EITHER:
        return held.type in (TargetType.SERVICE, TargetType.CLUSTER) and held.name == wanted.name
    same = (held.type, held.name, held.cluster, held.kind)
    if same != (wanted.type, wanted.name, wanted.cluster, wanted.kind):
        return False
    return wanted.namespace in (None, held.namespace)


def faulted_uids(faults: Iterable[Fault]) -> frozenset[str]:
    """Return the Kubernetes UIDs that these faults have recorded for their target workloads."""
    return frozenset(fault.uid for fault in faults if fault.uid)


def services_with_full_disks(faults: Iterable[Fault]) -> list[Key]:
    return [Key("service", fault.target.name) for fault in faults if fault.volumes]


def with_faults_restored(
    faults: Iterable[Fault], desired: Mapping[Key, Desired], *, partial: bool = False
) -> dict[Key, Desired]:
    """Return the desired state, extended so that `up` ends the active faults.

    Faulted services start regardless of autoStart. Workloads and partitions are restored before any step runs
    in their cluster.

    The action that ends a fault with `traffic`, such as a delay, has no dependencies, so it starts no cluster
    or service. In a *partial* run, such as a service's restart, nothing depends on that action either, so
    that fault stays.
    """
    wanted = dict(desired)
    for fault in faults:
        cluster = Key("cluster", fault.target.cluster or fault.target.name)
        if fault.key.kind != KIND:
            if fault.key in wanted:
                wanted[fault.key] = replace(wanted[fault.key], start=True)
        elif fault.traffic is None and fault.target.type is TargetType.SERVICE:
            wanted |= _restoring_in_service(fault, wanted)
        elif fault.traffic is not None:
            wanted[fault.key] = Desired(fault.key, fault.name, "", None)
            for key in (k for k in wanted if k.kind in ("step", "service")):
                if (
                    Key("cluster", key.cluster) if key.cluster else key
                ) in fault.traffic.ends and not partial:
                    wanted[key] = replace(wanted[key], needs=(*wanted[key].needs, Need(fault.key)))
        elif cluster in wanted:
            wanted[fault.key] = Desired(fault.key, fault.name, "", None, needs=(Need(cluster),))
            for key in (k for k in wanted if k.kind == "step" and k.cluster == cluster.name):
                wanted[key] = replace(wanted[key], needs=(*wanted[key].needs, Need(fault.key)))
    return wanted


def _restoring_in_service(fault: Fault, desired: Mapping[Key, Desired]) -> dict[Key, Desired]:
    """Return the action that ends a disk fault, and the services that must wait for that action.

    The action runs after the fault's volumes exist, and before any service that mounts them.
    """
    mounted = tuple(Need(volume) for volume in fault.volumes if volume in desired)
    wanted = {fault.key: Desired(fault.key, fault.name, "", None, needs=mounted)}
    for key, one in desired.items():
        if key.kind == "service" and any(need in mounted for need in one.needs):
            wanted[key] = replace(one, needs=(*one.needs, Need(fault.key)))
    return wanted


def with_other_faults_kept(
    faults: Iterable[Fault], desired: Mapping[Key, Desired], only: Collection[Key]
) -> dict[Key, Desired]:
    """In a partial run, drop the services' dependencies on resources that another fault keeps down.

    Otherwise `service start web` would also start `db`, and so end a fault that the user did not name.
    """
    held = {fault.key for fault in faults}.difference(only)
    wanted = dict(desired)
    if not only or not held:
        return wanted
    growing = True
    # A step cannot run while a fault holds down the cluster or workload that it needs. So such steps count as
    # held too, and so do the steps that need them.
    while growing:
        blocked = {
            k for k, one in desired.items() if k.kind != "service" and any(n.key in held for n in one.needs)
        }
        growing = not blocked <= held
        held |= blocked
    for key, one in desired.items():
        if key.kind == "service":
            wanted[key] = replace(one, needs=tuple(need for need in one.needs if need.key not in held))
    return wanted


def with_fault_causes(faults: Iterable[Fault], changes: Iterable[Change]) -> tuple[Change, ...]:
    """Return the changes, with a cause such as "undoes fault stop service/db" on those that end a fault.

    The plan shows these changes as a START. A resource that is replaced or created keeps its own cause.
    """
    ended = {fault.key: fault for fault in faults}
    return tuple(
        Change(Verb.START, change.key, ended[change.key].ending)
        if change.key in ended and (change.verb is Verb.START or change.key.kind == KIND)
        else change
        for change in changes
    )
