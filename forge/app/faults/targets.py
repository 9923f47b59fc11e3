"""Find the service, cluster or workload that a fault targets, and check that it can be injected there."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from forge.app.journal import Journal
from forge.app.systems.base import OWN_LAB, System
from forge.errors import UsageError
from forge.plan.facts import RuntimeFacts
from forge.plan.faults.records import (
    POD,
    FaultMode,
    FaultTarget,
    TargetType,
    parse,
)
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object
from forge.plan.values import Key, Phase
from forge.spec.compose.project import lab_name
from forge.state.model import State
from praxis_frozen import Frozen


class FaultContext(Frozen):
    """The journal and adapters that a fault command uses while it holds the lock."""

    journal: Journal
    host: Host
    adapters: resource_kind.LabAdapters
    note: Callable[[str], None]
    cancel: Cancel
    grace_s: float | None = None
    system: System = OWN_LAB

    @property
    def state(self) -> State:
        return self.journal.state

    def has_fault(self, name: str) -> bool:
        return any(fault.name == name for fault in self.state.faults)

    def apply_context(self, name: str) -> ApplyContext:
        def progress(text: str) -> None:
            self.note(f"{name}: {text}")

        return ApplyContext(self.host, self.state.owner, progress, self.cancel, self.adapters, RuntimeFacts)


def parse_target(name: str) -> FaultTarget:
    """Parse a fault target such as `db` or `CLUSTER/KIND/NAME`. Raises UsageError FG0780 if it is invalid.

    A Compose service name such as `my_db` is converted to the lab's name for it, `my-db`.
    """
    try:
        target = parse(name)
    except ValueError as error:
        raise UsageError(
            "FG0780",
            f"{name!r} is not a valid fault target",
            why=str(error),
            hint="list targets with `praxis-forge status` or `praxis-forge stack status`",
            changed=False,
        ) from error
    is_compose_name = "_" in target.name and target.type in (TargetType.SERVICE, TargetType.EITHER)
    return replace(target, name=lab_name(target.name)) if is_compose_name else target


def target_type(context: FaultContext, name: str) -> TargetType:
    """Return whether a fault's target is a service, a cluster, a node or a workload.

    Raises UsageError FG0780 for a service or a cluster that the lab does not have.
    """
    written = parse_target(name).type
    if written in (TargetType.WORKLOAD, TargetType.NODE):
        return written
    return TargetType(recorded_key(context, name).kind)


def recorded_key(context: FaultContext, name: str) -> Key:
    """Return the key of the lab's service or cluster that the user means by *name*.

    Raises UsageError FG0780 if the name is unknown or ambiguous, or FG0783 if it is that of a workload.
    """
    target = parse_target(name)
    if target.type is TargetType.WORKLOAD:
        why = "a workload or pod can be the peer only of another in its cluster"
        raise rejection(f"cannot impair the traffic of {name}", why, f"name its cluster, {target.cluster}")
    if target.type is TargetType.NODE:
        raise rejection(
            f"cannot impair the traffic with {name}", "a node cannot be a peer", "name its cluster"
        )
    parts = (TargetType.SERVICE, TargetType.CLUSTER) if target.type is TargetType.EITHER else (target.type,)
    keys = [
        Key.of(part.value, target.name)
        for part in parts
        if Key.of(part.value, target.name) in context.state.resources
    ]
    if not keys:
        raise _unknown_target(context, name)
    if len(keys) > 1:
        raise UsageError(
            "FG0780",
            f"{name!r} is both a service and a cluster",
            hint=f"write service/{target.name} or cluster/{target.name}",
            changed=False,
        )
    return keys[0]


def _unknown_target(context: FaultContext, name: str) -> UsageError:
    kinds = (TargetType.SERVICE, TargetType.CLUSTER)
    there = ", ".join(sorted(key.name for key in context.state.resources if key.kind in kinds)) or "none"
    return UsageError(
        "FG0780",
        f"{context.system} has no service or cluster called {name!r}",
        hint=f"available services and clusters: {there}; a workload is written CLUSTER/KIND/NAME",
        changed=False,
    )


def reject_other_fault(context: FaultContext, name: str, how: FaultMode, pod: str = "") -> None:
    """Raise UsageError FG0783 if the target already has a fault that conflicts with the new one.

    A fault may be repeated if it leaves the target in the same state and neither fault is limited to one pod.
    """
    for fault in context.state.faults:
        if fault.name == name and (fault.mode.outcome != how.outcome or fault.pod or pod):
            subject = f"its pod {fault.pod}" if fault.pod else "it"
            why = f"{subject} is {fault.mode.outcome} by `fault {fault.mode}`"
            raise rejection(f"cannot {how} {name}", why, f"run `praxis-forge fault restore {name}` first")


def rejection(what: str, why: str, hint: str = "") -> UsageError:
    return UsageError("FG0783", what, why=why, hint=hint, changed=False)


def require_own_cluster(context: FaultContext, key: Key, how: FaultMode) -> None:
    """Raise UsageError unless Forge created this cluster, and the cluster runs or already has a fault."""
    recorded = {key: context.state.resources[key]}
    live = context.adapters.clusters.observe(context.state.owner, {}, recorded).get(key)
    if live is None or (live.phase is not Phase.RUNNING and not context.has_fault(str(key))):
        raise not_running(str(key), "it does not exist" if live is None else f"it is {live.phase}")
    if live.kept:
        why = "it is an existing cluster, which Forge did not create"
        raise rejection(f"cannot {how} {key}", why, "stop individual workloads instead")


def find_workload(context: FaultContext, target: FaultTarget) -> Object:
    """Fetch the Kubernetes object of the workload or pod that a fault targets.

    If the target has no namespace, the namespaces in the lab's records are searched. Raises UsageError FG0780
    if the object is missing, or exists in several namespaces.
    """
    if Key("cluster", target.cluster) not in context.state.resources:
        raise _unknown_target(context, target.cluster)
    kube = context.adapters.kube(target.cluster)
    spaces = [target.namespace] if target.namespace else _namespaces(context.state, target)
    # A pod is usually created by a controller, so no record has its name. All of the lab's namespaces are
    # searched.
    if target.kind == POD and not target.namespace:
        spaces = sorted({*context.state.used_namespaces(target.cluster), kube.namespace})
    spaces = spaces or [kube.namespace]
    found = [kube.get(target.api_version, target.kind, space, target.name) for space in spaces]
    there = [instance for instance in found if instance is not None]
    if len(there) == 1:
        return there[0]
    names = ", ".join(str(replace(target, namespace=instance["metadata"]["namespace"])) for instance in there)
    listing = context.system.wording.lists_workloads
    raise UsageError(
        "FG0780",
        f"{target} was not found" if not there else f"{target} exists in several namespaces",
        why=""
        if there
        else f"cluster {target.cluster} has no {target.kind} {target.name} in {', '.join(spaces)}",
        hint=f"name one of {names}" if there else f"list workloads with: praxis-forge {listing}",
        changed=False,
    )


def _namespaces(state: State, target: FaultTarget) -> list[str]:
    """Return the namespaces where the lab created this workload."""
    records: Mapping[Key, object] = state.resources
    spaces = {
        ref.namespace: None
        for key in records
        if key.cluster == target.cluster
        for ref in state.resources[key].objects
        if (ref.kind, ref.name) == (target.kind, target.name)
    }
    return sorted(spaces)


def not_running(name: str, why: str) -> UsageError:
    return UsageError(
        "FG0781",
        f"cannot inject a fault into {name}",
        why=why,
        hint="start it first",
        changed=False,
    )
