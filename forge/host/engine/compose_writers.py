"""Find what the running containers of the user's own Compose project can write."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator

from forge.host.engine.client import Engine
from forge.host.engine.labels import compose_project
from forge.plan.folders import FolderWriter
from forge.spec.compose.project import ProjectIdentity

_PROJECT = "com.docker.compose.project"
_WORKING_DIR = "com.docker.compose.project.working_dir"
_DESKTOP_PREFIX = re.compile(r"^/host_mnt(?=/)")
"""Docker Desktop may report a path as its virtual machine sees it."""


def folder_writers(engine: Engine, projects: Collection[ProjectIdentity]) -> Iterator[FolderWriter]:
    """A project is known by its name, or by its folder if it was started under another name with `-p`."""
    names = {project.name for project in projects}
    folders = {os.path.realpath(project.folder) for project in projects}
    for container in engine.containers(("label", _PROJECT)):
        project = compose_project(container.labels)
        if project is None or not (container.is_up or container.status == "restarting"):
            continue
        folder = container.labels.get(_WORKING_DIR)
        if project in names or (folder and os.path.realpath(folder) in folders):
            for source in container.writable_sources:
                yield FolderWriter(container.name, project, os.path.realpath(_DESKTOP_PREFIX.sub("", source)))
