"""Refuse a `--config` file that does not describe the lab which is up in its folder.

All files of a folder share one state directory, so the folder alone does not say which lab the user means.
"""

import shlex
from pathlib import Path

from forge.errors import UsageError
from forge.state import location
from forge.state.model import State
from forge.threads import IMPORT_LOCK


def require_own_file(named: Path, state: State, state_dir: Path) -> None:
    """Raise UsageError FG0405 if the `--config` file *named* does not describe the lab that is up.

    The file is accepted if the last `up` used it, or if it declares the same lab name. The file of the last
    `up` may be deleted or broken.
    """
    own = _own_file(named, state, state_dir)
    if own is None or own == named:
        return
    name = state.owner.environment
    declared = _declared_name(named)
    # Under `--name`, the running lab's name differs from the one in its own file, so either is accepted.
    if declared and declared in (name, _declared_name(own)):
        return
    if declared:
        why = f"{named} describes the lab {declared!r}"
    else:
        why = f"{named} names no lab" if named.exists() else f"{named} does not exist"
    hint = f"for {name!r}, pass --config {shlex.quote(str(own))}; "
    hint += "for a second lab, add --name NAME" if declared else "for a Compose file, use --compose-file"
    raise UsageError(
        "FG0405",
        f"the lab that is up here is {name!r}, from {own.name}",
        why=why,
        hint=hint,
        changed=False,
    )


def _own_file(named: Path, state: State, state_dir: Path) -> Path | None:
    """Return the current path of the file that the last `up` used, or None if that is unknown."""
    if not state.file:
        usual = named.with_name("forge.yaml")
        return usual if _declared_name(usual) == state.owner.environment else None
    own = Path(state.root, state.file)
    has_moved = location.former_home(state, state_dir) is not None
    return named.with_name(own.name) if has_moved else own


def _declared_name(file: Path) -> str:
    """Return a lab file's `metadata.name` without validating the rest of the file.

    Return "" if the file cannot be read, is not YAML or has no name.
    """
    with IMPORT_LOCK:
        import yaml

    try:
        document = yaml.load(file.read_bytes(), yaml.BaseLoader)  # noqa: S506 - it makes only strings
        return str(document["metadata"]["name"])
    except OSError, yaml.YAMLError, KeyError, TypeError, RecursionError:
        return ""
