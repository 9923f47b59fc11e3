"""Order changes by their dependencies.

Dependencies are created before their dependents and removed after them. A replacement is one step, which
also waits for the removal of resources that use the old one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from forge.plan.values import Change, Desired, Key, Need, Step, Verb

_APPLY_VERBS = (Verb.CREATE, Verb.START, Verb.UPDATE, Verb.REPLACE, Verb.WAIT)

_REMOVED_LAST = ("step", "certificate-secret")
"""Kinds that are removed only after the rest of their cluster has been applied."""


def order(changes: Iterable[Change], desired: Mapping[Key, Desired]) -> tuple[Step, ...]:
    """Return the changes as topologically sorted steps, omitting KEEPs.

    A dependency on a kept resource is already met and is dropped. A kept stack step passes on its own
    dependencies, so the steps around it stay in order.
    """
    active = {c.key: c for c in changes if c.verb is not Verb.KEEP}
    steps = {key: Step(change, _after(change, active, desired)) for key, change in active.items()}
    return tuple(steps[key] for key in _topological(steps))


def removal_order(changes: Iterable[Change], made_at: Mapping[Key, float]) -> tuple[Step, ...]:
    """Order removals so that dependents go first.

    Resources inside a cluster go in reverse creation order (`made_at`), because forge.yaml may no longer
    describe their dependencies.
    """
    active = {c.key: c for c in changes}

    def users(key: Key) -> Iterable[Key]:
        yield from (user for user in active if _is_used_by(key, user))
        if key.cluster is not None:
            later = [k for k in active if k.cluster == key.cluster and _when(k) > _when(key)]
            yield from later[:1] and [min(later, key=_when)]

    def _when(key: Key) -> tuple[float, Key]:
        return made_at.get(key, 0.0), key

    steps = {
        key: Step(change, tuple(sorted(Need(user) for user in users(key)))) for key, change in active.items()
    }
    return tuple(steps[key] for key in _topological(steps))


def _after(change: Change, active: Mapping[Key, Change], desired: Mapping[Key, Desired]) -> tuple[Need, ...]:
    if change.verb in _APPLY_VERBS and change.key in desired:
        needs = _active_needs(change.key, active, desired)
    else:
        needs = []
    if change.verb is Verb.REMOVE and change.key.kind in _REMOVED_LAST:
        needs += [Need(key) for key, other in active.items() if _takes_over(change.key, key, other)]
    if change.verb in (Verb.REMOVE, Verb.REPLACE):
        gone = [key for key, other in active.items() if other.verb is Verb.REMOVE]
        needs += [Need(user) for user in gone if _is_used_by(change.key, user)]
    return tuple(sorted(set(needs)))


def _active_needs(key: Key, active: Mapping[Key, Change], desired: Mapping[Key, Desired]) -> list[Need]:
    reached: set[Need] = set()
    queue = list(desired[key].needs)
    while queue:
        need = queue.pop()
        if need not in reached and need.key.kind == "step" and need.key not in active and need.key in desired:
            queue += desired[need.key].needs
        reached.add(need)
    return [need for need in reached if _is_applied(active.get(need.key))]


def _takes_over(gone: Key, key: Key, change: Change) -> bool:
    """Whether the change may adopt objects of the removed resource, and so must run first.

    Steps are keyed by position, so inserting one shifts objects to later keys. Other resources may also
    start using the namespace of a removed certificate Secret.
    """
    makers = ("step",) if gone.kind == "step" else _REMOVED_LAST
    return key.kind in makers and key.cluster == gone.cluster and _is_applied(change)


def _is_used_by(key: Key, user: Key) -> bool:
    """Whether `user` must be removed before `key`, judging by their keys alone."""
    match key.kind:
        case "network":
            return user.kind in ("service", "cluster")
        case "cluster":
            return user.kind == "service" or user.cluster == key.name
        case _:
            return False


def _is_applied(change: Change | None) -> bool:
    return change is not None and change.verb in _APPLY_VERBS


def _topological(steps: Mapping[Key, Step]) -> list[Key]:
    """Sort with Kahn's algorithm, keeping input order for ties.

    Validation rejects cycles, so one found here is a bug and raises ValueError.
    """
    waiting = {key: {need.key for need in step.after if need.key in steps} for key, step in steps.items()}
    done: list[Key] = []
    while waiting:
        ready = [key for key, needs in waiting.items() if not needs]
        if not ready:
            raise ValueError(f"steps wait for each other: {', '.join(map(str, waiting))}")
        for key in ready:
            del waiting[key]
        for needs in waiting.values():
            needs.difference_update(ready)
        done += ready
    return done
