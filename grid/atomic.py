"""Replace a file so that a reader or a crash sees the old or the new one.

Grid, Edge and E2E share this writer. Forge has its own, since neither it nor Grid imports the other.
"""

import contextlib
import os
import sys
import tempfile
from pathlib import Path

ACL = "system.posix_acl_access"


def write(path: Path, data: bytes, mode: int, owner: tuple[int, int] | None = None, acl: bytes = b"") -> None:
    """Replace a file atomically and durably, with exactly the permissions *mode*.

    Raises OSError. The old content then remains, unless only the final sync of the folder failed.

    Args:
        owner: The user and group ID to give the file, as far as this process may.
        acl: On Linux, the file's access control list, in the format of its extended attribute.
    """
    descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
            if acl and sys.platform == "linux":
                os.setxattr(file.fileno(), ACL, acl)
            if owner:
                give_to(file.fileno(), *owner)
        Path(temporary).chmod(mode)
        Path(temporary).rename(path)
    except BaseException:
        with contextlib.suppress(OSError):
            Path(temporary).unlink()
        raise
    # A rename survives a power failure only after the folder itself has been synced.
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def give_to(descriptor: int, user_id: int, group_id: int) -> None:
    """Change an open file's owner and group, and skip each change that this process may not make."""
    for ids in ((user_id, -1), (-1, group_id)):
        with contextlib.suppress(PermissionError):
            os.chown(descriptor, *ids)
