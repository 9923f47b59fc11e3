"""Decide whether a container runs as Forge's user instead of its image's."""

import os
import stat
from itertools import chain
from pathlib import Path

from forge.plan.resources import ServiceResource


def changed_user(service: ServiceResource) -> str | None:
    """Return Forge's own `uid:gid` if the service's mounts make it run as that user, or else None.

    The result is None too if the service sets `user` itself.
    """
    if service.user is not None:
        return None
    is_changed = needs_host_user(service) if os.geteuid() else mounts_state(service)
    return f"{os.geteuid()}:{os.getegid()}" if is_changed else None


def mounts_state(service: ServiceResource) -> bool:
    """Whether the service mounts files from the lab's state directory, which only their owner can read.

    The result is False for a service with `inheritHostGroup`, which gets access through the group.
    """
    return any(mount.create for mount in service.mounts) and not service.inherit_host_group


def needs_host_user(service: ServiceResource) -> bool:
    """Whether a service's container must run as Forge's user instead of its image's, because of its mounts.

    That is so if a bind mount is writable, is not readable by every user, or lies in the lab's state
    directory. It is also so if the service sets `inheritHostGroup`. A service with Compose's defaults keeps
    the image's user, as in Compose, unless `mounts_state` is true for it.
    """
    if service.compose_defaults:
        return mounts_state(service)
    binds = [mount for mount in service.mounts if not mount.volume and not mount.is_foreign]
    return service.inherit_host_group or any(
        mount.create or not mount.read_only or not _is_public(Path(mount.source)) for mount in binds
    )


def _is_public(source: Path) -> bool:
    """Whether every user can read a file or a whole directory."""
    try:
        for path in chain([source], source.rglob("*")):
            wanted = stat.S_IROTH | stat.S_IXOTH if path.is_dir() else stat.S_IROTH
            if path.stat().st_mode & wanted != wanted:
                return False
    except OSError:
        return False
    return True
