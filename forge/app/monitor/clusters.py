"""Read a cluster for the monitor: its workloads, and on request their addresses, events and logs.

The cluster's Secrets are read for masking after the text that may quote them, so that no new secret is
missed. In an `existing` cluster, only the lab's namespaces are read.
"""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial

from forge.app.adapters import namespaces
from forge.app.logs.pod_logs import stored_lines
from forge.app.masker import Masker
from forge.app.monitor.grace import Grace
from forge.app.monitor.missing import MISSING, LabFiles, Missing, MissingWorkloads
from forge.app.monitor.operands import other_verdicts
from forge.app.monitor.views import Details, ItemEvent, ItemHealth, LogTail
from forge.app.readiness.single_look import Look, acted_on_at, faults_ended_at, injections, restores
from forge.app.secrets import add_cluster_secrets, add_pod_values
from forge.app.workloads import unless_refused
from forge.plan.faults.records import FaultTarget, TargetType
from forge.plan.interfaces.host import LogLine
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.network.balanced_services import balanced_services
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Verdict
from forge.plan.resources import Driver, ForwardResource
from forge.plan.values import Desired, Key
from forge.stack.pods.pod_containers import containers_of, is_selected, workload_of
from forge.stack.pods.workload_fields import pod_selector
from forge.stack.readiness.objects import Readiness, program_of, readiness, readiness_of
from forge.state.model import State
from forge.threads import parallel_map
from praxis_frozen import Frozen

KINDS = {
    ("apps/v1", "Deployment"): "deployments.apps",
    ("apps/v1", "StatefulSet"): "statefulsets.apps",
    ("apps/v1", "DaemonSet"): "daemonsets.apps",
    ("batch/v1", "Job"): "jobs.batch",
    ("apps/v1", "ReplicaSet"): "replicasets.apps",
    ("v1", "Pod"): "pods",
}
_USUALLY_OWNED = ("ReplicaSet", "Pod")
"""Kubernetes kinds that usually belong to another workload.

The monitor lists an object of these kinds only if it has no owner, and a step has applied an object of its
kind.
"""
LOG_LINES = 200
_EVENTS = 20
_PODS_WITH_EVENTS = 3
_SECRETS_EVERY_S = 60.0
_PREVIOUS = " (previous run)"


class Workload(Frozen):
    """The health of one Kubernetes workload, as the monitor has read it.

    `ref` has no UID, and secrets in `reason` are not masked yet.
    """

    ref: ObjectRef
    health: ItemHealth
    summary: str
    reason: str = ""


