"""The `step` resource kind: plan, apply and remove the steps of a cluster's stacks.

A step's fingerprint (forge/stack/changes/fingerprint.py) is empty until every value it reads exists;
`resolve` then computes it. A changed step is run again in place, never replaced.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from forge.durations import seconds
from forge.errors import ForgeError, OperationFailed, ToolMissing, UsageError
from forge.plan.causes import Reason
from forge.plan.details import Mark
from forge.plan.interfaces.resource_kind import (
    ApplyContext,
    ApplyIntent,
    ApplyResult,
    LabAdapters,
    PlanContext,
)
from forge.plan.objects import CommandEdit
from forge.plan.resources import Driver, StepResource
from forge.plan.step_traits import (
    copies_an_object,
    has_passed,
    only_waits,
    runs_a_command,
    uses_programs,
)
from forge.plan.values import Change, Desired, Key, Observed, Phase, Recorded, Verb
from forge.spec.model import Cluster, Environment
from forge.spec.rules.template_uses import is_skipped
from forge.spec.stacks import ForEachStep, Step
from forge.stack.changes.command_edits import EditWatch, awaited_steps
from forge.stack.changes.fingerprint import fingerprint
from forge.stack.changes.step_drift import check_drift, checked_edit_of, undone_deletion
from forge.stack.exec.commands import first_captures
from forge.stack.exec.undo import is_lost, run_undos, undo_replaced
from forge.stack.expand import expand_resource
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.foreign_data import noting_new_objects
from forge.stack.order.dependencies import reruns
from forge.stack.order.flatten import flatten, keys_before
from forge.stack.patches.around_steps import PatchKeeper
from forge.stack.prune import prune, remove_all
from forge.stack.readiness.deleted_jobs import LookupWithDeletedJobs
from forge.stack.run import run
from forge.stack.template import scope

KIND: Final = "step"
_CHANGED_STACKS = "changed stacks"
"""An entry of `ApplyContext.cache`. Its other keys are the names of clusters, which have no space."""
_MARGIN_S = 60.0
"""Seconds added to a step's own timeout, to allow for rendering, connecting and applying."""


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the desired state of every step.

    Raises UsageError FG0790 if a step must run on nodes, and its cluster is not a KIND cluster.
    """
    steps, clusters = flatten(spec, context.files), {c.name: c for c in spec.spec.clusters}
    for key, step in steps:
        _require_nodes(key, step, clusters[step.cluster], context)
    return tuple(_desired(key, step, spec, context, strict=False) for key, step in steps)


def _require_nodes(key: Key, resource: StepResource, cluster: Cluster, context: PlanContext) -> None:
    driver = "embedded" if _is_embedded(cluster, context) else cluster.driver
    on_nodes = [leaf for leaf in resource.step.leaves() if leaf.runs_on_nodes()]
    if driver in (None, "kind") or all(is_skipped(leaf, resource.stack, cluster) for leaf in on_nodes):
        return
    if not is_skipped(resource.step, resource.stack, cluster):
        raise UsageError(
            "FG0790",
            f"{key} cannot run on nodes",
            why=f"`nodes` needs a KIND cluster, and cluster {cluster.name!r} is {driver}",
            hint="use --runtime docker, or leave the step out for this cluster with `when`",
            changed=False,
        )


def resolve(spec: Environment, context: PlanContext, planned: Desired) -> Desired:
    """Compute the step's final fingerprint. Raises ForgeError if an input cannot be rendered or read."""
    return _desired(planned.key, _resource_of(planned), spec, context, strict=True)


def _resource_of(desired: Desired) -> StepResource:
    if not isinstance(desired.resource, StepResource):
        raise TypeError(f"{desired.key} is not a step")
    return desired.resource


def _desired(
    key: Key, step: StepResource, spec: Environment, context: PlanContext, *, strict: bool
) -> Desired:
    """Build the step's desired state. Unless `strict`, a missing input leaves the fingerprint empty."""
    resource = _with_scope(step, spec, context)
    name, digest = "", ""
    try:
        if context.files is not None:
            digest = fingerprint(resource, context.files.within(resource.root))
            name = _target(resource)
    except ForgeError:
        if strict:
            raise
    return Desired(
        key=key,
        name=name,
        fingerprint=digest,
        resource=resource,
        in_place=True,
        always_runs=reruns(step.step),
        timeout_s=_time_limit_s(step.step),
        captures_secrets=any(leaf.captures_secret() for leaf in step.step.leaves()),
    )


def _time_limit_s(step: Step) -> float:
    """Return the seconds that all attempts of a step may take, plus a margin, or 0 without a timeout."""
    return 0.0 if step.timeout is None else seconds(step.timeout) * (1 + step.retries) + _MARGIN_S


