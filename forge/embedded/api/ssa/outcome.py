"""Results of a server-side apply: the merged object, conflicts or a rejection."""

from forge.embedded.api.schema.model import JSON, Cause
from forge.embedded.api.ssa.fieldset import Path, format_path
from forge.embedded.api.ssa.managed import ManagerId
from praxis_frozen import Frozen


class ApplyRejected(Exception):
    """A server-side apply's configuration does not match its schema, or is nested too deeply.

    `code` is the HTTP status of the response.
    """

    def __init__(self, message: str, code: int = 500) -> None:
        super().__init__(message)
        self.message = message
        self.code = code


class ApplyResult(Frozen):
    """The result of a successful server-side apply: the object to store, with its managedFields.

    It equals the live object if the apply changed nothing.
    """

    object: JSON


class FieldConflict(Frozen):
    """A field that a server-side apply would change, and the other field manager that owns it."""

    path: Path
    manager: ManagerId

    def as_cause(self) -> Cause:
        """Return this conflict as an entry for `details.causes` in the 409 Status."""
        return Cause(format_path(self.path), "FieldManagerConflict", f"conflict with {self.manager}")


class ApplyConflicts(Frozen):
    """All conflicts of an apply, sorted by manager and field."""

    conflicts: tuple[FieldConflict, ...]

    @property
    def message(self) -> str:
        """The message of the 409 Status, which lists the conflicting fields by manager."""
        count = len(self.conflicts)
        if count == 1:
            only = self.conflicts[0]
            return f"Apply failed with 1 conflict: conflict with {only.manager}: {format_path(only.path)}"
        lines: dict[str, list[str]] = {}
        for conflict in self.conflicts:
            lines.setdefault(str(conflict.manager), []).append(f"- {format_path(conflict.path)}")
        message = "\n".join(f"conflicts with {m}:\n" + "\n".join(lines[m]) for m in sorted(lines))
        return f"Apply failed with {count} conflicts: {message}"

    @property
    def causes(self) -> list[Cause]:
        return [conflict.as_cause() for conflict in self.conflicts]
