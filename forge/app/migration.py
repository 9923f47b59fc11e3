"""The part of the state's migration that needs the lab's files. `forge.state.migrations` does the rest.

Each function may be interrupted, and does nothing the second time.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.fingerprint import keyed_hash
from forge.plan.interfaces.files import Files
from forge.plan.objects import UNDO
from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key
from forge.stack.exec import undo
from forge.state.model import State
from forge.threads import IMPORT_LOCK


def with_current_hashes(state: State, desired: Mapping[Key, Desired], files: Files) -> State:
    """Return the state with the step hashes of 0.1.0 and 0.2.0 converted, so that no step runs again.

    Commands do this in memory, and `up` saves the result. A step that matches in neither form stays marked,
    because its edit may yet be reverted.
    """
    converted = {}
    for key, record in state.resources.items():
        wanted = desired.get(key)
        if not record.may_have_old_hash or wanted is None or not wanted.fingerprint:
            continue
        is_current = record.fingerprint == wanted.fingerprint
        if is_current or record.fingerprint == _old_hash(wanted, files, state.key):
            converted[key] = replace(record, fingerprint=wanted.fingerprint, may_have_old_hash=False)
    return replace(state, resources={**state.resources, **converted}) if converted else state


def _old_hash(desired: Desired, files: Files, lab_key: bytes) -> str | None:
    with IMPORT_LOCK:
        from forge.stack.changes.fingerprint import fingerprint

    step = desired.resource
    if isinstance(step, StepResource):
        with suppress(ForgeError):
            return keyed_hash(fingerprint(step, files.within(step.root).unwatched(), released=True), lab_key)
    return None


def add_undo_folders(state: State, files: Files) -> None:
    """Write the lab's folders into the undo commands of 0.3.0, so that their paths can follow a move."""
    for record in state.resources.values():
        for output in record.outputs:
            # A missing or damaged file is dealt with when its undo is due to run.
            with suppress(ForgeError, *undo.DAMAGED):
                if output.kind == UNDO and not (saved := undo.parse(files.read(output.name))).root:
                    replace(saved, root=state.root, state_dir=state.home).save(output, files)
