"""Detect that a lab's folder was moved or copied, and find a folder that has moved.

Mounts, keys and running processes hold absolute paths, and a copy of the state names the original's
containers. So a state works only in the directory that it was made in.
"""

import glob
import json
import shlex
import stat
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePosixPath

from forge.errors import UsageError
from forge.plan.objects import FILE, FOUND_FILE
from forge.plan.values import Owner
from forge.state import registry
from forge.state.model import State
from forge.state.registry import RegistryEntry
from forge.state.store import FILE as STATE_FILE


def former_home(state: State, state_dir: Path) -> Path | None:
    """Return the directory that the state was made in, if the lab has since moved or been copied.

    The result is None if that directory is *state_dir* or is unknown, or if the state has no resources.
    """
    if not state.home or not state.resources or Path(state.home) == state_dir.resolve():
        return None
    return Path(state.home)


def require_home(state: State, state_dir: Path, *, for_down: bool) -> None:
    """Check that a lab's state is used from the directory in which it was made.

    Raises UsageError FG0877 if the lab's folder was moved, or FG0878 if it is a copy. With *for_down*, a
    moved lab is accepted if its old path is free or leads to the new one.
    """
    home = former_home(state, state_dir)
    if home is None:
        return
    name = state.owner.environment
    is_vacant = is_gone(home)
    is_linked_here = home.exists() and home.samefile(state_dir)
    is_at_home = has_lab(home, state.owner.environment_id)
    if not is_linked_here and (
        is_at_home or registry.is_linked_elsewhere(state.owner.environment_id, state_dir)
    ):
        where = f"is up in {home}" if is_at_home else f"has moved from {home}"
        raise UsageError(
            "FG0878",
            f"this folder is a copy of lab {name!r}, which {where}",
            why="the copied state names the original's containers, clusters and volumes",
            hint=f"use the original; for a separate lab, delete {shlex.quote(str(state_dir))} "
            "and run `praxis-forge up --name NAME`",
            changed=False,
        )
    can_remove = is_vacant or is_linked_here
    if for_down and can_remove:
        return
    otherwise = "or remove the lab with `praxis-forge down`" if can_remove else "once that path is free"
    raise UsageError(
        "FG0877",
        f"the folder of lab {name!r} has moved since `up`",
        why=f"its mounts, keys and processes refer to {home}, and it is now {state_dir}",
        hint=f"move it back, {otherwise}",
        changed=False,
    )


def seen_from(state: State, root: Path) -> State:
    """Return the state as a command must see it whose forge.yaml is in the folder *root*.

    It is unchanged if the lab came up from that folder. Otherwise, the files that the lab's steps wrote
    outside `.forge` are marked as pre-existing, so that files of the same name in *root* are not deleted.
    """
    if state.root in ("", str(root)):
        return state
    records = {}
    for key, record in state.resources.items():
        outputs = []
        for output in record.outputs:
            is_beside_config = output.kind == FILE and PurePosixPath(output.name).parts[:1] != (".forge",)
            outputs.append(output._replace(kind=FOUND_FILE) if is_beside_config else output)
        records[key] = replace(record, outputs=tuple(outputs))
    return replace(state, resources=records)


def has_lab(state_dir: Path, environment_id: str) -> bool:
    """Whether *state_dir* holds a readable state file of the lab with this ID."""
    try:
        return bool(json.loads((state_dir / STATE_FILE).read_bytes())["environmentId"] == environment_id)
    except OSError, ValueError, KeyError, TypeError, RecursionError:
        return False


def new_home(entry: RegistryEntry) -> Path | None:
    """Return the state directory to which a registered lab has moved, or None.

    It searches the working directory and its parents, and renamed versions of the old path.
    """
    for candidate in _candidates(Path(entry.state_dir)):
        is_copy = registry.is_linked_elsewhere(entry.environment_id, candidate)
        if not is_copy and has_lab(candidate, entry.environment_id):
            return candidate
    return None


def _candidates(old: Path) -> Iterator[Path]:
    try:
        here = Path.cwd()
    except FileNotFoundError:
        here = Path("/")
    for folder in (here, *here.parents):
        yield folder / ".forge"
        yield folder / ".forge" / "labs" / old.name
    for renamed in (old, *old.parents[:-1]):
        pattern = Path(glob.escape(str(renamed.parent)), "*", glob.escape(str(old.relative_to(renamed))))
        yield from map(Path, glob.iglob(str(pattern), include_hidden=True))  # noqa: PTH207 - it needs escaping


def has_moved(entry: RegistryEntry) -> bool:
    """Whether a registered lab's state directory is known to exist under another path than its entry's."""
    is_linked = registry.is_linked_elsewhere(entry.environment_id, Path(entry.state_dir))
    return is_linked or new_home(entry) is not None


def recover_state(state_dir: Path) -> State | None:
    """Rebuild a minimal state from the user's registry of labs, if a lab's state file was deleted.

    It has the lab's name, id, runtime and folders, so that the lab still owns its resources. Returns None if
    no lab is registered for this directory.
    """
    for entry in registry.entries():
        if entry.state_dir == str(state_dir) and not has_moved(entry):
            owner = Owner(entry.environment, entry.environment_id)
            return State(owner, runtime=entry.runtime, **entry.place()._asdict())
    return None


def is_gone(folder: str | Path) -> bool:
    """Whether a folder certainly does not exist. One that this user may not look at can still hold a lab."""
    try:
        return not stat.S_ISDIR(Path(folder).stat().st_mode)
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
