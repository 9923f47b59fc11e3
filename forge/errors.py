"""User-facing errors and their exit codes.

Every ForgeError has a code with a page in `explain/`, which `praxis-forge explain CODE` prints. The subclass
sets the exit code. Programming errors are not wrapped.
"""

from dataclasses import dataclass
from typing import ClassVar


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """A position in a file. Lines and columns count from 1; 0 means the whole file."""

    file: str
    line: int = 0
    column: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}" if self.line else self.file


class ForgeError(Exception):
    """A failure that the user can act on.

    Attributes:
        what: The operation that failed.
        why: The cause, quoting the tool if there is one.
        hint: A suggested fix.
        changed: True if something was modified before the failure, False if nothing was, or None if that is
            not worth reporting.
        place: The file position of the cause.
        detail: Extra lines, such as tool output or logs, already redacted.
        snippet: Lines for the user to copy. They are printed last, and without a margin.
    """

    exit_code: ClassVar[int] = 1

    def __init__(
        self,
        code: str,
        what: str,
        *,
        why: str = "",
        hint: str = "",
        changed: bool | None = None,
        place: Place | None = None,
        detail: tuple[str, ...] = (),
    ) -> None:
        super().__init__(f"{code}: {what}" + (f": {why}" if why else ""))
        self.code = code
        self.what = what
        self.why = why
        self.hint = hint
        self.changed = changed
        self.place = place
        self.detail = detail
        self.snippet: tuple[str, ...] = ()


class OperationFailed(ForgeError):
    """An action failed; earlier progress is saved in the state.

    Set `is_transient` for a transient cause, such as an engine restart, to have the action retried. Set `log`
    to a name and a tool's whole output, to have that masked and saved in the state directory.
    """

    is_transient: bool = False
    log: tuple[str, str] | None = None


class UsageError(ForgeError):
    """Forge refuses the command, because its arguments or the lab's settings are invalid or unsafe."""

    exit_code = 2


class LockHeld(ForgeError):
    """Another command holds the lab's lock."""

    exit_code = 5


class Unhealthy(ForgeError):
    """A resource is unhealthy or did not become ready in time."""

    exit_code = 6


class ToolMissing(ForgeError):
    """The container engine or a tool is missing, unreachable or unsupported."""

    exit_code = 7


class NotOurs(ForgeError):
    """A resource that the command needs exists but is not owned by this lab, so it was not modified."""

    exit_code = 8


class Interrupted(ForgeError):
    """A signal stopped the command after the state was saved. The exit code is 128 plus the signal."""

    def __init__(self, code: str, what: str, *, signal_number: int, hint: str = "") -> None:
        super().__init__(code, what, hint=hint, changed=True)
        self.signal_number = signal_number
