"""Order changes by their dependencies.

Dependencies are created before their dependents and removed after them. A replacement is one action, which
also waits for the removal of resources that use the old one.
"""

from collections.abc import Iterable, Mapping
from graphlib import CycleError, TopologicalSorter

from forge.plan.resources import ServiceResource
from forge.plan.values import Action, Change, Desired, Key, Need, Verb

_APPLY_VERBS = (Verb.CREATE, Verb.START, Verb.UPDATE, Verb.REPLACE, Verb.WAIT)


def order(changes: Iterable[Change], desired: Mapping[Key, Desired]) -> tuple[Action, ...]:
    """Return the changes as topologically sorted actions, omitting KEEPs.

    A dependency on a kept resource is already met and is dropped. A kept stack step passes on its own
    dependencies, so the steps around it stay in order. So does a kept service, such as a finished migration.
    """
    active = {c.key: c for c in changes if c.verb is not Verb.KEEP}
    needs = {
        k: _active_needs(k, active, desired) for k, c in active.items() if _is_applied(c) and k in desired
    }
    # Waiting for the last step of a cluster is waiting for all of them.
    inner = {n.key for k in needs for n in needs[k] if (k.kind, k.cluster) == (n.key.kind, n.key.cluster)}
    last = [k for k, c in active.items() if _is_applied(c) and k not in inner]
    removed_services = _removed_first(active)
    for key, own in needs.items():
        resource = desired[key].resource
        if not isinstance(resource, ServiceResource):
            continue
        gets_an_address = resource.network_name is not None and active[key].verb is Verb.CREATE
        if resource.ports or gets_an_address:
            # A renamed service is a removal plus a creation. The new one can get its host ports and its
            # address only after the old one has released them.
            own.extend(removed_services)
    actions = {
        key: Action(change, tuple(sorted({*needs.get(key, ()), *_before_removal(change, active, last)})))
        for key, change in active.items()
    }
    return tuple(actions[key] for key in topological(actions))


def removal_order(changes: Iterable[Change], made_at: Mapping[Key, float]) -> tuple[Action, ...]:
    """Order removals so that dependents go first.

    Resources inside a cluster go in reverse creation order (`made_at`), because forge.yaml may no longer
    describe their dependencies.
    """
    active = {c.key: c for c in changes}
    successor: dict[Key, Key] = {}
    newest: dict[str, Key] = {}
    for key in sorted(active, key=lambda key: (made_at.get(key, 0.0), key)):
        if key.cluster is not None:
            if key.cluster in newest:
                successor[newest[key.cluster]] = key
            newest[key.cluster] = key

    def users(key: Key) -> Iterable[Key]:
        if key.cluster is not None:
            return [successor[key]] if key in successor else []
        return (user for user in active if _is_used_by(key, user))

    actions = {
        key: Action(change, tuple(sorted(Need(user) for user in users(key))))
        for key, change in active.items()
    }
    return tuple(actions[key] for key in topological(actions))


def _removed_first(active: Mapping[Key, Change]) -> list[Need]:
    """Return a dependency on each service removal in the plan, for services that may need the freed ports.

    The list is empty if the plan also removes a cluster or anything inside one, because a step's undo command
    may need those services.
    """
    removed = [key for key, change in active.items() if change.verb is Verb.REMOVE]
    if any(key.cluster is not None or key.traits.is_cluster for key in removed):
        return []
    return [Need(key) for key in removed if key.kind == "service"]


def _before_removal(change: Change, active: Mapping[Key, Change], last: Iterable[Key]) -> list[Need]:
    """Return the actions that must finish before this change removes or replaces its resource."""
    needs = []
    cluster = active.get(Key("cluster", change.key.cluster or ""))
    # The replacement of a cluster waits for the removals inside it. If such a removal also waited for the
    # cluster or its steps, the plan would have a cycle.
    is_replaced = cluster is not None and cluster.verb is Verb.REPLACE
    if change.verb is Verb.REMOVE and change.key.traits.adopted_by and not is_replaced:
        needs += [Need(key) for key in last if _may_adopt(key, change.key)]
        needs += [Need(cluster.key)] if cluster is not None and _is_applied(cluster) else []
    if change.verb in (Verb.REMOVE, Verb.REPLACE) and change.key.cluster is None:
        gone = [key for key, other in active.items() if other.verb is Verb.REMOVE]
        needs += [Need(user) for user in gone if _is_used_by(change.key, user)]
    if change.verb is Verb.REMOVE and change.key.kind == "network":
        # Clusters that move to the network `kind` are on this one until they have been replaced.
        needs += [
            Need(key) for key, one in active.items() if key.traits.is_cluster and one.verb is Verb.REPLACE
        ]
    return needs


def _active_needs(key: Key, active: Mapping[Key, Change], desired: Mapping[Key, Desired]) -> list[Need]:
    """Return the plan's actions that a resource must wait for, looking through unchanged dependencies."""
    reached: set[Need] = set()
    queue = list(desired[key].needs)
    while queue:
        need = queue.pop()
        is_kept = need.key not in active and need.key in desired
        if need not in reached and need.key.traits.in_sequence and is_kept:
            queue += desired[need.key].needs
        elif need not in reached and key.kind == need.key.kind == "service" and is_kept:
            queue += [inner for inner in desired[need.key].needs if inner.key.kind == "service"]
        reached.add(need)
    return [need for need in reached if _is_applied(active.get(need.key))]


def _may_adopt(key: Key, gone: Key) -> bool:
    """Whether `key` may take over objects of the removed resource, and so must be applied first."""
    return key.kind in gone.traits.adopted_by and key.cluster == gone.cluster


def _is_used_by(key: Key, user: Key) -> bool:
    """Return True if the resource *user* must be removed before the resource *key*, judging by their keys."""
    return user.kind in key.traits.used_by or (key.traits.is_cluster and user.cluster == key.name)


def _is_applied(change: Change | None) -> bool:
    return change is not None and change.verb in _APPLY_VERBS


def topological(actions: Mapping[Key, Action]) -> list[Key]:
    """Return the actions' keys, each after the keys that it waits for. Ties keep their input order.

    Validation rejects cycles, so one found here is a bug and raises ValueError.
    """
    position = {key: index for index, key in enumerate(actions)}
    sorter = TopologicalSorter(
        {key: [n.key for n in action.after if n.key in actions] for key, action in actions.items()}
    )
    try:
        sorter.prepare()
    except CycleError as error:
        raise ValueError(f"steps wait for each other: {', '.join(map(str, error.args[1][1:]))}") from None
    done: list[Key] = []
    while ready := sorted(sorter.get_ready(), key=position.__getitem__):
        sorter.done(*ready)
        done += ready
    return done
