"""Present a Compose project as an included file, whose nodes point at the lines of the Compose files."""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from forge.errors import Place
from forge.spec.compose.images import images, root_of_builds
from forge.spec.compose.keys import RENAMED, reject_unknown_keys
from forge.spec.compose.mounts import named_volume, volume_name
from forge.spec.compose.networks import lab_subnet
from forge.spec.compose.project import Fields, Project, ProjectIdentity, derived_name, lab_name
from forge.spec.compose.services import replica_names, service_entries
from forge.spec.compose.sources import outline
from forge.spec.files import Files
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, Span
from forge.spec.problems import ConfigErrors, Problem
from forge.spec.redaction.names import is_secret_name
from forge.spec.source import Document, file_name

_COMPOSE_KEYS = {
    **{field: key for key, field in RENAMED.items() if "." not in key},
    "address": "networks",
    "args": "command",
    "dependsOn": "depends_on",
    "env": "environment",
    "extraHosts": "extra_hosts",
    "healthCheck": "healthcheck",
}
_PUBLIC_VARIABLES = ("PWD", "HOME", "COMPOSE_PROJECT_NAME")
"""The Compose variables that are never masked, because Forge prints their values in paths and names."""
_SHORT = 6
"""The minimum length at which the value of a Compose variable is masked in output.

A shorter value would match unrelated text, so it is masked only if its name suggests a secret.
"""


def compose_document(
    project: Project, texts: Mapping[str, str], main: str, files: Files, *, is_first: bool
) -> Document:
    """Translate a Compose project into a document to include. Raises ConfigErrors.

    *texts* holds the project's files by name, and *main* is the name of forge.yaml. The first project gives
    the lab its name, unless forge.yaml states one.
    """
    variables = {name: value for name, value in project.variables.items() if name not in _PUBLIC_VARIABLES}
    builder = NodeBuilder(texts, variables)
    reject_unknown_keys(project)
    if not project.section("services"):
        help_ = "if all have profiles, include it as {path: FILE, profiles: [NAME]}"
        project.warn(("services",), "the Compose file has no active service", help_)

    services: list[Node] = []
    for name in project.section("services"):
        for entry in service_entries(name, project, files):
            services.append(builder.entry(entry, ("services", name)))
    volumes: list[Node] = []
    for name in project.section("volumes"):
        volumes.append(builder.entry(named_volume(name, project), ("volumes", name)))
    image_entries = images(project)
    built: list[Node] = [builder.entry(image, ("services", name)) for name, image in image_entries.items()]

    top = builder.span(())
    spec = MapNode(top)
    for section, entries in (("services", services), ("volumes", volumes), ("images", built)):
        if entries:
            spec.keys[section] = top
            spec.entries[section] = ListNode(top, entries)
    if parent := root_of_builds(image_entries.values()):
        spec.keys["root"] = top
        spec.entries["root"] = ScalarNode(top, parent, plain=False, text=parent)
    if subnet := lab_subnet(project):
        spec.entries["network"] = builder.entry({"subnet": subnet}, ("networks",))

    problems = []
    for found in project.findings:
        span = builder.span(found.path)
        place = Place(file_name(main, span.file), span.line, span.column)
        problems.append(Problem(found.code, found.severity, found.message, place, help=found.help))
    if any(problem.is_error for problem in problems):
        raise ConfigErrors(main, problems)
    root = MapNode(top, {"spec": spec}, {"spec": top})
    if is_first:
        root.entries["metadata"] = builder.entry({"name": derived_name(project)}, ("name",))
        root.keys["metadata"] = top
    return Document("".join(texts.values()), root, tuple(problems), variables, _identity(project))


def _identity(project: Project) -> ProjectIdentity:
    volumes = {volume_name(name, project): volume for name, volume in project.section("volumes").items()}
    project_name = project.model.get("name", "")
    secrets = project.section("secrets").values()
    with_name = []
    for key, volume in project.section("volumes").items():
        if volume.get("name") != f"{project_name}_{key}":
            with_name.append(volume_name(key, project))
    return ProjectIdentity(
        project_name,
        project.folder,
        external_volumes=tuple(name for name, volume in volumes.items() if volume.get("external")),
        on_demand=tuple(project.on_demand),
        services=tuple(project.section("services")),
        volume_names={name: volume.get("name", "") for name, volume in volumes.items()},
        volumes_with_name=tuple(with_name),
        replicas={
            lab_name(name): tuple(replica_names(name, project)) for name in project.section("services")
        },
        restarted_with=_restarted_with(project),
        secret_files=tuple(one["file"] for one in secrets if one.get("file")),
        secret_variables=tuple(one["environment"] for one in secrets if one.get("environment")),
    )


def _restarted_with(project: Project) -> dict[str, tuple[str, ...]]:
    dependents: dict[str, tuple[str, ...]] = {}
    for name, service in project.section("services").items():
        for needed, dependency in service.get("depends_on", {}).items():
            if dependency.get("restart"):
                dependents[lab_name(needed)] = (*dependents.get(lab_name(needed), ()), lab_name(name))
    return dependents


def _is_hidden(name: str, value: str) -> bool:
    """Whether `config show` prints `${NAME}` in place of a Compose variable's value, which may be secret."""
    return len(value) >= (1 if is_secret_name(name) else _SHORT)


class NodeBuilder:
    """Builds YAML nodes for translated values, each with its position in the Compose files."""

    def __init__(self, texts: Mapping[str, str], variables: Mapping[str, str]) -> None:
        self._outlines = {name: outline(text, name) for name, text in texts.items()}
        self._hidden = {value: name for name, value in variables.items() if _is_hidden(name, value)}
        self._hidden_pattern = "|".join(map(re.escape, sorted(self._hidden, key=len, reverse=True)))

    def span(self, path: Path) -> Span:
        """Return the position of a key path, such as `services.web.ports`, in the Compose files.

        The last file that has the path wins. If none has it, the result is the position of its nearest
        ancestor.
        """
        best = Span(1, 1, 1, 1, next(iter(self._outlines)))
        best_depth = 0
        for root in self._outlines.values():
            node = root
            for depth, key in enumerate(map(str, path)):
                if not isinstance(node, MapNode) or key not in node.entries:
                    break
                if depth >= best_depth:
                    best = node.keys.get(key, node.span)
                    best_depth = depth
                node = node.entries[key]
        return replace(best, is_compose=True)

    def entry(self, fields: Fields, path: Path) -> MapNode:
        node = MapNode(self.span(path))
        for field, value in fields.items():
            span = self.span((*path, _COMPOSE_KEYS.get(field, field)))
            node.keys[field] = span
            node.entries[field] = self.node(value, span, is_name=field == "name")
        return node

    def node(self, value: Any, span: Span, *, is_name: bool = False) -> Node:
        if isinstance(value, dict):
            entries = {key: self.node(inner, span) for key, inner in value.items()}
            return MapNode(span, entries, dict.fromkeys(value, span))
        if isinstance(value, list):
            return ListNode(span, [self.node(item, span) for item in value])
        if not isinstance(value, str):
            return ScalarNode(span, value, text=json.dumps(value))
        written = None
        if self._hidden and not is_name:
            written = re.sub(self._hidden_pattern, lambda found: f"${{{self._hidden[found[0]]}}}", value)
        return ScalarNode(span, value, plain=False, written=written, text=value)
