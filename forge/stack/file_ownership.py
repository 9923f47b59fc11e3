"""Tell the files that a lab wrote from those that were there before it."""

from collections.abc import Mapping
from pathlib import PurePosixPath

from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.plan.objects import FILE
from forge.plan.values import Key, Recorded


def is_foreign(path: str, records: Mapping[Key, Recorded], files: Files) -> bool:
    """Return True if a file exists, and no step of the lab has a record of having written it."""
    if not files.exists(path):
        return False
    for record in records.values():
        for output in record.outputs:
            if output.kind == FILE and PurePosixPath(output.name) == PurePosixPath(path):
                return False
    return True


def is_users(path: str, records: Mapping[Key, Recorded], files: Files) -> bool:
    """Whether a file is the user's: no step wrote it, and it is outside the state directory."""
    return PurePosixPath(path).parts[:1] != (".forge",) and is_foreign(path, records, files)


def has_content(path: str, data: bytes, files: Files) -> bool:
    try:
        return files.exists(path) and files.read(path) == data
    # The file is unreadable. The write that follows reports its own error.
    except ForgeError:
        return False
