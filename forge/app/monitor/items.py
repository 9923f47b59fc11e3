"""Turn the monitor's observations into the clusters, workloads and services that the web page shows.

This module does no I/O, and secrets in its texts are not masked yet.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from forge.app.monitor.clusters import Workload, recorded_workloads, workload_id
from forge.app.monitor.drift import Drift, item_of
from forge.app.monitor.forwards import LiveForward
from forge.app.monitor.missing import MISSING
from forge.app.monitor.polled_value import Result
from forge.app.monitor.services import NOT_CHECKED, LiveService
from forge.app.monitor.views import Item, ItemHealth, Run
from forge.plan.details import Mark
from forge.plan.faults.records import POD, FaultMode, TargetType
from forge.plan.network.host_ports import ALL_ADDRESSES, forward_binding, port_bindings
from forge.plan.values import Key, Phase, Verb
from forge.render import details
from forge.spec.model import EnvironmentSpec
from forge.stack.pods.pod_containers import SYSTEM_NAMESPACES
from forge.state.model import State
from praxis_frozen import Frozen

Verdict = tuple[ItemHealth, str, str]
"""An item's health, with a short summary and the reason for it."""
_MAY_RUN = (ItemHealth.HEALTHY, ItemHealth.STARTING, ItemHealth.UNKNOWN)


class LabObservations(Frozen):
    """Everything that the monitor has read about a lab, from which it makes the items of a snapshot.

    Attributes:
        spec: The contents of forge.yaml, or None if the file is invalid.
        state: The lab's recorded state, which is empty if the lab is down.
        drift: How the lab differs from forge.yaml, or None if that has not been read.
    """

    spec: EnvironmentSpec | None
    state: State
    run: Run | None
    services: Result[dict[Key, LiveService]]
    clusters: Mapping[str, Result[tuple[Workload, ...]]]
    drift: Drift | None
    forwards: Result[dict[Key, LiveForward]]

    def names(self, kind: str) -> list[str]:
        """Return the names of the lab's clusters or services, depending on *kind*.

        The names in forge.yaml come first, in its order, followed by those that are only in the state.
        """
        declared: list[str] = []
        if self.spec is not None:
            entries = self.spec.clusters if kind == "cluster" else self.spec.services
            declared = [entry.name for entry in entries]
        recorded = (key.name for key in self.state.resources if key.kind == kind)
        return list(dict.fromkeys((*declared, *recorded)))

    def action_on(self, item_id: str) -> str | None:
        """Return what a running command is doing to a resource, such as "create" or "remove", or None."""
        active = self.run.active if self.run else ()
        return next((action.verb for action in active if action.key == item_id), None)


def items(found: LabObservations) -> Iterator[Item]:
    """Yield each cluster, workload, load balancer, forward and service with its health and active faults.

    A fault's target is `faulted`. But if the fault leaves it running, as a delay does, a failure still shows,
    and its summary names the fault. A deleted target is failing too, except for a pod, which a kill deletes.
    """
    by_name = {fault.name: fault for fault in found.state.faults}
    by_target: dict[str, list[str]] = {}
    for one in found.state.faults:
        by_target.setdefault(str(one.target), []).append(one.name)
    listed = [*_clusters(found), *_services(found)]
    for item in (*listed, *_unlisted_targets(found, {item.id for item in listed})):
        names = tuple(by_target.get(item.id, ()))
        outcomes = dict.fromkeys(by_name[name].mode.outcome for name in names)
        fault = by_name.get(item.id)
        if fault is not None and (item.summary != MISSING or item.caption == POD):
            outcome = "killed" if fault.mode is FaultMode.KILL else fault.mode.outcome
            yield replace(
                item,
                health=ItemHealth.FAULTED,
                summary=f"one pod {outcome}" if fault.pod else outcome,
                reason="",
                faults=names,
                isolated=fault.mode is FaultMode.PARTITION,
            )
        elif names and item.health in _MAY_RUN and not item.has_ended:
            yield replace(item, health=ItemHealth.FAULTED, summary=", ".join(outcomes), faults=names)
        elif item.health is ItemHealth.FAILING:
            yield replace(item, summary=", ".join((item.summary, *outcomes)), faults=names)
        else:
            yield replace(item, faults=names)


def _unlisted_targets(found: LabObservations, listed: Collection[str]) -> Iterator[Item]:
    """Yield a web page item for each pod or node that is a fault's target and is not in *listed*.

    The page otherwise shows no nodes, and only a pod's workload.
    """
    for target in dict.fromkeys(fault.target for fault in found.state.faults):
        caption = "Node" if target.type is TargetType.NODE else target.kind
        if caption in (POD, "Node") and str(target) not in listed:
            parent = f"cluster/{target.cluster}"
            yield Item(
                str(target), "workload", target.name, ItemHealth.FAULTED, "", parent=parent, caption=caption
            )


