"""Fields that a write ignores, and therefore neither owns nor conflicts on."""

from __future__ import annotations

from typing import Final

from forge.embedded.api.ssa.fieldset import EMPTY, FieldSet, of

STATUS: Final = of(("f:status",))
SPEC: Final = of(("f:spec",))


def reset_fields(subresource: str, *, has_status: bool) -> FieldSet:
    """Return the fields ignored by a write to *subresource*, where "" is the main resource."""
    if not has_status:
        return EMPTY
    return SPEC if subresource == "status" else STATUS
