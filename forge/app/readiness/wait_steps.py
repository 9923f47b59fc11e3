"""Find the last `wait` step of each custom resource, which says what ready means for it.

A lab may also wait for a transient state, such as `Pending`, which a later step ends. Forge cannot tell that
from the steps alone. So if other steps follow a wait, its condition is required only after a whole run has
ended with that condition still true.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from threading import Event

from forge.app.workloads import ref_of, unless_refused
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Recorded
from forge.stack.changes.step_drift import steps_of
from forge.stack.expand import rendered_so_far
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.inventory import Identity
from forge.stack.readiness.conditions import InvalidCondition, parse_condition
from forge.stack.readiness.custom_resources import AwaitedState
from forge.stack.step import StepType
from praxis_frozen import Frozen


class LastWait(Frozen):
    """The last `wait` step on a custom resource, whose condition defines when that resource is ready.

    Attributes:
        is_met: True if the resource met the condition when it was read.
        is_applied: True if a step applied the resource, and False if a command or an operator created it.
        followers: The later steps in the cluster that do more than wait, and so may make the condition false
            again.
    """

    step: Key
    ref: ObjectRef
    state: AwaitedState
    is_met: bool
    is_applied: bool
    followers: frozenset[Key]


def last_waits(
    lab: LabAdapters, cluster: str, desired: Mapping[Key, Desired], records: Mapping[Key, Recorded]
) -> dict[Identity, LastWait]:
    """Return, for each resource in a cluster that a `wait` step awaits, the last such step's condition."""
    steps = steps_of(cluster, desired)
    parts = list(_parts(steps))
    if not any(part.awaited_condition() for _, part in parts):
        return {}
    view = ClusterView(next(iter(steps.values())), lab, lab.kube(cluster), records, Event())
    applied = _written_by(steps, records)
    found: dict[Identity, LastWait] = {}
    for position, (key, part) in enumerate(parts):
        try:
            condition = parse_condition(part.awaited_condition() or "exists")
        except InvalidCondition:
            continue  # the step reports it
        if condition.type == "exists" or key not in records:
            continue
        for live in unless_refused(partial(part.awaited_resources, view)) or ():
            ref = ref_of(live)
            if condition.type == "deleted" or not (part.await_ready and steps[key].step.await_ready):
                found.pop(ref.identity, None)
                continue
            followers = frozenset(later for later, step in parts[position:] if not step.ONLY_WAITS)
            is_rewritten = ref.identity in _written_by(followers - {key}, records)
            has_lasted = ref.uid in records[key].lasting and not is_rewritten
            state = AwaitedState(
                condition, is_lasting=has_lasted or not followers, has_later_steps=bool(followers)
            )
            found[ref.identity] = LastWait(
                key, ref, state, state.is_met_by(live), ref.identity in applied, followers
            )
    return found


def before_run(
    waits: Iterable[LastWait], planned: Collection[Key], records: Mapping[Key, Recorded]
) -> list[Recorded]:
    """Return updated records of `wait` steps, which stop requiring conditions that this run may undo.

    A record's `lasting` field lists the resources whose awaited condition still held at the end of an earlier
    run. A resource is dropped from it if it meets the condition at present, and a *planned* step comes after
    the `wait`. Only the affected records are returned.
    """
    changed: dict[Key, Recorded] = {}
    for wait in waits:
        if wait.is_met and not wait.followers.isdisjoint(planned):
            record = changed.get(wait.step, records[wait.step])
            lasting = tuple(uid for uid in record.lasting if uid != wait.ref.uid)
            changed[wait.step] = replace(record, lasting=lasting)
    return list(changed.values())


def after_run(waits: Iterable[LastWait], records: Mapping[Key, Recorded]) -> list[Recorded]:
    """Return updated records of `wait` steps, which list the resources whose condition outlasted the run.

    The resources' UIDs go into each record's `lasting` field, where those that were already lasting stay.
    Since the later steps did not undo the awaited condition, future readiness checks require it.
    """
    lasting: dict[Key, list[str]] = {}
    for wait in waits:
        if wait.is_met or wait.state.is_lasting:
            lasting.setdefault(wait.step, []).append(wait.ref.uid)
    return [replace(records[step], lasting=tuple(sorted(uids))) for step, uids in lasting.items()]


def _parts(steps: Mapping[Key, StepResource]) -> Iterator[tuple[Key, StepType]]:
    """Yield (key, step) for each step in order, with a step that has nested steps replaced by those.

    If a step contains a `wait`, its templates are rendered first, as far as their values are known.
    """
    for key, resource in steps.items():
        leaves = resource.step.leaves()
        if any(leaf.awaited_condition() for leaf in leaves):
            leaves = [rendered.step for rendered in rendered_so_far(resource)]
        yield from ((key, leaf) for leaf in leaves)


def _written_by(steps: Iterable[Key], records: Mapping[Key, Recorded]) -> set[Identity]:
    written: set[Identity] = set()
    for record in filter(None, map(records.get, steps)):
        written.update(ref.identity for ref in record.objects)
        written.update(edit.ref.identity for edit in record.edits)
    return written