def host_addresses(spec: EnvironmentSpec | None, state: State, item: Item) -> Iterator[tuple[str, str]]:
    """Yield (label, address) pairs for a cluster or service: published ports, forwards and lab IP."""
    ports = state.allocation.ports
    if item.kind == "service":
        for service in (one for one in (spec.services if spec else ()) if one.name == item.name):
            yield from ((f"Port {p.target}", p.endpoint) for p in port_bindings(service, ports) if p.host)
        yield "Lab network", state.allocation.addresses.get(item.name, "")
    elif item.kind == "forward":
        yield "Address", item.caption
    elif item.kind == "cluster" and spec:
        for cluster in (one for one in spec.clusters if one.name == item.name):
            yield from (
                (f"Port {p.container}", f"{p.bind_address or ALL_ADDRESSES}:{p.host}") for p in cluster.ports
            )
        for forward in spec.forwards:
            if forward.cluster == item.name and (local := forward_binding(forward, ports)).host:
                yield f"{forward.name} (forward)", local.endpoint


def _drift(found: LabObservations, item_id: str) -> tuple[str, ...]:
    return tuple(
        text if str(key) == item_id else f"{key}: {text}"
        for key, texts in (found.drift.found if found.drift else {}).items()
        if item_of(key) == item_id and key in found.state.resources
        for text in texts
    )


def _clusters(found: LabObservations) -> Iterator[Item]:
    for name in found.names("cluster"):
        item_id, result = f"cluster/{name}", found.clusters.get(name, Result())
        cluster = Item(item_id, "cluster", name, *_cluster(found, name, result), _drift(found, item_id))
        is_existing = found.spec and any(
            c.name == name and c.driver == "existing" for c in found.spec.clusters
        )
        yield replace(cluster, attached=not is_existing)
        yield from _workloads(found, cluster, result.value)
        yield from _forwards(found, cluster)


def _forwards(found: LabObservations, cluster: Item) -> Iterator[Item]:
    for forward in found.spec.forwards if found.spec else ():
        if forward.cluster == cluster.name:
            binding = forward_binding(forward, found.state.allocation.ports)
            yield _forward(
                found, Key("forward", forward.name), binding.endpoint if binding.host else "", cluster
            )
    # A forward that has left forge.yaml serves until the next `up`. Its record does not name its cluster.
    if cluster.name == found.names("cluster")[0]:
        declared = {forward.name for forward in found.spec.forwards} if found.spec else set()
        for key, live in (found.forwards.value or {}).items():
            if key.name not in declared:
                yield _forward(found, key, live.address, cluster)


def _forward(found: LabObservations, key: Key, address: str, cluster: Item) -> Item:
    live = (found.forwards.value or {}).get(key, LiveForward(None))
    drift = found.drift.found.get(key, ()) if found.drift and key in found.state.resources else ()
    verdict = _recorded_verdict(found, key) or _forward_verdict(found, live, address)
    is_old = live.is_old and key in found.state.resources
    return Item(
        str(key), "forward", key.name, *verdict, drift, parent=cluster.id, caption=address, is_old=is_old
    )


def _forward_verdict(found: LabObservations, live: LiveForward, address: str) -> Verdict:
    if live.problem is None:
        return ItemHealth.UNKNOWN, address, found.forwards.error or NOT_CHECKED
    if live.problem:
        return ItemHealth.FAILING, "not working", live.problem
    return ItemHealth.HEALTHY, address, ""


def _recorded_verdict(found: LabObservations, key: Key) -> Verdict | None:
    """Return the verdict on a resource that is changing, not created or stopped, and otherwise None."""
    record = found.state.resources.get(key)
    verb = found.action_on(str(key))
    if verb == Verb.REMOVE:
        return ItemHealth.REMOVING, "removing", ""
    if verb is not None:
        return ItemHealth.STARTING, "starting", ""
    if record is None:
        return ItemHealth.ABSENT, "not created", ""
    if record.stopped:
        return ItemHealth.STOPPED, _halted(found.state, key), ""
    return None


def _halted(state: State, key: Key) -> str:
    return "paused" if state.suspension and key in state.suspension.frozen else "stopped"


def _cluster(found: LabObservations, name: str, result: Result[tuple[Workload, ...]]) -> Verdict:
    if recorded := _recorded_verdict(found, Key("cluster", name)):
        return recorded
    if result.error:
        return ItemHealth.FAILING, "unreachable", result.error
    if found.run and any(action.key.partition("/")[2].startswith(f"{name}/") for action in found.run.active):
        return ItemHealth.STARTING, "applying", ""
    if result.value is None:
        return ItemHealth.UNKNOWN, "reading", ""
    return ItemHealth.HEALTHY, "running", ""


