"""Store the record of each attachment, in a state directory of its own.

That directory lies outside the user's project. A file inside the project would change its build context, and
`git clean` would delete the only record of a paused container.
"""

import hashlib
import os
import shlex
from functools import cache
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from forge import atomic
from forge.errors import OperationFailed
from forge.plan.attachment import Attachment
from forge.state.lock import host_directory

FILE = "attachment.json"


def state_dir_of(folder: Path) -> Path:
    """Return the state directory for an attachment of this folder, whether or not it has one."""
    digest = hashlib.sha256(os.fsencode(folder.resolve())).hexdigest()
    return (host_directory() / "attachments" / digest[:16]).resolve()


def exists(state_dir: Path) -> bool:
    return os.path.isfile(state_dir / FILE)  # noqa: PTH113 - `Path.is_file` raises in an unreadable folder


def read(state_dir: Path) -> Attachment | None:
    """Return the attachment of a state directory, or None. Raises OperationFailed FG0201 if it is damaged."""
    if not exists(state_dir):
        return None
    try:
        return _codec().validate_json((state_dir / FILE).read_bytes())
    except FileNotFoundError:
        return None
    except OSError, ValidationError:
        hint = (
            f"delete {shlex.quote(str(state_dir / FILE))} and attach again, which keeps the record of faults"
        )
        raise OperationFailed("FG0201", "the record of the attachment is damaged", hint=hint) from None


def write(state_dir: Path, attachment: Attachment) -> None:
    """Save the record of an attachment. Raises OperationFailed FG0203."""
    try:
        atomic.write(state_dir / FILE, _codec().dump_json(attachment, exclude_defaults=True))
    except OSError as error:
        hint = "free up disk space or fix the permissions"
        raise OperationFailed(
            "FG0203", f"cannot save {state_dir / FILE}", why=str(error), hint=hint
        ) from error


def of_other_folders(state_dir: Path) -> list[Attachment]:
    """Return this user's other attachments, apart from damaged ones."""
    found = []
    for file in state_dir.parent.glob(f"*/{FILE}"):
        if file.parent != state_dir:
            try:
                found.append(_codec().validate_json(file.read_bytes()))
            except OSError, ValidationError:
                continue
    return found


@cache
def _codec() -> TypeAdapter[Attachment]:
    return TypeAdapter(Attachment)
