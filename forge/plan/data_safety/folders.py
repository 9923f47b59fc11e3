"""Types and path helpers to find the host folders that services can write to. No I/O."""

import posixpath
from pathlib import PurePosixPath

from forge.plan.values import Owner
from forge.spec.services import Service
from praxis_frozen import Frozen

LAB_FOLDER = "."


class FolderWriter(Frozen):
    """A running container or process, and a path on this machine to which it has write access.

    Attributes:
        target: The path inside the container at which `path` is mounted.
        is_at_volume: True if the container's image declares a `VOLUME` at `target`.
        lab, project: The lab or the Compose project that the container or process belongs to.
    """

    program: str
    path: str
    target: str = ""
    is_at_volume: bool = False
    lab: Owner | None = None
    project: str = ""


def writable_sources(service: Service) -> list[str]:
    """Return the paths that a service runs in or mounts for writing, as they are written in forge.yaml."""
    sources = [volume.source for volume in service.volumes if volume.source and not volume.read_only]
    if not service.image:
        sources.append(LAB_FOLDER)
    return list(dict.fromkeys(map(posixpath.normpath, sources)))


def is_in_state(source: str) -> bool:
    """Whether a mount's source lies in the lab's state directory, and so is not the user's."""
    return PurePosixPath(source).parts[:1] == (".forge",)


def overlap(first: str, second: str) -> bool:
    """Whether two resolved paths are the same, or one lies inside the other."""
    return PurePosixPath(first).is_relative_to(second) or PurePosixPath(second).is_relative_to(first)