class ClusterReader:
    """Reads one cluster for the web page. Its methods raise ForgeError if a request fails."""

    def __init__(self, name: str, adapters: LabAdapters, masker: Masker) -> None:
        self._name = name
        self._adapters = adapters
        self._masker = masker
        self._secrets_read: tuple[object, float] = (None, 0.0)
        self._last_log: object = None
        self._missing = MissingWorkloads(name, adapters)
        self._balancers: set[ObjectRef] = set()
        """The LoadBalancer Services seen so far, so that a deleted one can still be shown as missing."""

    def workloads(
        self, state: State, desired: Mapping[Key, Desired], files: LabFiles
    ) -> tuple[Workload, ...]:
        look = Look(time.time(), faults_ended_at(state))
        kube, driver = self._adapters.kube(self._name), self._adapters.clusters.driver(self._name)
        spaces = self._namespaces(state)
        applied = {ref.kind for ref in recorded_workloads(state, self._name)}
        usual = (
            ("Deployment",)
            if driver is Driver.EMBEDDED
            else ("Deployment", "StatefulSet", "DaemonSet", "Job")
        )
        objects = [
            one
            for (_, kind), resource in KINDS.items()
            if kind in usual or kind in applied
            for one in _list(kube, resource, spaces)
            if kind not in _USUALLY_OWNED or not one["metadata"].get("ownerReferences")
        ]
        all_pods = _list(kube, "pods", spaces)
        pods = _by_owner(all_pods)
        with self._masker.learning() as known:
            for one in objects:
                add_pod_values(known, one["spec"].get("template", one))
        started_at = acted_on_at(state, Key("cluster", self._name))
        grace = Grace(self._name, look.at, restores(state), injections(state), started_at)
        others = other_verdicts(self._adapters, state, self._name, desired, look)
        found: tuple[Workload, ...] = ()
        for one in objects:
            ref = ObjectRef.of(one)
            its_pods = pods.get(ref.identity[1:], ())
            targets = [workload_id(self._name, ObjectRef.of(part)) for part in (one, *its_pods)]
            own_look = Look(look.at, grace.restored_at(targets))
            verdict = others.pop(ref, None) or own_look.judge(program_of(one, its_pods))
            found += (_workload(one, its_pods, verdict, is_new=grace.covers((one, *its_pods), targets)),)
        services = _list(kube, "services", spaces)
        balancers = [one for service in services for one in _load_balancer(self._name, service, all_pods)]
        self._balancers.update(one.ref for one in balancers)
        # A CronJob has no health of its own, and so is shown only if it is missing.
        cron_jobs = [ref for ref in _recorded_objects(state, self._name) if ref.kind == "CronJob"]
        untiled = [*services, *(_list(kube, "cronjobs.batch", spaces) if cron_jobs else ())]
        listed = {one.ref.address for one in found} | {ObjectRef.of(one).address for one in untiled}
        expected = (*recorded_workloads(state, self._name), *self._balancers, *cron_jobs)
        absent = [ref for ref in expected if ref.address not in listed]
        for ref, missing in self._missing.among(absent, state, files).items():
            found += (_missing_workload(ref, missing),)
            others.pop(ref, None)
        found += tuple(balancers)
        for ref, verdict in others.items():
            if verdict.reason:
                live = None if verdict.is_down else unless_refused(partial(kube.get, *ref.address))
                is_new = live is not None and grace.covers([live], [workload_id(self._name, ref)])
                health = ItemHealth.STARTING if is_new else ItemHealth.FAILING
                found += (Workload(ref, health, verdict.state.value, verdict.reason),)
            elif verdict.remark and not verdict.is_judged:
                found += (Workload(ref, ItemHealth.UNKNOWN, verdict.state.value, verdict.remark),)
        seen, (before, at) = (state.generation, {one.reason for one in found}), self._secrets_read
        if seen != before or time.monotonic() - at > _SECRETS_EVERY_S:
            # A failure's reason may quote a secret. If the user may not read the Secrets, it cannot be masked
            # and is left out.
            if not unless_refused(lambda: self._learn_secrets(kube, spaces)):
                return tuple(replace(one, reason="") for one in found)
            self._secrets_read = seen, time.monotonic()
        # The Secrets are read in any case, because a service's log may quote them.
        return tuple(replace(one, reason="") for one in found) if self._masker.missing_inputs else found

    def details(self, state: State) -> Details:
        """Return the cluster's addresses, driver, nodes and latest warning events, for the details panel."""
        kube, spaces = self._adapters.kube(self._name), self._namespaces(state)
        access = self._adapters.clusters.access(self._name)
        exposed = [
            one for one in _list(kube, "services", spaces) if one["spec"].get("type") == "LoadBalancer"
        ]
        addresses = (
            ("API", self._masker.text(access.server)),
            ("Address pool", ", ".join(state.allocation.pool_of(self._name))),
            *(pair for service in exposed for pair in _service_addresses(service, inner=False)),
        )
        nodes = unless_refused(lambda: kube.select("nodes", "")) or ()
        facts = (
            ("Driver", self._adapters.clusters.driver(self._name).value),
            ("Context", access.context),
            *((f"Node {one['metadata']['name']}", _node_state(one)) for one in nodes),
        )
        events = [event for space in spaces for event in kube.select("events", space, fields="type=Warning")]
        return Details(addresses, facts, self._events(kube, events))

    def workload_details(self, ref: ObjectRef, forwards: Iterable[ForwardResource]) -> Details:
        """Return a workload's facts and events, and its addresses, with those of the *forwards* to it."""
        kube = self._adapters.kube(self._name)
        workload, pods = self._with_pods(kube, ref)
        template = workload["spec"].get("template", workload) if workload else {}
        labels = ((template.get("metadata") or {}).get("labels") or {}).items()
        services = [
            one
            for one in _list(kube, "services", [ref.namespace])
            if (selector := one["spec"].get("selector")) and selector.items() <= labels
        ]
        facts = (
            ("Namespace", ref.namespace),
            *(("Image", one["image"]) for one in (template.get("spec") or {}).get("containers", ())),
            *((f"Pod {pod['metadata']['name']}", _pod_state(pod)) for pod in pods),
        )
        events = [
            event
            for about in dict.fromkeys((ref, *map(ObjectRef.of, pods[:_PODS_WITH_EVENTS])))
            for event in kube.select(
                "events",
                ref.namespace,
                fields=f"involvedObject.kind={about.kind},involvedObject.name={about.name}",
            )
        ]
        addresses = tuple(pair for service in services for pair in _service_addresses(service, inner=True))
        names = {service["metadata"]["name"] for service in services}
        for forward in forwards:
            target = forward.target
            is_here = (target.cluster, target.namespace or kube.namespace) == (self._name, ref.namespace)
            if is_here and target.service in names:
                addresses += ((f"{forward.name} (forward)", forward.endpoint),)
        return Details(addresses, facts, self._events(kube, events))

    def log(self, ref: ObjectRef, source: str, tail: int = LOG_LINES) -> LogTail:
        """Return the last *tail* log lines of one of a workload's containers, with secrets masked.

        *source* names the container as `POD/CONTAINER`. An unknown *source* selects the first container of
        the newest pod that has a log.
        """
        self._require_inputs()
        kube = self._adapters.kube(self._name)
        pods = self._with_pods(kube, ref)[1]
        sources = dict(_containers(pods))
        if not sources:
            return LogTail(problem="No container of its pods has run yet." if pods else "It has no pod now.")
        source = source if source in sources else next(iter(sources))
        pod, container = sources[source]
        lines = kube.pod_log(
            ref.namespace, pod, container=container, tail=tail, previous=source.endswith(_PREVIOUS)
        )
        if (ref, lines) != self._last_log:
            self._learn_secrets(kube, [ref.namespace])
            self._last_log = ref, lines
        return LogTail(self._masker.log(lines), source, tuple(sources))

    def unmasked_logs(self, state: State, tail: int) -> list[list[LogLine]]:
        """Return the raw logs of all containers except those of Kubernetes itself.

        This also adds the Secrets of their namespaces to the masker, with which the caller must mask the
        lines.
        """
        kube = self._adapters.kube(self._name)
        containers = []
        for pod in _list(kube, "pods", self._namespaces(state)):
            if is_selected(self._name, pod, ()):
                containers += containers_of(self._name, pod)
        logs = parallel_map(lambda container: stored_lines(kube, container, tail, 0.0), containers, 4)
        self._learn_secrets(kube, {container.log.namespace for container in containers})
        self._require_inputs()
        return logs

    def _with_pods(self, kube: Kube, ref: ObjectRef) -> tuple[Object | None, Sequence[Object]]:
        """Fetch a workload and its pods, newest first. Return (None, ()) if the workload does not exist.

        The credentials in the pods' specs are added to the masker.
        """
        workload = kube.get(*ref.address) if (ref.api_version, ref.kind) in KINDS else None
        if workload is None:
            return None, ()
        selector = pod_selector(workload)
        listed = kube.find("pods", ref.namespace, selector=selector) if selector else (workload,)
        pods = [workload] if ref.kind == "Pod" else _by_owner(listed).get(ref.identity[1:], [])
        with self._masker.learning() as known:
            for pod in pods:
                add_pod_values(known, pod)
        return workload, sorted(pods, key=_created, reverse=True)

    def _events(self, kube: Kube, events: Iterable[Object]) -> tuple[ItemEvent, ...]:
        if self._masker.missing_inputs:
            return ()
        latest = sorted(events, key=_event_time, reverse=True)[:_EVENTS]
        self._learn_secrets(kube, {event["metadata"]["namespace"] for event in latest})
        return tuple(
            ItemEvent(_event_time(one), self._masker.text(_event_text(one)), one.get("type") == "Warning")
            for one in latest
        )

    def _require_inputs(self) -> None:
        if error := self._masker.missing_inputs:
            raise error.with_traceback(None)

    def _learn_secrets(self, kube: Kube, spaces: Iterable[str]) -> bool:
        found = self._masker.blank()
        try:
            add_cluster_secrets(found, kube, spaces)
        finally:
            self._masker.learn(found)
        return True

    def _namespaces(self, state: State) -> Sequence[str]:
        return namespaces(self._adapters, state, self._name) or (self._adapters.kube(self._name).namespace,)


