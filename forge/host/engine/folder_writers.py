"""Find the host folders that running containers can write through their mounts.

It covers the containers of all labs, and those of the user's own Compose project.
"""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import PurePosixPath

from forge.host.engine.client import Engine
from forge.host.engine.labels import ENVIRONMENT_ID, compose_project, owner_of
from forge.host.engine.models import ContainerInfo
from forge.plan.data_safety.folders import FolderWriter
from forge.spec.compose.project import ProjectIdentity

_PROJECT = "com.docker.compose.project"
_WORKING_DIR = "com.docker.compose.project.working_dir"
_DESKTOP_PREFIX = re.compile(r"^/host_mnt(?=/)")
"""Matches the prefix that Docker Desktop adds when it reports a host path as its VM sees it."""


def folder_writers(engine: Engine, projects: Collection[ProjectIdentity]) -> Iterator[FolderWriter]:
    """Yield the writable mounts of the running containers of all labs and of the given projects.

    A Compose project is recognised by its name, or by its folder if it was started under another name with
    `-p`.
    """
    for container in engine.containers(("label", ENVIRONMENT_ID)):
        yield from _writers(container)
    names = {project.name for project in projects}
    folders = {os.path.realpath(project.folder) for project in projects}
    for container in engine.containers(("label", _PROJECT)) if projects else ():
        project = compose_project(container.labels)
        folder = container.labels.get(_WORKING_DIR)
        if project and (project in names or (folder and os.path.realpath(folder) in folders)):
            yield from (replace(writer, project=project) for writer in _writers(container))


def _writers(container: ContainerInfo) -> Iterator[FolderWriter]:
    if not (container.is_up or container.status == "restarting"):
        return
    for target, source in container.mount_sources.items():
        if source in container.writable_sources:
            yield FolderWriter(
                f"container {container.name}",
                os.path.realpath(_DESKTOP_PREFIX.sub("", source)),
                target,
                is_at_volume=any(
                    PurePosixPath(target) == PurePosixPath(one) for one in container.image_volumes
                ),
                lab=owner_of(container.labels),
            )
