"""Keep a build from replacing an image that another lab uses, as in two worktrees or under `--name`."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from forge.app.lab import LocatedLab
from forge.app.other_labs import other_labs
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import UsageError
from forge.plan.fingerprint import fingerprint, keyed, keyed_hash
from forge.plan.resources import ImageResource
from forge.plan.values import Desired
from forge.spec.images import qualify
from forge.state.model import State


def _contested_images(prepared: PreparedPlan) -> Iterator[tuple[Desired, LocatedLab, State]]:
    """Yield each image that the plan would build under a tag which another lab has built."""
    planned = [prepared.plan.desired.get(action.change.key) for action in prepared.plan.actions]
    built = [one for one in planned if one and isinstance(one.resource, ImageResource) and one.resource.build]
    for other, state in other_labs(prepared.lab) if built else ():
        tags = {qualify(key.name) for key in state.resources if key.kind == "image"}
        for image in built:
            if state.runtime == prepared.plan.runtime and qualify(image.name) in tags:
                yield image, other, state


def images_to_retag(prepared: PreparedPlan) -> tuple[str, ...]:
    """Return the contested images that can get a tag of this lab's own, because only services name them."""
    spec = prepared.desired_state.spec.spec
    named_elsewhere = {one.name for one in spec.images if one.load}
    for desired in prepared.plan.desired.values():
        if desired.key.kind == "image":
            named_elsewhere.update(parent.name for parent in desired.follows)
    contested = {image.name for image, _, _ in _contested_images(prepared)}
    run_by_services = {qualify(service.image) for service in spec.services if service.image}
    return tuple(sorted(name for name in contested - named_elsewhere if qualify(name) in run_by_services))


def taken_tag(prepared: PreparedPlan) -> UsageError | None:
    """Return the error FG0797 if a build would put other files under the tag of another lab's image."""
    renamed = images_to_retag(prepared)
    for image, other, state in _contested_images(prepared):
        if image.name not in renamed and not _is_same_build(image, prepared.lab.root, other.root, state):
            flags = " ".join(other.selecting_flags)
            return UsageError(
                "FG0797",
                f"the lab {state.owner.environment} uses {image.name}, which this build would replace",
                why="a manifest or another image names that tag, so Forge cannot choose another",
                hint=f"run `praxis-forge {flags} down`, or make the tag an input that differs for each lab",
                changed=False,
            )
    return None


def _is_same_build(image: Desired, root: Path, other_root: Path, state: State) -> bool:
    """Whether the other lab has built the image from the same files. Its hashes cover its folder and key."""

    def moved(path: str) -> str:
        return path.replace(str(root.resolve()), str(other_root.resolve()), 1)

    resource, record = image.resource, state.resources.get(image.key)
    if record is None or not isinstance(resource, ImageResource) or resource.build is None:
        return False
    build = resource.build
    contexts = tuple((name, moved(source)) for name, source in build.contexts)
    build = replace(
        build, context=moved(build.context), file=build.file and moved(build.file), contexts=contexts
    )
    if build.live is not None:
        bare = replace(build, live=replace(build.live, files={}, other_inputs="", is_rebuilt=False))
        others = keyed_hash(fingerprint(ImageResource(resource.reference, build=bare)), state.key)
        build = replace(build, live=replace(build.live, other_inputs=others, is_rebuilt=False))
    theirs = replace(image, fingerprint=fingerprint(replace(resource, build=build)))
    return keyed(theirs, state.key).fingerprint == record.fingerprint