def workload_id(cluster: str, ref: ObjectRef) -> str:
    return str(FaultTarget(TargetType.WORKLOAD, ref.name, cluster, ref.kind, ref.namespace))


def recorded_workloads(state: State, cluster: str) -> Iterator[ObjectRef]:
    """Return the workloads, Jobs and pods that the lab's steps have applied to a cluster."""
    return (ref for ref in _recorded_objects(state, cluster) if (ref.api_version, ref.kind) in KINDS)


def _recorded_objects(state: State, cluster: str) -> Iterator[ObjectRef]:
    for key, record in state.resources.items():
        if key.cluster == cluster:
            yield from record.objects


def _list(kube: Kube, resource: str, spaces: Iterable[str]) -> list[Object]:
    """List a resource in these namespaces, skipping those that the user may not read."""
    found = (unless_refused(partial(kube.select, resource, space)) for space in spaces)
    return [one for part in found for one in part or ()]


def _by_owner(pods: Iterable[Object]) -> dict[tuple[str, ...], list[Object]]:
    """Group pods by the kind, namespace and name of their workload."""
    groups: dict[tuple[str, ...], list[Object]] = {}
    for pod in pods:
        kind, name = workload_of(pod)
        groups.setdefault((kind, pod["metadata"]["namespace"], name), []).append(pod)
    return groups


