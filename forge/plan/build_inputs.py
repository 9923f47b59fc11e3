"""Say why an image must be built again, and which running services that would replace."""

from __future__ import annotations

from collections.abc import Mapping

from forge.plan.losses import list_files
from forge.plan.values import Key, Observed, Plan


def changed_inputs_text(image: Observed) -> str:
    """No file is named if only an argument has changed, or an earlier release built the image."""
    if not image.changed_inputs:
        return "its build inputs changed"
    return f"its build inputs changed: {list_files(image.changed_inputs)}"


def edited_images_in_use(plan: Plan, observed: Mapping[Key, Observed]) -> dict[Key, list[str]]:
    """Map each image whose files have changed since its last build to the services that run from it."""
    users: dict[Key, list[str]] = {}
    for key, desired in plan.desired.items():
        if key.kind != "service" or key not in observed or not observed[key].is_active:
            continue
        for need in desired.needs:
            if need.key in observed and observed[need.key].changed_inputs:
                users.setdefault(need.key, []).append(key.name)
    return users
