"""Decide the order in which services end: each after those that depend on it. No I/O."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

from forge.notes import WarningNote
from forge.plan.order import topological
from forge.plan.values import Action, Desired, Key, Need, Verb
from forge.spec.rules.graph import without_cycles

Dependencies = Mapping[Key, Collection[Key]]
"""For each service, the services in its `dependsOn`."""


def dependents_among(ending: Collection[Key], dependencies: Dependencies) -> dict[Key, list[Key]]:
    """Return, for each service that is being stopped, the services that must stop before it.

    Dependencies pass through a service that is not being stopped. So a worker that only depends on a finished
    migration still stops before the migration's database.
    """
    pairs = []
    for dependent in ending:
        seen = {dependent}
        unvisited = list(dependencies.get(dependent, ()))
        while unvisited:
            needed = unvisited.pop()
            if needed in seen:
                continue
            seen.add(needed)
            if needed in ending:
                pairs.append((needed, dependent))
            else:
                unvisited += dependencies.get(needed, ())
    dependents: dict[Key, list[Key]] = {key: [] for key in ending}
    # After a partial run, the records may stem from two versions of forge.yaml that contradict each other.
    for needed, dependent in without_cycles(dependents, pairs):
        dependents[needed].append(dependent)
    return dependents


def report_forced_end(service: Key, how: str, note: Callable[[str], None]) -> None:
    """Warn if a service's grace period ran out. *how* is the result of `Host.stop_service`."""
    if how:
        note(
            WarningNote(
                f"{service} {how}, and may have lost work; "
                "if a script starts its program, put `exec` before that, so that it gets the signal; "
                "if it waits for its clients, as PostgreSQL does, set `stopSignal: SIGINT`; "
                "if it needs more time to stop, raise its `stopGracePeriod`, or Compose's `stop_grace_period`"
            )
        )


def with_images_first(actions: Sequence[Action], desired: Mapping[Key, Desired]) -> tuple[Action, ...]:
    """Delay the replacement of a service until the new images of its dependents are built.

    The dependents stop together with it. They would otherwise be down during their builds, and stay down if a
    build fails.
    """
    by_key = {action.change.key: action for action in actions}
    replaced = []
    for key, action in by_key.items():
        if key.kind == "service" and action.change.verb in (Verb.REPLACE, Verb.UPDATE):
            replaced.append(key)
    dependencies = {key: one.depends_on or () for key, one in desired.items()}
    dependents = dependents_among(replaced, dependencies)
    needs = {key: [need.key for need in action.after] for key, action in by_key.items()}
    images: dict[Key, set[Key]] = {}
    wanted: list[tuple[Key, Key]] = []
    for key in reversed(replaced):
        images[key] = {needed for needed in needs[key] if needed.kind == "image"}
        for dependent in dependents[key]:
            images[key].update(images.get(dependent, ()))
        wanted += [(key, image) for image in sorted(images[key])]
    added = without_cycles(needs, wanted)
    if not added:
        return tuple(actions)
    for key, image in added:
        by_key[key] = replace(by_key[key], after=(*by_key[key].after, Need(image)))
    return tuple(by_key[key] for key in topological(by_key))
