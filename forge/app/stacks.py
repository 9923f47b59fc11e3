"""The `stack` commands. `stack plan` and `stack apply` are a partial `plan` and `up`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from forge.app import up as use_case
from forge.app.lab import Lab, require_running
from forge.app.reconcile.desired import Note, load_desired_state
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.errors import UsageError
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness import judge
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Key, Owner, Plan, Recorded
from forge.stack.conditions import current_pods
from forge.stack.deleted_jobs import deleted_job_program
from forge.stack.readiness import ObjectStatus, Readiness, has_pods, readiness, readiness_of
from forge.stack.workloads import pod_selector

_MAX_WORKERS = 8


@dataclass(frozen=True, slots=True)
class StackSummary:
    """A stack in forge.yaml and the clusters that use it."""

    name: str
    description: str
    steps: int
    clusters: tuple[str, ...]


def stacks(lab: Lab) -> tuple[StackSummary, ...]:
    """List the stacks in forge.yaml. Raises ConfigErrors."""
    spec = lab.load().environment.spec
    return tuple(
        StackSummary(
            name,
            stack.description or "",
            len(stack.steps),
            tuple(c.name for c in spec.clusters if name in c.stacks),
        )
        for name, stack in spec.stacks.items()
    )


def plan(
    lab: Lab, cluster: str | None, stack: str | None, note: Note, request: RunOptions = DEFAULTS
) -> PreparedPlan:
    """Plan the selected stacks' steps and their dependencies."""
    return use_case.plan(lab, note, _only_stacks(lab, cluster, stack, request))


def apply(
    lab: Lab,
    cluster: str | None,
    stack: str | None,
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions = DEFAULTS,
) -> tuple[Plan, RunOutcome]:
    """Apply the selected stacks' steps and their dependencies."""
    part = _only_stacks(lab, cluster, stack, request)
    return use_case.up(lab, listener, cancel, part, "stack apply")


def _only_stacks(lab: Lab, cluster: str | None, stack: str | None, request: RunOptions) -> RunOptions:
    state = lab.store.read()
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    desired_state, _ = load_desired_state(lab, state, factories, lambda _: None)
    return replace(request, only=select_steps(tuple(desired_state.resources), cluster, stack))


def select_steps(keys: Sequence[Key], cluster: str | None, stack: str | None) -> tuple[Key, ...]:
    """Select step keys by cluster and stack; None matches all. Raises UsageError FG0784 if none match."""
    steps = [key for key in keys if key.kind == "step"]
    here = [key for key in steps if cluster in (None, key.cluster)]
    found = tuple(key for key in here if stack in (None, stack_of(key)))
    if found:
        return found
    if stack is not None and here:
        there, what = sorted({stack_of(key) for key in here}), f"stack {stack!r} on cluster {cluster!r}"
    else:
        there = sorted({str(key.cluster) for key in steps})
        what = f"cluster {cluster!r} with stacks" if cluster is not None else "stack on a cluster"
    raise UsageError(
        "FG0784",
        f"there is no {what}",
        hint=f"available: {', '.join(there) or 'none'}",
        changed=False,
    )


def stack_of(key: Key) -> str:
    """Return the stack name in a step's key."""
    return key.name.split("/")[1].partition("~")[0]


def status(
    lab: Lab, cluster: str | None, stack: str | None, request: RunOptions = DEFAULTS
) -> tuple[ObjectStatus, ...]:
    """Return the readiness of each object that the selected stacks applied. Needs no forge.yaml.

    Raises UsageError FG0401 if the lab is not up, or OperationFailed if a cluster is unreachable.
    """
    state = lab.state()
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    keys = select_steps(tuple(state.resources), cluster, stack)
    records: dict[str, dict[Key, Recorded]] = {}
    for key in keys:
        require_running(state, key.cluster)
        records.setdefault(str(key.cluster), {})[key] = state.resources[key]
    with ThreadPoolExecutor(_MAX_WORKERS) as pool:
        results = pool.map(lambda name: tuple(_object_statuses(adapters, records[name])), records)
        held = {fault.uid: f"by {fault}" for fault in state.faults if fault.uid}
        return tuple(_mark_faulted(line, held) for lines in results for line in lines)


def _mark_faulted(line: ObjectStatus, held: Mapping[str, str]) -> ObjectStatus:
    """Mark a workload stopped by a fault, since Kubernetes reports zero replicas as available."""
    reason = held.get(line.ref.uid)
    if reason is None or line.readiness is Readiness.GONE:
        return line
    return replace(line, readiness=Readiness.FAULTED, reason=reason)


def _object_statuses(lab: LabAdapters, records: Mapping[Key, Recorded]) -> Iterator[ObjectStatus]:
    refs = [(key, ref) for key in sorted(records) for ref in records[key].objects]
    with ThreadPoolExecutor(_MAX_WORKERS) as pool:
        yield from pool.map(lambda pair: _object_status(lab, *pair), refs)


def _object_status(lab: LabAdapters, key: Key, ref: ObjectRef) -> ObjectStatus:
    kube = lab.kube(str(key.cluster))
    instance = kube.get(ref.api_version, ref.kind, ref.namespace, ref.name)
    if instance is None and ref.is_self_deleting:
        program = deleted_job_program(kube, lab.job_history(str(key.cluster)), ref, key)
        state, reason = readiness_of(judge(program))
        return ObjectStatus(key, ref, state, reason or "deleted after finishing")
    found = readiness(instance)
    if instance is not None and not found[0].is_ok and has_pods(ref):
        found = readiness(instance, _pods(kube, ref.namespace, instance))
    return ObjectStatus(key, ref, *found)


def _pods(kube: Kube, namespace: str, instance: Object) -> tuple[Object, ...]:
    selector = pod_selector(instance)
    if not selector:
        return ()
    sets, pods = (kube.find(what, namespace, selector=selector) for what in ("replicasets", "pods"))
    return current_pods(instance, sets, pods)
