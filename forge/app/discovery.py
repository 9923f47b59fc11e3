"""Find a running lab for a read-only command that was started outside any lab's directory."""

import shlex
from collections.abc import Collection
from pathlib import Path

from forge.app.lab import LabOptions, LocatedLab, find
from forge.errors import ForgeError, UsageError
from forge.state import registry


def discover(lab: LocatedLab, names: Collection[str]) -> LocatedLab:
    """Return the one running lab with resources of all these names, or *lab* if none has them.

    A lab selected by a flag or the working directory always wins. Raises UsageError FG0401 if several match.
    """
    if lab.options.config or lab.options.state_dir or lab.config.exists() or lab.store.path.exists():
        return lab
    registered = dict.fromkeys(
        find(LabOptions(Path(e.config), Path(e.state_dir), lab.options.runtime or e.runtime))
        for e in registry.entries()
        if lab.options.name in (None, e.environment)
    )
    matches = [other for other in registered if _has_resources(other, names)]
    if len(matches) > 1:
        raise UsageError(
            "FG0401",
            f"there is no lab in this directory, and {len(matches)} running labs match",
            detail=tuple(shlex.join(match.selecting_flags) for match in matches),
            hint="add one of these to the command",
            changed=False,
        )
    return matches[0] if matches else lab


def _has_resources(lab: LocatedLab, names: Collection[str]) -> bool:
    try:
        recorded = {key.name for key in lab.state().resources}
    except ForgeError:
        return False
    return bool(recorded) and recorded.issuperset(names)
