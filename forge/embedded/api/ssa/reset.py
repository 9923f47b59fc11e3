"""The fields that a write ignores, such as `status` in a write to the main resource.

The field manager of that write does not come to own them, and they cause no apply conflicts.
"""

from typing import Final

from forge.embedded.api.ssa.fieldset import EMPTY, FieldSet, of

STATUS: Final = of(("f:status",))
SPEC: Final = of(("f:spec",))


def reset_fields(subresource: str, *, has_status: bool) -> FieldSet:
    """Return the fields that a write to *subresource* ignores: `spec` for /status, and otherwise `status`.

    An empty *subresource* is the main resource. A kind without a status subresource ignores no fields.
    """
    if not has_status:
        return EMPTY
    return SPEC if subresource == "status" else STATUS
