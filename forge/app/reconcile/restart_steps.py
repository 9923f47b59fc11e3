"""Find the steps that are in a plan only because their workloads restart, and need no new apply.

Applying such a step again has side effects: `helm upgrade` reruns hooks and regenerates random values. Waits
and commands do run again, because they may check or use the new code.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from forge.app.observed import ObservedState
from forge.plan.diff import diff
from forge.plan.step_traits import only_waits, runs_a_command
from forge.plan.values import Change, Desired, Key, Observed, Phase, Verb


def restart_steps(
    changes: Iterable[Change],
    live: ObservedState,
    desired: Mapping[Key, Desired],
    observed: Mapping[Key, Observed],
) -> set[Key]:
    """Return the planned steps that need no new apply, because their own content is unchanged.

    They are in the plan only because their workloads must restart, or because a `wait` step before them has
    not finished. Steps that wait or run a command are never included.
    """
    updated = set()
    for change in changes:
        if change.verb is Verb.UPDATE and change.key.kind == "step":
            step = desired[change.key]
            if not only_waits(step) and not runs_a_command(step):
                updated.add(change.key)
    if not updated:
        return set()
    settled = dict(observed)
    for key in desired.keys() & observed.keys():
        if only_waits(desired[key]):
            settled[key] = replace(observed[key], phase=Phase.PRESENT)
    baseline = diff(live.owner, desired.values(), settled, live.recorded)
    return updated & {change.key for change in baseline if change.verb is Verb.KEEP}
