"""Narrow a lab to the resources that a command names, and their dependencies. No I/O."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Condition, Desired, Key
from praxis_frozen import Frozen


class Reach(Frozen):
    """Which resources a partial run, such as `up SERVICE`, includes.

    Attributes:
        with_dependencies: If True, also start the services that the named services depend on.
        with_named: If True, start the named services themselves. `run` only prepares their dependencies.
        with_unscaled: If True, start a named Compose service even if it has 0 replicas. `up SERVICE` does
            not.
    """

    with_dependencies: bool = True
    with_named: bool = True
    with_unscaled: bool = True


WHOLE_REACH = Reach()


def without_mount_order(resources: Mapping[Key, Desired], created: Collection[Key]) -> dict[Key, Desired]:
    """Return the resources, with no *created* KIND cluster waiting for the writers of its mounts.

    Otherwise a command for that cluster alone would also start the cluster of such a step.
    """
    result = dict(resources)
    for key, one in resources.items():
        if (
            key in created
            and isinstance(one.resource, ClusterResource)
            and one.resource.driver is Driver.KIND
        ):
            needs = tuple(need for need in one.needs if need.key.kind in ("network", "image"))
            result[key] = replace(one, needs=needs)
    return result


def select(resources: Mapping[Key, Desired], named: Collection[Key], reach: Reach) -> dict[Key, Desired]:
    """Return the named resources and their dependencies, all set to start regardless of `autoStart`.

    *reach* can leave out the named resources themselves, or the services that they depend on.
    """
    available = dict(resources)
    if not reach.with_dependencies:
        for key in named:
            needs = [need for need in resources[key].needs if need.key.kind != "service" or need.key in named]
            available[key] = replace(resources[key], needs=tuple(needs))

    reached: set[Key] = set()
    unvisited = list(named)
    while unvisited:
        key = unvisited.pop()
        if key not in reached:
            reached.add(key)
            unvisited += [need.key for need in available[key].needs]
    selected = {key: replace(one, start=True) for key, one in available.items() if key in reached}

    if not reach.with_named:
        for key in named:
            for need in selected.pop(key).needs:
                # The named service is dropped from the plan, so no action is left that would wait for this
                # dependency to be healthy. The dependency must wait for its own health check instead.
                if need.condition is Condition.HEALTHY:
                    selected[need.key] = replace(selected[need.key], gated=True)
    return selected
