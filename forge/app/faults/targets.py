"""Check a fault's target, and prepare the action that injects the fault."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from forge.app.faults import workloads
from forge.app.faults.network import ALL_TRAFFIC, TrafficOptions, network_fault
from forge.app.lab import Lab, now
from forge.app.reconcile.journal import Journal
from forge.app.reconcile.link_sync import LinkSync, unsupported_paths
from forge.errors import UsageError
from forge.plan.facts import RuntimeFacts
from forge.plan.faults import (
    API_VERSION,
    Fault,
    FaultMode,
    FaultTarget,
    TargetType,
    Traffic,
    parse,
)
from forge.plan.impairment import CUT, Impairment
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object
from forge.plan.resources import Driver
from forge.plan.runtimes import traits_of
from forge.plan.values import PAUSED, Key, Phase
from forge.state.model import State


@dataclass(frozen=True, slots=True)
class FaultContext:
    """The journal and adapters that a fault command uses while it holds the lock."""

    journal: Journal
    host: Host
    adapters: resource_kind.LabAdapters
    note: Callable[[str], None]
    cancel: Cancel
    grace_s: float = 10.0

    @property
    def state(self) -> State:
        return self.journal.state

    def apply_context(self, name: str) -> ApplyContext:
        def progress(text: str) -> None:
            self.note(f"{name}: {text}")

        return ApplyContext(self.host, self.state.owner, progress, self.cancel, self.adapters, RuntimeFacts)


def parse_target(name: str) -> FaultTarget:
    try:
        return parse(name)
    except ValueError as error:
        raise UsageError(
            "FG0780",
            f"{name!r} is not a valid fault target",
            why=str(error),
            hint="list targets with `praxis-forge status` or `praxis-forge stack status`",
            changed=False,
        ) from error


Injection = tuple[Fault, Callable[[Fault], None]]
"""A fault to record, and the action that injects it."""


def whole_injections(
    lab: Lab, context: FaultContext, names: Sequence[str], how: FaultMode
) -> list[Injection]:
    """Validate faults that name no traffic. A service is partitioned by cutting it off from each peer."""
    services = []
    injections = []
    for name in dict.fromkeys(names):
        is_cut = how is FaultMode.PARTITION and parse_target(name).type is not TargetType.WORKLOAD
        if is_cut and recorded_key(context, name).kind == TargetType.SERVICE:
            services.append(name)
        else:
            injections.append(prepare_injection(context, name, how))
    if services:
        injections += network_injections(lab, context, services, how, ALL_TRAFFIC, CUT)
    return injections


def prepare_injection(context: FaultContext, name: str, how: FaultMode) -> Injection:
    """Validate one target and return the action that injects its fault."""
    target = parse_target(name)
    if target.type is TargetType.WORKLOAD:
        return _workload_injection(context, target, how)
    key = recorded_key(context, name)
    if key.kind == TargetType.SERVICE:
        return _service_injection(context, key, how)
    return _cluster_injection(context, key, how)


def network_injections(
    lab: Lab,
    context: FaultContext,
    names: Sequence[str],
    how: FaultMode,
    options: TrafficOptions,
    impairment: Impairment,
) -> list[Injection]:
    """Validate the faults. The last action applies them all, so that a side is cut off at once."""
    state = context.state
    ends = [Key("service", name) for name in state.allocation.addresses]
    ends += [
        k
        for k in state.resources
        if k.kind == "cluster" and context.adapters.clusters.driver(k.name) is not Driver.EXISTING
    ]
    ends = sorted(state.resources.keys() & ends)
    targets, peers = (
        sorted({recorded_key(context, name) for name in side}) for side in (names, options.peers)
    )
    asked = (Traffic(target, tuple(peers), options.direction, impairment) for target in targets)
    new = [network_fault(how, traffic, ends, now()) for traffic in asked]
    paths = {str(fault): fault.traffic.paths for fault in new if fault.traffic}
    shapes_in_kernel = traits_of(state.runtime).shapes_in_kernel
    if shapes_in_kernel:
        error = unsupported_paths(paths, lab.load().environment, context.host)
        if error is not None:
            raise error
    for own in paths.values():
        context.adapters.links.prepare(own)
    kinds = {frozenset((sender.kind, receiver.kind)) for own in paths.values() for sender, receiver in own}
    if not shapes_in_kernel and frozenset(("service", "cluster")) in kinds:
        context.note(
            "warning: the embedded runtime impairs only what a service sends to a cluster, and the replies"
        )

    def act(fault: Fault) -> None:
        if fault.name == new[-1].name:
            LinkSync(context.journal, context.adapters).apply((*targets, *(peers or ends)))

    return [(fault, act) for fault in new]


def recorded_key(context: FaultContext, name: str) -> Key:
    """Find a service or cluster. Raises UsageError FG0780, or FG0783 for a workload."""
    target = parse_target(name)
    if target.type is TargetType.WORKLOAD:
        why = "faults of the network lie between clusters and services"
        raise refusal(f"cannot impair the traffic of {name}", why, f"name its cluster, {target.cluster}")
    parts = (TargetType.SERVICE, TargetType.CLUSTER) if target.type is TargetType.EITHER else (target.type,)
    keys = [
        Key(part.value, target.name)
        for part in parts
        if Key(part.value, target.name) in context.state.resources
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
        f"this lab has no service or cluster called {name!r}",
        hint=f"available services and clusters: {there}; a workload is written CLUSTER/KIND/NAME",
        changed=False,
    )


def _has_fault(context: FaultContext, name: str) -> bool:
    return any(fault.name == name for fault in context.state.faults)


def _check_supported(context: FaultContext, name: str, how: FaultMode) -> None:
    """Raise UsageError FG0783 if the fault does not apply to this type of target, or to its active fault."""
    is_cluster = parse(name).type is TargetType.CLUSTER
    if how is FaultMode.PARTITION and not is_cluster:
        hint = f"name its cluster, or run `praxis-forge fault pause {name}`"
        raise refusal(f"cannot partition {name}", "only a cluster or a service can be cut off", hint)
    if how is FaultMode.PAUSE and is_cluster:
        hint = f"run `praxis-forge fault partition {name}`, or pause individual workloads"
        raise refusal(f"cannot pause {name}", "`fault pause` supports only services and workloads", hint)
    for fault in context.state.faults:
        if fault.name == name and fault.mode.outcome != how.outcome:
            why = f"it is {fault.mode.outcome} by `fault {fault.mode}`"
            raise refusal(f"cannot {how} {name}", why, f"run `praxis-forge fault restore {name}` first")


def refusal(what: str, why: str, hint: str) -> UsageError:
    return UsageError("FG0783", what, why=why, hint=hint, changed=False)


def _service_injection(context: FaultContext, key: Key, how: FaultMode) -> Injection:
    _check_supported(context, str(key), how)
    instance = context.host.inspect_service(key, context.state.resources[key].name)
    live = (Phase.RUNNING,) if how is FaultMode.PAUSE else (Phase.RUNNING, Phase.STARTING)
    runs = instance is not None and instance.phase in live
    is_repeated = how is not FaultMode.PAUSE or (instance is not None and instance.detail == PAUSED)
    if not runs and not (is_repeated and _has_fault(context, str(key))):
        raise not_running(
            str(key), f"it is {instance.phase}" if instance is not None else "it does not exist"
        )

    def act(_: Fault) -> None:
        context.journal.mark_stopped(key)
        if instance is not None and runs and how is FaultMode.PAUSE:
            context.host.pause_service(instance)
        elif instance is not None and runs:
            context.host.stop_service(instance, 0.0 if how is FaultMode.KILL else context.grace_s)

    return Fault(str(key), how, now()), act


def _cluster_injection(context: FaultContext, key: Key, how: FaultMode) -> Injection:
    _check_supported(context, str(key), how)
    if how is FaultMode.KILL:
        raise UsageError(
            "FG0783",
            f"{key} can be stopped, not killed",
            why="`fault kill` supports only services and workloads",
            hint=f"run `praxis-forge fault stop {key.name}`, or kill individual workloads",
            changed=False,
        )
    recorded = {key: context.state.resources[key]}
    live = context.adapters.clusters.observe(context.state.owner, {}, recorded).get(key)
    if live is None or (live.phase is not Phase.RUNNING and not _has_fault(context, str(key))):
        raise not_running(str(key), "it does not exist" if live is None else f"it is {live.phase}")
    if live.kept:
        raise UsageError(
            "FG0783",
            f"cannot {how} {key}",
            why="it is an existing cluster, which Forge did not create",
            hint="stop individual workloads instead",
            changed=False,
        )

    def act(_: Fault) -> None:
        if how is FaultMode.PARTITION:
            context.adapters.clusters.set_partitioned(key.name, partitioned=True)
        else:
            context.journal.mark_stopped(key)
            context.adapters.clusters.stop(key, context.state.resources[key].name)

    return Fault(str(key), how, now()), act


def _workload_injection(context: FaultContext, target: FaultTarget, how: FaultMode) -> Injection:
    if Key("cluster", target.cluster) not in context.state.resources:
        raise _unknown_target(context, target.cluster)
    kube = context.adapters.kube(target.cluster)
    instance = _find_workload(context, target, kube)
    meta = instance["metadata"]
    name = str(replace(target, namespace=meta["namespace"]))
    _check_supported(context, name, how)
    if how is FaultMode.PAUSE and context.adapters.clusters.driver(target.cluster) is Driver.EXISTING:
        why = f"{target.cluster} is an existing cluster, whose nodes Forge cannot reach"
        raise refusal(f"cannot pause {name}", why, "stop or kill the workload instead")
    count = workloads.replicas(instance)
    if not count and not _has_fault(context, name):
        raise not_running(name, "it has 0 replicas")

    def act(fault: Fault) -> None:
        workloads.inject(fault, context.apply_context(name))

    return Fault(name, how, now(), count, meta["uid"], workloads.generation(instance)), act


def _find_workload(context: FaultContext, target: FaultTarget, kube: Kube) -> Object:
    """Fetch a workload from its given or recorded namespace. Raises UsageError FG0780."""
    spaces = (
        [target.namespace] if target.namespace else _namespaces(context.state, target) or [kube.namespace]
    )
    found = [kube.get(API_VERSION, target.kind, space, target.name) for space in spaces]
    there = [instance for instance in found if instance is not None]
    if len(there) == 1:
        return there[0]
    names = ", ".join(str(replace(target, namespace=instance["metadata"]["namespace"])) for instance in there)
    raise UsageError(
        "FG0780",
        f"{target} was not found" if not there else f"{target} exists in several namespaces",
        why=""
        if there
        else f"cluster {target.cluster} has no {target.kind} {target.name} in {', '.join(spaces)}",
        hint=f"name one of {names}" if there else "list workloads with: praxis-forge stack status",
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
