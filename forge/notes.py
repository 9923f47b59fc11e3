"""Notes for the user. A note is a line of text, which only informs unless it is a `WarningNote`."""

from typing import TYPE_CHECKING, Self

if TYPE_CHECKING:
    from logging import LogRecord


class WarningNote(str):
    """A note that `--quiet` still shows, and that the Python API logs as a warning.

    Attributes:
        message: The text without the word "warning" that begins the printed line.
    """

    __slots__ = ("message",)
    message: str

    def __new__(cls, message: str) -> Self:
        note = super().__new__(cls, f"warning: {message}")
        note.message = message
        return note

    def __getnewargs__(self) -> tuple[str]:
        return (self.message,)


def note_of(record: LogRecord) -> WarningNote:
    """Return the note in a warning of the `forge` logger."""
    note = record.args[0] if isinstance(record.args, tuple) and record.args else None
    return note if isinstance(note, WarningNote) else WarningNote(record.getMessage())