def _workload(one: Object, pods: Sequence[Object], verdict: Verdict, *, is_new: bool) -> Workload:
    ref, status = ObjectRef.of(one), one.get("status") or {}
    state, reason = readiness(one) if one["metadata"].get("deletionTimestamp") else readiness_of(verdict)
    wanted = status.get("desiredNumberScheduled", one["spec"].get("replicas", 1))
    summary = f"{status.get('numberReady', status.get('readyReplicas', 0))}/{wanted}"
    if ref.kind == "Job":
        summary = {Readiness.READY: "complete", Readiness.FAILED: "failed"}.get(
            readiness(one, pods)[0], "running"
        )
    elif ref.kind == "Pod":
        summary = status.get("phase", "Pending").lower()
    if state is Readiness.PRESENT:
        return Workload(ref, ItemHealth.UNKNOWN, summary, reason)
    if state.is_ok or status.get("phase") == "Succeeded":
        return Workload(ref, ItemHealth.HEALTHY if wanted else ItemHealth.STOPPED, summary, reason)
    may_start = is_new or ref.kind == "Job"
    health = ItemHealth.STARTING if may_start and state is Readiness.WAITING else ItemHealth.FAILING
    return Workload(ref, health, summary, reason)


def _missing_workload(ref: ObjectRef, missing: Missing) -> Workload:
    if missing.doubt:
        return Workload(ref, ItemHealth.UNKNOWN, MISSING, f"it is gone, and {missing.doubt}")
    return Workload(ref, ItemHealth.FAILING, MISSING, f"it was deleted after {missing.applied_by} applied it")


def _load_balancer(cluster: str, service: Object, pods: Iterable[Object]) -> Iterator[Workload]:
    """Yield a Service if it is a load balancer with an address. It is healthy if a ready pod is behind it."""
    for balanced in balanced_services(cluster, [service]):
        if not balanced.addresses:
            continue
        ref, summary = ObjectRef.of(service), ", ".join(balanced.endpoints)
        if any(_serves(pod, service) for pod in pods):
            yield Workload(ref, ItemHealth.HEALTHY, summary)
        else:
            yield Workload(ref, ItemHealth.UNKNOWN, summary, "it selects no pod that is ready")


def _serves(pod: Object, service: Object) -> bool:
    selector = service["spec"].get("selector")
    if not selector or pod["metadata"]["namespace"] != service["metadata"]["namespace"]:
        return False
    return selector.items() <= (pod["metadata"].get("labels") or {}).items() and _is_ready(pod)


def _is_ready(pod_or_node: Object) -> bool:
    conditions = (pod_or_node.get("status") or {}).get("conditions") or ()
    return any((one["type"], one["status"]) == ("Ready", "True") for one in conditions)


def _containers(pods: Iterable[Object]) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield a label for each container log that exists, with the names of its pod and container."""
    for pod in pods:
        name, status = pod["metadata"]["name"], pod.get("status") or {}
        for one in (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ())):
            has_ended = bool((one.get("lastState") or {}).get("terminated"))
            if has_ended or "waiting" not in (one.get("state") or {}):
                yield f"{name}/{one['name']}", (name, one["name"])
            if has_ended:
                yield f"{name}/{one['name']}{_PREVIOUS}", (name, one["name"])


def _service_addresses(service: Object, *, inner: bool) -> Iterator[tuple[str, str]]:
    name, spec = service["metadata"]["name"], service["spec"]
    ports = ", ".join(
        f"{p['port']}/{p.get('protocol', 'TCP')}".removesuffix("/TCP") for p in spec.get("ports") or ()
    )
    for ingress in ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ():
        yield name, f"{ingress.get('ip') or ingress.get('hostname')}:{ports}"
    if inner and spec.get("clusterIP", "None") != "None":
        yield f"{name} (cluster IP)", f"{spec['clusterIP']}:{ports}"


def _node_state(node: Object) -> str:
    status = node.get("status") or {}
    is_ready = _is_ready(node)
    return (
        f"{'ready' if is_ready else 'not ready'}, {(status.get('nodeInfo') or {}).get('kubeletVersion', '')}"
    )


def _pod_state(pod: Object) -> str:
    status = pod.get("status") or {}
    restarts = sum(one.get("restartCount", 0) for one in status.get("containerStatuses", ()))
    return ", ".join(filter(None, (status.get("phase"), status.get("podIP"), f"{restarts} restarts")))


def _event_text(event: Object) -> str:
    about, count = event.get("involvedObject") or {}, event.get("count") or 1
    text = f"{about.get('kind')} {about.get('name')}: {event.get('message') or event.get('reason')}"
    return text if count == 1 else f"{text} ({count} times)"


def _event_time(event: Object) -> float:
    at = (event.get("series") or {}).get("lastObservedTime") or event.get("lastTimestamp")
    return datetime.fromisoformat(at).timestamp() if at else _created(event)


def _created(one: Object) -> float:
    return datetime.fromisoformat(one["metadata"]["creationTimestamp"]).timestamp()
