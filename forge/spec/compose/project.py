"""Types for the arguments of `docker compose config`, the project that it prints, and its problems."""

import hashlib
import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from forge.spec.parser.nodes import Path
from forge.spec.problems import Severity
from praxis_frozen import Frozen

type Fields = dict[str, Any]
"""A JSON-like dict: part of the output of `docker compose config`, or forge.yaml fields made from it."""
_MAX_NAME = 24
_MAX_LABEL = 63
_HASH_DIGITS = 6
USE_ATTACH = "to test the project as it is, start it with Compose and run `praxis-forge attach`"


class ComposeRequest(Frozen):
    """The arguments of one `docker compose config` call. Paths are relative to forge.yaml.

    Attributes:
        service: If set, Compose prints only this service and its dependencies, even if its profile is
            inactive.
    """

    files: tuple[str, ...]
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    service: str | None = None


class ProjectIdentity(Frozen):
    """The names that Compose gives a project, its services and its volumes, and their names in the lab.

    Attributes:
        name, folder: The project's name and the folder of its first file, as in the labels that Compose puts
            on containers.
        external_volumes: The lab's names of the volumes that are `external`.
        on_demand: Compose's names of the services of inactive profiles that a command has asked for.
        services: Compose's names of all its services.
        volume_names: By the lab's name of a volume, the name that Compose would give it on the engine.
        volumes_with_name: The lab's names of the volumes whose Docker name is not Compose's default,
            PROJECT_KEY.
        replicas: By the lab's name of each Compose service, the names of its replicas.
        restarted_with: By the lab's name of a service, the services that depend on it with `restart: true`.
        secret_files, secret_variables: The absolute paths and the variables from which its `secrets` come.
    """

    name: str
    folder: str
    external_volumes: tuple[str, ...] = ()
    on_demand: tuple[str, ...] = ()
    services: tuple[str, ...] = ()
    volume_names: Mapping[str, str] = field(default_factory=dict)
    volumes_with_name: tuple[str, ...] = ()
    replicas: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    restarted_with: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    secret_files: tuple[str, ...] = ()
    secret_variables: tuple[str, ...] = ()


class ComposeFailed(Exception):
    """`docker compose` is not installed, or it rejected the Compose files.

    The values of the project's variables are masked in the message, because they may be secret.
    """

    def __init__(self, message: str, help_: str) -> None:
        super().__init__(message)
        self.message = message
        self.help = help_


class Finding(Frozen):
    """An error or warning about one key of a Compose project, such as `services.web.ports`."""

    code: str
    severity: Severity
    message: str
    path: Path
    help: str = ""


@dataclass(slots=True, repr=False)
class Project:
    """A Compose project as `docker compose config` prints it, with the problems found in it.

    Attributes:
        folder: The directory of its first file.
        lab_folder: The directory of forge.yaml.
        variables: The variables that the files refer to. An unset one is empty.
        on_demand: The services of inactive profiles that a command has asked for.
        separate_volumes: If command-line flags chose these Compose files, the keys of the volumes that must
            not share data with the project that forge.yaml includes.
        file_variable: The value of COMPOSE_FILE, from the shell or from .env.
        recorded_name: The name that an earlier run derived for the lab, if that lab or its data still exists.
    """

    model: Fields
    folder: str
    lab_folder: str
    variables: Mapping[str, str] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    on_demand: list[str] = field(default_factory=list)
    separate_volumes: set[str] = field(default_factory=set)
    file_variable: str = ""
    recorded_name: str = ""

    def section(self, name: str) -> dict[str, Fields]:
        """Return a top-level section of the Compose project, such as `services`, or {} if it has none."""
        return self.model.get(name) or {}

    def refuse(self, path: Path, reason: str = "") -> None:
        message = f"Forge does not support {'.'.join(map(str, path))}"
        if reason:
            message += f": {reason}"
        help_ = "change it, or `!reset` it in a second Compose file that only forge.yaml includes"
        help_ += f"; {USE_ATTACH}"
        self.findings.append(Finding("FG0157", Severity.ERROR, message, path, help_))

    def warn(self, path: Path, message: str, help_: str = "") -> None:
        self.findings.append(Finding("FG0158", Severity.WARNING, message, path, help_))

    def leave_out(self, path: Path, reason: str) -> None:
        self.warn(path, f"Forge does not apply {'.'.join(map(str, path))}: {reason}")

    def relative(self, path: str) -> str:
        """Convert an absolute path to one that is relative to the folder of forge.yaml."""
        return posixpath.relpath(path, self.lab_folder)


type ComposeReader = Callable[[ComposeRequest], Project]
"""A function that runs Compose for a request, and returns the project. Raises ComposeFailed."""


def lab_name(name: str) -> str:
    """Return the lab's name for a service or volume, which is a DNS label: `My_DB` becomes `my-db`."""
    return re.sub(r"[^a-z0-9-]", "-", name.lower()).strip("-")


def derived_name(project: Project) -> str:
    """Return the name of a lab whose forge.yaml states none, such as `shop-lab` for the project `shop`.

    Containers are named after it, so it must differ from the project's name, and leave room for a service's.
    A shortened name ends in a hash, because the folders of two worktrees often differ only at the end.
    """
    if project.recorded_name:
        return project.recorded_name
    whole = str(project.model.get("name", ""))
    name = lab_name(whole) or "compose"
    longest = max(map(len, project.section("services")), default=0)
    room = min(_MAX_NAME, _MAX_LABEL - len("-lab--99") - longest)
    if len(name) <= room:
        return f"{name}-lab"
    digest = hashlib.sha256(whole.encode()).hexdigest()[:_HASH_DIGITS]
    return f"{name[: max(room - _HASH_DIGITS - 1, 1)].rstrip('-')}-lab-{digest}"


def nested(fields: Fields, path: str) -> Any:
    """Return the value at a dotted path, or None."""
    value: Any = fields
    for key in path.split("."):
        value = (value or {}).get(key)
    return value
