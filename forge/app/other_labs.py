"""Find the user's other labs on this machine."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from forge.app.lab import LabOptions, LocatedLab
from forge.errors import ForgeError
from forge.state import registry
from forge.state.model import State


def other_labs(lab: LocatedLab) -> Iterator[tuple[LocatedLab, State]]:
    """Yield the user's other labs that are up, stopped or suspended."""
    for entry in registry.entries():
        if Path(entry.state_dir).resolve() != lab.state_dir.resolve():
            other = LocatedLab(Path(entry.config), Path(entry.state_dir), LabOptions())
            with suppress(ForgeError, OSError):  # its folder may be gone, which must not block this lab
                if state := other.store.read():
                    yield other, state
