"""Sentences and text helpers for the reports of a sweep and a drill. No I/O."""

from collections.abc import Iterator, Mapping, Sequence

from forge.app.systems.base import System
from forge.render.edited_code import edit_warning

ATTACH_AGAIN = "praxis-forge detach && praxis-forge attach"
ENTRYPOINTS = "A killed or restarted service runs its entrypoint again, with any migration or reset in it."
_NAMES_SHOWN = 3


def first_few(names: Sequence[str]) -> str:
    shown = printable(", ".join(names[:_NAMES_SHOWN]))
    others = len(names) - _NAMES_SHOWN
    return f"{shown} and {others} more" if others > 0 else shown


def edit_lines(edited_code: Mapping[str, Sequence[str]], system: System) -> Iterator[str]:
    """Yield the warning about the services that may not have read their edited files, if there are any."""
    if edited_code:
        yield f"Warning: {edit_warning(edited_code, system.restart_command(edited_code))}."


def printable(text: str) -> str:
    """Replace control characters with spaces.

    A command's output may have control characters, which a terminal obeys.
    """
    return "".join(character if character.isprintable() else " " for character in text)