def _workloads(found: LabObservations, cluster: Item, live: tuple[Workload, ...] | None) -> Iterator[Item]:
    """Yield an item for each of a cluster's workloads, including applied ones that have been deleted.

    If the cluster could not be read, *live* is None and the items come from the lab's records.
    """
    unseen = ItemHealth.UNKNOWN, "unknown", "its cluster has not answered"
    record = found.state.resources.get(Key("cluster", cluster.name))
    if record and record.stopped:
        halted = _halted(found.state, record.key)
        unseen = ItemHealth.STOPPED, halted, f"its cluster is {halted}"
    workloads = {}
    if live is None:
        for ref in recorded_workloads(found.state, cluster.name):
            workloads[workload_id(cluster.name, ref)] = Workload(ref, *unseen)
    else:
        for one in live:
            workloads[workload_id(cluster.name, one.ref)] = one
    drift = {}
    if live is not None and found.drift is not None:
        for name, ref, step, is_deleted in found.drift.edited:
            if name == cluster.name:
                how = "deleted" if is_deleted else "modified"
                drift[workload_id(name, ref)] = (f"it was {how} outside Forge, after {step} applied it",)
    own = {ref.namespace for ref in recorded_workloads(found.state, cluster.name)}
    for item_id, one in sorted(workloads.items()):
        yield Item(
            item_id,
            "loadBalancer" if one.ref.kind == "Service" else "workload",
            one.ref.name,
            one.health,
            one.summary,
            one.reason,
            drift.get(item_id, ()),
            parent=cluster.id,
            caption=one.ref.kind,
            system=one.ref.namespace in SYSTEM_NAMESPACES and one.ref.namespace not in own,
        )


def _services(found: LabObservations) -> Iterator[Item]:
    for name in found.names("service"):
        key = Key("service", name)
        item = Item(str(key), "service", name, *_service(found, key), _drift(found, str(key)))
        is_declared = found.spec and any(
            s.name == name and s.network == "environment" for s in found.spec.services
        )
        on_lab_network = name in found.state.allocation.addresses or bool(is_declared)
        _, address = next(host_addresses(found.spec, found.state, item))
        live = (found.services.value or {}).get(key)
        if live is not None and live.endpoints:
            address = live.endpoints[0]
        is_read = found.services.value is not None and key in found.state.resources
        has_ended = is_read and (live is None or live.live.phase not in (Phase.RUNNING, Phase.STARTING))
        if has_ended and item.health is ItemHealth.FAILING:
            advice = f"`praxis-forge service start {name}` starts it"
            item = replace(item, reason="; ".join(filter(None, (item.reason, advice))))
        is_old = is_read and live is not None and live.is_old and found.action_on(item.id) is None
        yield replace(item, caption=address, attached=on_lab_network, has_ended=has_ended, is_old=is_old)


def _service(found: LabObservations, key: Key) -> Verdict:
    if recorded := _recorded_verdict(found, key):
        return recorded
    if found.services.value is None:
        return ItemHealth.UNKNOWN, "unknown" if found.services.error else "reading", found.services.error
    service = found.services.value.get(key)
    is_down = service is None or service.live.phase is Phase.STOPPED
    # While a command runs, the last observation may date from before the command started this service.
    if found.run and is_down:
        return ItemHealth.UNKNOWN, "reading", ""
    if service is None:
        return ItemHealth.FAILING, MISSING, "it was removed outside Forge"
    live = service.live
    if service.probe is not None and not service.probe.ok:
        return ItemHealth.FAILING, "unhealthy", service.probe.detail
    if live.mark is Mark.EXITED:
        return (
            ItemHealth.FAILING if service.why_down else ItemHealth.UNKNOWN,
            "exited with 0",
            details.EXITED,
        )
    if not service.why_down:
        return (
            ItemHealth.HEALTHY if service.is_judged else ItemHealth.UNKNOWN,
            live.phase.value,
            service.remark,
        )
    summaries = {Phase.STARTING: "restarting", Phase.FAILED: f"exited with {live.exit_code}"}
    # For a plain failure, the summary already has the exit code, and the engine's own words may add more.
    is_plain_failure = (
        live.phase is Phase.FAILED and live.mark is not Mark.REPEAT_FAILED and bool(live.exit_code)
    )
    summary = summaries.get(live.phase, live.phase.value)
    return (
        ItemHealth.FAILING,
        summary,
        details.detail_text(live.detail) if is_plain_failure else service.why_down,
    )
