"""Replace a key file so that whoever could read it still can. The gateway may run as another user."""

import os
import pwd
import stat
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from grid import atomic


def replace_like(file: Path, content: bytes, like: Path) -> None:
    """Atomically replace *file* with *content*, keeping the owner, mode and ACL of the file *like*.

    The owner is kept only as far as this process may set it. If *like* does not exist, the mode is 0600.
    Raises OSError.
    """
    if not like.exists():
        atomic.write(file, content, 0o600)
        return
    acl = b""
    if sys.platform == "linux":
        with suppress(OSError):  # it has none
            acl = os.getxattr(like, atomic.ACL)
    old = like.stat()
    atomic.write(file, content, stat.S_IMODE(old.st_mode), (old.st_uid, old.st_gid), acl)


def reader_at_risk(file: Path) -> str | None:
    """Return the user or group that could no longer read *file* if this process replaced it, or None."""
    try:
        old = file.stat()
        with tempfile.TemporaryFile(dir=file.resolve().parent) as trial:
            atomic.give_to(trial.fileno(), old.st_uid, old.st_gid)
            new = os.fstat(trial.fileno())
    except OSError:  # the file is new, or the edit will fail with its own reason
        return None
    if old.st_mode & stat.S_IROTH:
        return None
    group_reads = bool(old.st_mode & stat.S_IRGRP)
    if group_reads and new.st_gid != old.st_gid:
        return f"group {old.st_gid}"
    if old.st_uid in (new.st_uid, 0) or (group_reads and _is_member(old.st_uid, old.st_gid)):
        return None
    return f"user {old.st_uid}"


def _is_member(user_id: int, group_id: int) -> bool:
    try:
        user = pwd.getpwuid(user_id)
    except KeyError:  # such as a container's user, whose group has the same number
        return user_id == group_id
    return group_id in os.getgrouplist(user.pw_name, user.pw_gid)
