"""The `stack` commands. `stack plan` and `stack apply` are a partial `plan` and `up`."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from forge.app import up as use_case
from forge.app.cluster_survey import ClusterSurvey
from forge.app.lab import LocatedLab, now, require_running
from forge.app.readiness.builds import NodeBuilds
from forge.app.readiness.single_look import Look, faults_ended_at
from forge.app.reconcile.desired import Note, load_desired_state
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.secrets import reason_mask
from forge.errors import ForgeError, UsageError
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.readiness.states import Verdict, judge
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Key, Owner, Plan, Recorded
from forge.stack.changes.step_drift import check_drift
from forge.stack.readiness.deleted_jobs import deleted_job_program
from forge.stack.readiness.objects import (
    FINISHED_AND_DELETED,
    ObjectStatus,
    Readiness,
    readiness,
    readiness_of,
)
from forge.threads import parallel_map
from praxis_frozen import Frozen

_MAX_WORKERS = 8


class StackSummary(Frozen):
    """A stack in forge.yaml and the clusters that use it."""

    name: str
    description: str
    steps: int
    clusters: tuple[str, ...]


def stacks(lab: LocatedLab) -> tuple[StackSummary, ...]:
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
    lab: LocatedLab, cluster: str | None, stack: str | None, note: Note, request: RunOptions = DEFAULTS
) -> PreparedPlan:
    """Plan the selected stacks' steps and their dependencies."""
    return use_case.plan(lab, note, _only_stacks(lab, cluster, stack, request))


def apply(
    lab: LocatedLab,
    cluster: str | None,
    stack: str | None,
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions = DEFAULTS,
) -> tuple[Plan, RunOutcome]:
    """Apply the selected stacks' steps and their dependencies."""
    part = _only_stacks(lab, cluster, stack, request)
    return use_case.up(lab, listener, cancel, part, "stack apply")


def _only_stacks(lab: LocatedLab, cluster: str | None, stack: str | None, request: RunOptions) -> RunOptions:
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
    lab: LocatedLab,
    cluster: str | None,
    stack: str | None,
    request: RunOptions = DEFAULTS,
    *,
    withholds: bool = True,
) -> tuple[ObjectStatus, ...]:
    """Return the readiness of each object that the selected stacks applied. Needs no forge.yaml.

    A workload that those objects own, such as an operator's, is listed too if it is not ready or has a
    warning. Raises UsageError FG0401 if the lab is not up, or OperationFailed if a cluster is unreachable.
    """
    state = lab.state()
    factories = request.factories(lab, state.owner)
    adapters = factories.adapters(state.runtime)
    records: dict[str, list[Recorded]] = {}
    for key in sorted(select_steps(tuple(state.resources), cluster, stack)):
        require_running(state, key.cluster)
        records.setdefault(str(key.cluster), []).append(state.resources[key])
    desired_state = None
    with suppress(ForgeError):
        desired_state, _ = load_desired_state(lab, state, factories, lambda _: None)
    desired = desired_state.resources if desired_state else {}
    clusters = desired_state.clusters if desired_state else {}
    look = Look(now(), faults_ended_at(state))

    def of_cluster(name: str) -> list[ObjectStatus]:
        builds = NodeBuilds(adapters, name, clusters.get(Key("cluster", name)), desired, state.resources)
        survey = ClusterSurvey(adapters, lab.state_dir, name, desired, builds, state.resources)
        return _object_statuses(survey, records[name], look)

    results = parallel_map(of_cluster, list(records), _MAX_WORKERS)
    held = {fault.uid: f"by {fault}" for fault in state.faults if fault.uid}
    found = [line for lines in results for line in lines]
    if any(line.reason for line in found):
        mask = reason_mask(lab, withholds=withholds)
        found = [replace(line, reason=mask(line.step.cluster, line.reason)) for line in found]
    return tuple(_mark_faulted(line, held) for line in found)


def _mark_faulted(line: ObjectStatus, held: Mapping[str, str]) -> ObjectStatus:
    """Return an object's status line, marked as faulted if a fault has stopped, killed or paused it.

    Kubernetes itself reports a workload with zero replicas as available.
    """
    reason = held.get(line.ref.uid)
    if reason is None or line.readiness is Readiness.GONE:
        return line
    return replace(line, readiness=Readiness.FAULTED, reason=reason)


def _object_statuses(survey: ClusterSurvey, steps: Sequence[Recorded], look: Look) -> list[ObjectStatus]:
    judged = survey.verdicts(steps, look)
    verdicts = {ref.identity: verdict for _, ref, verdict in judged}
    applied = []
    for step in steps:
        applied += [(step.key, ref, verdicts.get(ref.identity)) for ref in step.objects]
    lines = list(parallel_map(lambda one: _object_status(survey.lab, *one), applied, _MAX_WORKERS))
    lines = _excuse_deleted(lines, survey)
    listed = {line.ref.identity for line in lines}
    for key, ref, verdict in judged:
        if ref.identity not in listed and (verdict.reason or verdict.remark):
            lines.append(ObjectStatus(key, ref, *readiness_of(verdict)))
    return sorted(lines, key=lambda line: line.step)


def _excuse_deleted(lines: list[ObjectStatus], survey: ClusterSurvey) -> list[ObjectStatus]:
    """Return the status lines without those of missing objects whose step shows no drift.

    Such an object is missing on purpose, as when a later step has deleted it.
    """
    if all(line.readiness is not Readiness.GONE for line in lines):
        return lines
    records = {key: record for key, record in survey.records.items() if key.cluster == survey.cluster}
    checked = check_drift(
        survey.cluster,
        records,
        survey.desired,
        survey.lab,
        (),
        partial=True,
        all_records=survey.records.values(),
    )
    intact = {key for key, record in checked if record.fingerprint}
    return [line for line in lines if line.readiness is not Readiness.GONE or line.step not in intact]


def _object_status(lab: LabAdapters, key: Key, ref: ObjectRef, verdict: Verdict | None) -> ObjectStatus:
    """Return the line of `stack status` for one applied Kubernetes object.

    Unlike in `status`, a missing object, or a load balancer without an address, counts as not ready.
    """
    kube = lab.kube(str(key.cluster))
    instance = kube.get(*ref.address)
    if instance is None and ref.is_self_deleting:
        program = deleted_job_program(kube, lab.job_history(str(key.cluster)), ref, key)
        state, reason = readiness_of(judge(program))
        return ObjectStatus(key, ref, state, reason or FINISHED_AND_DELETED)
    state, reason = readiness(instance)
    if verdict is not None and instance is not None and (state.is_ok or verdict.reason):
        state, reason = readiness_of(verdict)
    return ObjectStatus(key, ref, state, reason)