def _with_scope(step: StepResource, spec: Environment, context: PlanContext) -> StepResource:
    clusters = {c.name: c for c in spec.spec.clusters}
    cluster = clusters[step.cluster]
    names = [step.cluster, *(name for name in clusters if name != step.cluster)]
    return replace(
        step,
        scope=scope(spec, context.facts, cluster, step.stack),
        root=spec.spec.root,
        contexts={name: spec.spec.context_of(clusters[name]) for name in names},
        embedded=_is_embedded(cluster, context),
        cluster_steps=lambda: _cluster_steps(step, spec, context),
        key=context.key,
        allows_unchecked_rules=cluster.allow_unchecked_rules,
    )


def _cluster_steps(step: StepResource, spec: Environment, context: PlanContext) -> tuple[StepResource, ...]:
    found = (other for _, other in flatten(spec, context.files) if other.cluster == step.cluster)
    return tuple(_with_scope(other, spec, context) for other in found)


def _is_embedded(cluster: Cluster, context: PlanContext) -> bool:
    return (cluster.driver or context.traits.driver) == Driver.EMBEDDED


def _target(resource: StepResource) -> str:
    """Return the first file that a step writes, or "" if it writes none or is a for-each."""
    if isinstance(resource.step, ForEachStep):
        return ""
    files = (path for rendered in expand_resource(resource) for path in rendered.step.output_files().values())
    return next(files, "")


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    """Run one step, prune what it created earlier and has stopped declaring, and return its result."""
    resource = _resource_of(desired)
    view = _view(resource, context)
    identity = view.kube.identity()
    if has_passed(desired, observed) and _cannot_repeat(resource, view, context):
        return ApplyResult(identity)
    if desired.name:
        context.intend(ApplyIntent(identity))  # record the cluster, so a failed step's file is cleaned up
    first_captures(resource.cluster, context)  # before this step replaces its record
    has_undone = undo_replaced(resource, view, context)
    patches = PatchKeeper(desired.key, resource, view, context)
    has_undone |= patches.before_run(is_edited=_is_edited(desired, observed, context))
    if has_undone and (uses_programs(desired) or only_waits(desired)):
        context.restart_readers(desired.key, context.progress)
    elif has_undone:
        context.note_stray_writes(desired.key)
    watches = _watch_edits(desired, view, context) if runs_a_command(desired) else {}
    context = replace(context, is_untouched=_untouched_check(change, desired, observed, context))
    with noting_new_objects(resource.cluster, context):
        done = run(str(desired.key), resource, context, view, identity, recreate=change.verb is Verb.REPLACE)
    patches.after_run(done)
    edits: tuple[CommandEdit, ...] = ()
    for cluster, watch in watches.items():
        # The command may have restarted the API server, and must not run again for that.
        with suppress(OperationFailed):
            edits += watch.edits(done.objects if cluster == resource.cluster else ())
    wanted = {ref.identity for ref in done.objects}
    dropped = ApplyIntent(
        identity,
        tuple(ref for ref in (*context.previous, *done.detached) if ref.identity not in wanted),
        tuple(r for r in context.installed if view.namespaces.recorded(r) not in done.releases),
        tuple(output for output in context.outputs if output not in done.outputs),
    )
    left = prune(desired.key, dropped, resource, view, context)
    if done.captures or done.outputs or any(leaf.RUNS_COMMAND for leaf in resource.step.leaves()):
        del context.cache[resource.cluster]  # later steps may now render differently
    return ApplyResult(
        identity,
        desired.fingerprint,
        done.captures,
        done.objects,
        done.releases,
        done.expires_at,
        done.outputs,
        left,
        edits,
    )


def _is_edited(desired: Desired, observed: Observed | None, context: ApplyContext) -> bool:
    """Whether a step differs from every step that its cluster has had, and has not merely moved."""
    if observed is not None and observed.fingerprint == desired.fingerprint:
        return False
    others = (
        record
        for key, record in context.records().items()
        if key.cluster == desired.key.cluster and key != desired.key
    )
    return all(record.fingerprint != desired.fingerprint for record in others)


def _untouched_check(
    change: Change, desired: Desired, observed: Observed | None, context: ApplyContext
) -> Callable[[], bool]:
    """Return `ApplyContext.is_untouched` for a step, and remember if the step changes its stack."""
    key = desired.key
    stack = key.name.rpartition("/")[0]
    changed_stacks: set[str] = context.cache.setdefault(_CHANGED_STACKS, set())
    is_same = observed is not None and observed.fingerprint == desired.fingerprint
    is_finished = observed is not None and (observed.phase is Phase.PRESENT or observed.mark is Mark.PENDING)
    if change.verb is not Verb.UPDATE or change.has(Reason.RERUNS_HOOK) or not (is_same and is_finished):
        changed_stacks.add(stack)

    def is_untouched() -> bool:
        if stack in changed_stacks:
            return False
        # The plan could not look for drift if the cluster was stopped.
        records = {one: record for one, record in context.records().items() if one.cluster == key.cluster}
        steps = {one: record for one, record in records.items() if one.kind == KIND}
        checked = check_drift(
            str(key.cluster), steps, context.desired, context.lab, (), all_records=context.records().values()
        )
        return dict(checked).get(key) == steps[key]

    return is_untouched


