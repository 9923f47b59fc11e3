"""Order the removals that need the rest of the lab to be running, such as those with undo commands."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import pairwise

from forge.plan.order import topological
from forge.plan.values import Action, Key, Need, Observed, Recorded, Verb
from forge.spec.rules.graph import without_cycles


def with_teardown_order(
    actions: Sequence[Action], observed: Mapping[Key, Observed], recorded: Mapping[Key, Recorded]
) -> tuple[Action, ...]:
    """Return the actions, reordered so that a removed step's undo command runs while the lab is still up.

    The resources inside all clusters are then removed one at a time, newest first, and networks, services and
    clusters wait for the undo commands. The contents of a cluster whose kubeconfig a step writes go first. If
    nothing that is removed needs the rest of the lab, the order is unchanged.
    """
    verbs = {action.change.key: action.change.verb for action in actions}
    removed = [key for key, verb in verbs.items() if verb is Verb.REMOVE]

    def needs_lab(key: Key) -> bool:
        return key in observed and observed[key].needs_lab

    def age(key: Key) -> tuple[bool, float, Key]:
        return needs_lab(Key("cluster", str(key.cluster))), recorded[key].at if key in recorded else 0.0, key

    row = sorted((key for key in removed if key.cluster is not None), key=age)
    early = [key for key in row if needs_lab(key) or needs_lab(Key("cluster", str(key.cluster)))]
    if not early:
        return tuple(actions)
    starting = [key for key, verb in verbs.items() if key.traits.is_cluster and verb is Verb.START]
    wanted = [
        *pairwise(row),
        *((key, early[0]) for key in removed if key.cluster is None),
        *((row[-1], cluster) for cluster in starting),
    ]
    by_key = {action.change.key: action for action in actions}
    needs = {key: [need.key for need in action.after] for key, action in by_key.items()}
    for key, other in without_cycles(needs, wanted):
        by_key[key] = replace(by_key[key], after=tuple(sorted({*by_key[key].after, Need(other)})))
    return tuple(by_key[key] for key in topological(by_key))
