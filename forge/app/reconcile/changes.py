"""Compute the changes of a plan, including `--replace` and steps that write the same objects."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import cache
from threading import Event

from forge.app.observed import ObservedState
from forge.app.reconcile.losses import LossFinder
from forge.app.reconcile.restart_steps import restart_steps
from forge.errors import UsageError
from forge.plan.causes import Reason, because
from forge.plan.details import NO_DETAIL, Detail, Mark, detail_of
from forge.plan.diff import diff
from forge.plan.resources import ClusterResource, Driver
from forge.plan.restarts.planning import RestartTrigger
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Change, Desired, Key, Observed, Phase, Verb
from forge.stack.changes.losses import declared_outputs
from forge.stack.changes.overlaps import StepOverlaps
from forge.stack.changes.step_drift import steps_of
from forge.stack.objects.cluster_view import ClusterView


def plan_changes(
    live: ObservedState,
    desired: Mapping[Key, Desired],
    observed: Mapping[Key, Observed],
    triggers: Sequence[RestartTrigger],
    replacements: Collection[str],
    hooked_steps: Callable[[Iterable[Change]], set[Key]] = lambda _: set(),
) -> tuple[tuple[Change, ...], frozenset[Key]]:
    """Compare the desired with the observed resources, and return the changes and the forced steps.

    A forced step must run even if its fingerprint is unchanged. A step that runs may overwrite what another
    step has applied, so that one must run too. The diff is repeated until it brings no further step.

    Args:
        hooked_steps: A function that returns the steps with a Helm hook whose image the given changes
            replace.
    """
    replaced = _requested_replacements(replacements, desired, observed)
    causes = dict.fromkeys(replaced, NO_DETAIL)
    clusters = _Clusters(live, desired, observed)
    examined: set[Key] = set()
    forced: set[Key] = set()
    while True:
        found = _as_broken(observed, causes)
        changes = diff(live.owner, desired.values(), found, live.recorded, triggers)
        restarting = restart_steps(changes, live, desired, found) - forced
        hooked = restarting & hooked_steps(changes)
        running = _steps_that_run(changes)
        # A command may rewrite the files or values of any later step, which then runs after all.
        if not any(runs_a_command(desired[key]) for key in running.keys() & desired.keys()):
            for key in restarting - hooked:
                del running[key]
        unexamined = [key for key in running if key not in examined]
        if not unexamined:
            break
        examined.update(unexamined)
        for key in unexamined:
            for other in clusters.affected_by(key):
                forced.add(other)
                if other not in running:
                    causes.setdefault(other, detail_of(Mark.OVERLAPS, key))

    final = []
    for change in changes:
        if change.key in replaced:
            final.append(Change(Verb.REPLACE, change.key, because(Reason.REPLACE_REQUESTED)))
        elif change.has(Reason.RUNS_UNDO) and _keeps_its_undo(change.key, changes, desired, live):
            final.append(replace(change, causes=because(Reason.MOVED)))
        elif change.key in hooked:
            final.append(change.also(because(Reason.RERUNS_HOOK)))
        else:
            final.append(replace(change, only_restarts=change.key in restarting))
    with_losses = LossFinder(live, desired, observed, clusters.view_of, replaced).mark(final, forced)
    return with_losses, frozenset(forced)


def _keeps_its_undo(
    removed: Key, changes: Iterable[Change], desired: Mapping[Key, Desired], live: ObservedState
) -> bool:
    """Whether a removed step has only moved, so that another step takes over its undo commands."""
    steps = steps_of(str(removed.cluster), desired)
    cluster = Key("cluster", str(removed.cluster))
    is_new = any(one.key == cluster and one.verb in (Verb.CREATE, Verb.REPLACE) for one in changes)
    if not steps or is_new or removed not in live.recorded:
        return False
    undos = {output for output in live.recorded[removed].outputs if output.is_undo}
    return undos <= declared_outputs(next(iter(steps.values())).cluster_steps())


class _Clusters:
    """Finds the steps that write the same objects in a running cluster, and caches that for each cluster."""

    def __init__(
        self, live: ObservedState, desired: Mapping[Key, Desired], observed: Mapping[Key, Observed]
    ) -> None:
        self._live = live
        self._desired = desired
        self._observed = observed
        self.view_of = cache(self._view_of)
        self._overlaps_in = cache(self._find_overlaps)

    def affected_by(self, step: Key) -> Iterable[Key]:
        """Return the other steps that must run when this one does, because they write the same objects."""
        overlaps = self._overlaps_in(str(step.cluster))
        if overlaps is None:
            return ()
        return overlaps.affected_by(step, is_edited=self._is_edited(step))

    def _is_edited(self, step: Key) -> bool:
        if step not in self._desired:
            return False
        found = self._observed.get(step)
        if found is None or found.phase is Phase.BROKEN:
            return True
        return found.fingerprint != self._desired[step].fingerprint

    def _view_of(self, cluster: str) -> ClusterView | None:
        found = self._observed.get(Key("cluster", cluster))
        steps = steps_of(cluster, self._desired)
        if not steps or found is None or found.phase is not Phase.RUNNING:
            return None
        any_step = next(iter(steps.values()))
        lab = self._live.lab
        return ClusterView(any_step, lab, lab.kube(cluster), self._live.recorded, Event())

    def _find_overlaps(self, cluster: str) -> StepOverlaps | None:
        view = self.view_of(cluster)
        if view is None:
            return None
        return StepOverlaps(view, steps_of(cluster, self._desired), self._live.recorded, self._desired)


def _as_broken(observed: Mapping[Key, Observed], causes: Mapping[Key, Detail]) -> dict[Key, Observed]:
    """Return the observations with the resources in *causes* marked broken, so that the diff redoes them."""
    result = dict(observed)
    for key in causes.keys() & observed.keys():
        result[key] = observed[key].broken(causes[key])
    return result


def _steps_that_run(changes: Iterable[Change]) -> dict[Key, None]:
    """Return the keys of the steps that the changes run, as an ordered set."""
    steps: dict[Key, None] = {}
    for change in changes:
        if change.verb is not Verb.KEEP and change.key.traits.in_sequence:
            steps[change.key] = None
    return steps


def _requested_replacements(
    arguments: Collection[str], desired: Mapping[Key, Desired], observed: Mapping[Key, Observed]
) -> set[Key]:
    """Return the keys of the resources that the arguments of `--replace` name.

    A service or cluster that does not exist is left out, because it is simply created. A step is always
    included, since its objects may exist although it never ran.
    """
    keys = set()
    for text in arguments:
        key = _replaceable(text, desired)
        is_step = key.cluster is not None
        if key in observed or is_step:
            keys.add(key)
    return keys


def _replaceable(text: str, desired: Mapping[Key, Desired]) -> Key:
    """Return the key of the step, service or cluster that an argument of `--replace` names.

    Raises UsageError FG0408 for any other text, and for a cluster that Forge does not create.
    """
    keys = {
        str(key): key
        for key, one in desired.items()
        if key.kind in ("step", "service")
        or (isinstance(one.resource, ClusterResource) and one.resource.driver is not Driver.EXISTING)
    }
    if text not in keys:
        close = get_close_matches(text, keys, n=1)
        raise UsageError(
            "FG0408",
            f"cannot replace {text!r}",
            why="--replace takes the key of a step, a service or a cluster that Forge creates",
            hint=f"did you mean {close[0]}?" if close else "`praxis-forge plan` lists the keys",
            changed=False,
        )
    return keys[text]