def _watch_edits(desired: Desired, view: ClusterView, context: ApplyContext) -> dict[str, EditWatch]:
    """Start watching which Kubernetes objects an `exec` step's command changes, by cluster.

    This covers the step's own cluster, and each cluster whose steps it waits for. A cluster whose objects
    cannot be read is left out.
    """
    resource = _resource_of(desired)
    earlier = awaited_steps(desired.key, context.desired)
    earlier[resource.cluster] = keys_before(desired.key, view.steps)
    watches = {}
    for cluster, steps in earlier.items():
        # The objects may be unreadable until the command has run, so a failed read must not prevent it. Its
        # edits in that cluster are then not recorded.
        with suppress(OperationFailed):
            kube = view.kube if cluster == resource.cluster else context.kube(cluster)
            watches[cluster] = EditWatch(kube, desired.key, steps, context.records(), resource.key)
    return watches


def _cannot_repeat(resource: StepResource, view: ClusterView, context: ApplyContext) -> bool:
    if isinstance(resource.step, ForEachStep):
        return False
    lookup = LookupWithDeletedJobs(view, resource.cluster, context.records())
    return any(rendered.step.cannot_repeat(lookup) for rendered in expand_resource(resource))


def _view(resource: StepResource, context: ApplyContext) -> ClusterView:
    """Return the cached `ClusterView` of the step's cluster, or a new one if it may be out of date.

    A new one is made if the step's templates read runtime values, such as captures, because the steps of any
    cluster may have changed them.
    """
    if resource.cluster not in context.cache or resource.reads or resource.sources:
        kube = context.kube(resource.cluster)
        context.cache[resource.cluster] = ClusterView(
            resource, context.lab, kube, context.records(), context.cancel
        )
    view: ClusterView = context.cache[resource.cluster]
    return view


def has_drifted(
    key: Key,
    records: Mapping[Key, Recorded],
    desired: Mapping[Key, Desired],
    lab: LabAdapters,
    held: Collection[str],
) -> bool:
    record = records[key]
    # This check sees one record at a time. The objects that this step's command changed therefore count as
    # drifted in their own steps, which were applied again. So the command must run again too.
    if record.edits or undone_deletion(key, records, desired, lab):
        return True
    return dict(check_drift(str(key.cluster), {key: record}, desired, lab, held)) != {key: record}


def is_outdated_by_others(desired: Desired, lab: LabAdapters) -> bool:
    if not copies_an_object(desired):
        return False
    try:
        return bool(checked_edit_of(_resource_of(desired), lab, only_rechecked=True))
    except ForgeError:
        return True  # the step runs, and so retries or reports what has failed


def prune_leftovers(key: Key, left: ApplyIntent, context: ApplyContext, stopped_at: Desired | None) -> bool:
    left = replace(left, releases=tuple(r for r in left.releases if r in context.installed))
    if stopped_at is not None:
        last = _resource_of(stopped_at)
        return prune(key, left, last, _view(last, context), context) is None
    remove_all(key, left, context)
    return True


def remove(observed: Observed, context: ApplyContext) -> None:
    """Remove the step's Helm releases, its outputs and the objects that it was the last to apply.

    Its undo commands run too. If the cluster that held its objects is gone, only those commands run.
    """
    if observed.needs_lab and is_lost(str(observed.key.cluster), observed.id, context):
        run_undos(context.outputs, context)  # the rest goes with the cluster
        return
    remove_all(
        observed.key, ApplyIntent(observed.id, context.previous, context.installed, context.outputs), context
    )


def missing_tool(
    spec: Environment, find: Callable[[str], str | None], among: Collection[Key] | None = None
) -> ToolMissing | None:
    """Return an error for the first required command that *find* cannot locate, or None.

    Checked at plan time, before anything changes. `among` limits the check to those steps.
    """
    for program, where in tools(spec, among).items():
        if find(program) is None:
            return ToolMissing(
                "FG0741",
                f"the command {program!r} is missing",
                why=f"{where} runs it, and it is not on PATH",
                hint="install it, or use a step type that needs no command, such as `manifest`",
                changed=False,
            )
    return None


def tools(spec: Environment, among: Collection[Key] | None = None) -> Mapping[str, str]:
    """Map each program that the steps need on PATH to the key of the first step that runs it.

    Steps whose `when` is already known to be false are left out.
    """
    found: dict[str, str] = {}
    clusters = {c.name: c for c in spec.spec.clusters}
    for key, resource in flatten(spec):
        if (among is None or key in among) and not is_skipped(
            resource.step, resource.stack, clusters[resource.cluster]
        ):
            for program in (one for leaf in resource.step.leaves() for one in leaf.programs()):
                found.setdefault(program, str(key))
    return found
