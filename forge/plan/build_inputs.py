"""Say why an image must be built again."""

from __future__ import annotations

from forge.plan.losses import list_files
from forge.plan.values import Observed


def changed_inputs_text(image: Observed) -> str:
    """No file is named if only an argument has changed, or an earlier release built the image."""
    if not image.changed_inputs:
        return "its build inputs changed"
    return f"its build inputs changed: {list_files(image.changed_inputs)}"
