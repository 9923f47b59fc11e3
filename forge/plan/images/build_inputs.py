"""Say why an image must be built again, and which running services that would replace."""

from collections.abc import Mapping

from forge.errors import UsageError
from forge.plan.data_safety.losses import list_files
from forge.plan.resources import ImageResource
from forge.plan.values import Desired, Key, Observed, Plan


def changed_inputs_text(image: Observed) -> str:
    """Return the plan's reason for rebuilding an image, with the changed files if they are known.

    They are unknown if only a build argument changed, or if the image has no record of its files.
    """
    if not image.changed_inputs:
        return "its build inputs changed"
    return f"its build inputs changed: {list_files(image.changed_inputs)}"


def edited_images_in_use(plan: Plan, observed: Mapping[Key, Observed]) -> dict[Key, list[str]]:
    """Map each image whose files have changed since its last build to the running services that use it.

    An image that no running or paused service uses is left out.
    """
    users: dict[Key, list[str]] = {}
    for key, desired in plan.desired.items():
        if key.kind != "service" or key not in observed or not observed[key].is_active:
            continue
        for need in desired.needs:
            if need.key in observed and observed[need.key].changed_inputs:
                users.setdefault(need.key, []).append(key.name)
    return users


def has_build(desired: Desired) -> bool:
    """Whether a resource is an image that the lab builds."""
    return isinstance(desired.resource, ImageResource) and desired.resource.build is not None


def is_build_skipped(desired: Desired) -> bool:
    """Return True for an image with a `build` that this run will not rebuild, even if it is out of date."""
    return has_build(desired) and not desired.in_place


def builds_to_skip(desired: Mapping[Key, Desired], observed: Mapping[Key, Observed]) -> set[Key]:
    """Return the keys of all images with a `build`, which `--no-build` uses without rebuilding them.

    Raises UsageError FG0962 if one of those images does not exist.
    """
    built = {key for key, one in desired.items() if has_build(one)}
    missing = sorted(key.name for key in built - observed.keys())
    if missing:
        raise UsageError(
            "FG0962",
            f"--no-build needs the image {', '.join(missing)}, which does not exist",
            hint="leave out --no-build, or run `praxis-forge build` first",
            changed=False,
        )
    return built
