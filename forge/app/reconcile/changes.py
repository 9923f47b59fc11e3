"""Compute a run's changes: the diff, requested replacements, and overlapping steps."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import cache
from threading import Event

from forge.app.reconcile.losses import LossFinder
from forge.app.reconcile.observed import ObservedState
from forge.errors import UsageError
from forge.plan.diff import diff
from forge.plan.resources import ClusterResource, Driver
from forge.plan.restarts import RestartTrigger
from forge.plan.values import Change, Desired, Key, Observed, Phase, Verb
from forge.stack.cluster_view import ClusterView
from forge.stack.overlaps import StepOverlaps
from forge.stack.step_drift import steps_of

_REQUESTED = "requested with --replace"


def plan_changes(
    live: ObservedState,
    desired: Mapping[Key, Desired],
    observed: Mapping[Key, Observed],
    triggers: Sequence[RestartTrigger],
    replacements: Collection[str],
) -> tuple[tuple[Change, ...], frozenset[Key]]:
    """Return the changes, and the steps among them that must run even if their fingerprint is unchanged."""
    replaced = {
        key for text in replacements if (key := _replaceable(text, desired)) in observed or key.cluster
    }
    causes = dict.fromkeys(replaced, _REQUESTED)
    examined: set[Key] = set()
    forced: set[Key] = set()

    @cache
    def view_of(cluster: str) -> ClusterView | None:
        found, steps = observed.get(Key("cluster", cluster)), steps_of(cluster, desired)
        if not steps or found is None or found.phase is not Phase.RUNNING:
            return None
        return ClusterView(
            next(iter(steps.values())), live.lab, live.lab.kube(cluster), live.recorded, Event()
        )

    @cache
    def overlaps(cluster: str) -> StepOverlaps | None:
        view = view_of(cluster)
        return None if view is None else StepOverlaps(view, steps_of(cluster, desired), live.recorded)

    while True:
        broken = {
            k: replace(observed[k], phase=Phase.BROKEN, detail=c) for k, c in causes.items() if k in observed
        }
        changes = diff(live.owner, desired.values(), {**observed, **broken}, live.recorded, triggers)
        active = dict.fromkeys(c.key for c in changes if c.verb is not Verb.KEEP and c.key.traits.in_sequence)
        if not (new := [key for key in active if key not in examined]):
            break
        examined.update(new)
        for key in new:
            is_edited = key in desired and (
                key not in observed
                or observed[key].phase is Phase.BROKEN
                or observed[key].fingerprint != desired[key].fingerprint
            )
            for other in (
                index.affected_by(key, is_edited=is_edited) if (index := overlaps(str(key.cluster))) else ()
            ):
                forced.add(other)
                if other not in active:
                    causes.setdefault(other, f"overlaps with {key}")
    final = (Change(Verb.REPLACE, c.key, _REQUESTED) if c.key in replaced else c for c in changes)
    return LossFinder(live, desired, observed, view_of).mark(final, forced), frozenset(forced)


def _replaceable(text: str, desired: Mapping[Key, Desired]) -> Key:
    """Look up an argument of --replace. Raises UsageError FG0408."""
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
