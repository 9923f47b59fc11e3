"""Apply `--compose-file`, `--profile`, `--env-file` and service names to a lab's Compose projects.

The command line can choose other Compose files, and can name services of inactive profiles.
"""

import posixpath
from collections.abc import Sequence
from dataclasses import replace

from forge.spec.compose.project import ComposeFailed, ComposeReader, ComposeRequest, Project
from praxis_frozen import Frozen

_SECTIONS = ("services", "volumes", "networks", "secrets", "configs")
NO_FLAGS = ComposeRequest(files=())


class ComposeChoice(Frozen):
    """The command-line options that change which Compose files and services a lab includes.

    Attributes:
        flags: The values of `--compose-file`, `--profile` and `--env-file`, for the lab's first Compose
            project.
        services: The service names on the command line, which are also looked up in inactive Compose
            profiles.
    """

    flags: ComposeRequest = NO_FLAGS
    services: tuple[str, ...] = ()


NO_CHOICE = ComposeChoice()


def as_arguments(flags: ComposeRequest) -> list[str]:
    arguments = [f"--compose-file={file}" for file in flags.files]
    arguments += [f"--profile={profile}" for profile in flags.profiles]
    arguments += [f"--env-file={file}" for file in flags.env_files]
    return arguments


def chosen_request(usual: ComposeRequest, choice: ComposeRequest) -> ComposeRequest:
    """Return the `docker compose config` arguments of forge.yaml (*usual*), overridden by command-line flags.

    The files, profiles and env files in *choice* each replace those in *usual*, unless they are empty.
    """
    return ComposeRequest(
        files=choice.files or usual.files,
        profiles=choice.profiles or usual.profiles,
        env_files=choice.env_files or usual.env_files,
    )


def add_on_demand(
    project: Project, request: ComposeRequest, names: Sequence[str], read: ComposeReader
) -> None:
    """Add to *project* the named services of inactive Compose profiles, with their dependencies.

    A name that Compose does not know is skipped. Raises ComposeFailed.
    """
    for name in names:
        if name in project.section("services"):
            continue
        try:
            part = read(replace(request, service=name))
        except ComposeFailed as error:
            if f"no such service: {name}" in error.message:
                # The name may belong to a service of forge.yaml, a replica or an image, which Compose does
                # not know.
                continue
            raise
        project.on_demand += part.section("services").keys() - project.section("services").keys()
        for section in _SECTIONS:
            project.model[section] = part.section(section) | project.section(section)


def separate_volumes(project: Project, usual: ComposeRequest, read: ComposeReader) -> set[str]:
    """Return the keys of the volumes that *project* must not share with the project in forge.yaml.

    *project* is a Compose project that command-line flags chose, and *usual* describes the one that
    forge.yaml includes. A volume is separate if Compose would give it another Docker name, as under another
    project name. Otherwise `down -v` on one project would delete the data of the other.

    The result also decides the volumes' names on the engine, so existing labs would lose their data if this
    rule changed.
    """
    if not project.section("volumes"):
        return set()
    try:
        model = read(usual).model
    except ComposeFailed:
        # The usual files may need a variable that only the chosen env file sets. Compose names a project
        # after its folder by default, so the folders then decide whether the volumes are shared.
        usual_file = posixpath.normpath(posixpath.join(project.lab_folder, usual.files[0]))
        is_same_folder = posixpath.dirname(usual_file) == project.folder
        return set() if is_same_folder else set(project.section("volumes"))
    usual_names = {key: volume.get("name") for key, volume in model.get("volumes", {}).items()}
    separate = set()
    for key, volume in project.section("volumes").items():
        if key in usual_names:
            is_shared = volume.get("name") == usual_names[key]
        else:
            is_shared = project.model["name"] == model["name"]
        if not is_shared:
            separate.add(key)
    return separate


def warn_about_file_variable(project: Project, request: ComposeRequest) -> None:
    """Warn if COMPOSE_FILE would make Compose read other files than the lab does."""
    if not project.file_variable:
        return

    def absolute(names: Sequence[str]) -> list[str]:
        return [posixpath.normpath(posixpath.join(project.lab_folder, name)) for name in names]

    if absolute(project.file_variable.split(":")) != absolute(request.files):
        message = f"Forge ignores COMPOSE_FILE, and reads {', '.join(request.files)}"
        project.warn((), message, "pass each file with --compose-file, or list them under `include`")
