"""Decide whether a command such as `test` may replace a container, which deletes the files that it wrote.

Such files are usually a cache. But a pulled database without a `VOLUME` keeps its data there, so an edited
setting alone does not allow it.
"""

from collections.abc import Collection, Mapping

from forge.plan.images.build_inputs import has_build
from forge.plan.runtimes import traits_of
from forge.plan.values import Key, Observed, Phase, Plan, Verb


def expendable_layers(
    plan: Plan, observed: Mapping[Key, Observed], named: Collection[Key], *, for_edited_code: bool
) -> set[Key]:
    """Return the services whose layers the plan may discard.

    Those are the finished jobs that the command names. With *for_edited_code*, they are also the containers
    that are replaced for their build, or for their `restartOnChange` paths.
    """
    found = set()
    for change in (action.change for action in plan.actions):
        desired, live = plan.desired.get(change.key), observed.get(change.key)
        if change.key.kind != "service" or desired is None or live is None:
            continue
        if change.verb not in (Verb.UPDATE, Verb.REPLACE) or not traits_of(plan.runtime).runs_images:
            continue
        images = [plan.desired[need.key] for need in desired.needs if need.key.kind == "image"]
        is_rebuilt = any(has_build(image) and _is_new(image.key, live, plan, observed) for image in images)
        lists_paths = bool(desired.sources or desired.watched) and desired.fingerprint == live.fingerprint
        is_named_job = change.key in named and live.phase is Phase.COMPLETED
        if is_named_job or (for_edited_code and (is_rebuilt or lists_paths)):
            found.add(change.key)
    return found


def _is_new(image: Key, container: Observed, plan: Plan, observed: Mapping[Key, Observed]) -> bool:
    """Whether a container's image is about to be built, or was built after the container had been created."""
    is_planned = any(action.change.key == image for action in plan.actions)
    return is_planned or (image in observed and observed[image].id != container.image_id)
