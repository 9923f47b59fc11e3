"""Read from a service's settings where its code may be: its project, its mounts and its command's files."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from forge.frozen import Frozen
from forge.host import git_files
from forge.host.file_lists import Scope
from forge.plan.data_safety.folders import is_in_state
from forge.plan.resources import ImageResource
from forge.plan.restarts.command_files import FileRole, command_files, mounted_role
from forge.plan.restarts.source_files import may_be_code
from forge.plan.values import Desired, Key
from forge.spec.model import EnvironmentSpec
from forge.spec.procfile import is_application, runs_a_server
from forge.spec.services import Service, Volume

INIT_SCRIPTS = "/docker-entrypoint-initdb.d"
"""The folder whose scripts the images of PostgreSQL, MySQL and MongoDB run on an empty database."""


class CodeFolder(Frozen):
    """A folder that a service may read code from: a process's project, or a mount."""

    top: Path
    mount: Volume | None = None

    def name_of(self, file: Path, own_folder: Path) -> PurePosixPath:
        """Return the path by which a file is judged. *own_folder* is the working directory of a process."""
        if self.mount is None:
            return PurePosixPath(
                file.relative_to(own_folder if file.is_relative_to(own_folder) else self.top)
            )
        # `./tests:/app/tests` holds tests, and `./tests/nginx:/etc/nginx` holds a server's settings.
        keeps_its_name = PurePosixPath(self.mount.target).name == self.top.name and self.top != own_folder
        return PurePosixPath(file.relative_to(self.top.parent if keeps_its_name else self.top))


def needs_a_guess(service: Service, root: Path) -> bool:
    """Return True unless `restartOnChange` lists a service's files. A path such as `*.py` shows no edit."""
    if service.restart_on_change is None:
        return True
    return not all(os.path.lexists(root / source) for source in service.restart_on_change)


def listed_paths(service: Desired) -> list[tuple[str, Scope]]:
    """Return the paths for which `restartOnChange` asks, in the service and in its mounts."""
    sources = [(path, Scope.SOURCES) for path in service.sources]
    return sources + [(path, Scope.MOUNT) for path in service.watched]


def is_known_server(service: Service) -> bool:
    """Return True if a service runs a program such as `redis-server`, and none of the user's code."""
    return not service.image and runs_a_server(service.shell_line) and not is_application(service.name)


def folder_of(service: Service, root: Path) -> Path:
    return (root / ("" if service.image else service.working_dir or "")).resolve()


def code_folders(service: Service, root: Path) -> list[CodeFolder]:
    """Return the folders in which a service's code is looked for."""
    found = []
    for path, mount in _mounts(service, root):
        if os.path.isdir(path) and _is_near(path, root.resolve()):  # noqa: PTH112 - it may be unreadable
            found.append(CodeFolder(path, mount))
    if not service.image:
        folder = folder_of(service, root)
        repository = git_files.repository_of(folder)
        found.append(CodeFolder(repository or (root.resolve() if folder.is_relative_to(root) else folder)))
        if repository not in (None, folder) and git_files.is_ignored(folder / "any"):
            found.append(CodeFolder(folder))
    return found


def _is_near(folder: Path, root: Path) -> bool:
    """Whether a mounted folder is part of the project, unlike `/`, /var/log or a cache in the home folder."""
    around = root if root.parent in (Path.home(), Path("/")) else root.parent
    return folder.is_relative_to(around) or git_files.repository_of(folder) is not None


def _mounts(service: Service, root: Path) -> Iterator[tuple[Path, Volume]]:
    """Yield the user's mounted paths, except those that `up` watches and a database's first scripts."""
    for mount in service.volumes:
        has_other_rule = mount.restart_on_change or mount.target.startswith(INIT_SCRIPTS)
        if mount.source and not is_in_state(mount.source) and not has_other_rule:
            yield (root / mount.source).resolve(), mount


def command_line(service: Service) -> str:
    return " ".join((*(service.entrypoint or ()), *service.command, *service.args))


def named_files(service: Service, root: Path) -> dict[Path, FileRole]:
    """Return the files that a service mounts singly, and the paths that its command's words would name."""
    line = command_line(service)
    roles = {} if service.image else command_files(line, folder_of(service, root))
    for source, mount in _mounts(service, root):
        target = Path(mount.target)
        if os.path.isfile(source) and may_be_code(PurePosixPath(source.name)):  # noqa: PTH113
            roles[source] = mounted_role(target, is_read_only=mount.read_only)
        # The image's WORKDIR is unknown, so it may be the mount or any folder above it.
        for folder in [Path(service.working_dir)] if service.working_dir else [target, *target.parents]:
            for path, role in command_files(line, folder).items():
                if path.is_relative_to(target):
                    roles.setdefault(source / path.relative_to(target), role)
    return roles


def build_context(service: Service, spec: EnvironmentSpec, root: Path) -> Path | None:
    builds = (image.build for image in spec.images if image.name == service.image)
    return next(((root / build.context).resolve() for build in builds if build), None)


def built_images(service: Desired, desired: Mapping[Key, Desired]) -> Iterator[ImageResource]:
    """Yield a service's image if the lab builds it, and then the lab's images that it is built from."""
    for need in service.needs:
        image = desired[need.key].resource if need.key in desired else None
        if isinstance(image, ImageResource) and image.build is not None:
            yield image
            yield from built_images(desired[need.key], desired)
