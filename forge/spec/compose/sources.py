"""Recognise Compose files, and find the files and variables that they refer to.

Compose itself interprets the files. Forge uses these references only to watch files for edits and to mask the
values of variables.
"""

import posixpath
import re
from collections.abc import Iterator
from functools import lru_cache

from forge.spec.parser.compose import compose as parse_yaml
from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
"""The default names of a Compose file, in the order in which Compose looks for them.

OVERRIDE_FILES is ordered in the same way.
"""
OVERRIDE_FILES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)

_FORGE_KEYS = ("apiVersion", "kind", "metadata", "spec")
_FORGE_KEY = re.compile(rf"^({'|'.join(_FORGE_KEYS)}):", re.MULTILINE)
_COMPOSE_NAME = re.compile(r"(docker-)?compose([._-].*)?\.(ya?ml|json)")
_VARIABLE = re.compile(r"\$\{?([A-Za-z_][A-Za-z0-9_]*)")


def outline(text: str, file: str = "") -> Node | None:
    """Parse a Compose file into YAML nodes with positions, or return None if Forge's parser cannot.

    Compose's `!reset` and `!override` tags are ignored.
    """
    without_tags = re.sub(r"!(reset|override)\b", lambda tag: " " * len(tag[0]), text)
    return parse_yaml(without_tags.removeprefix("\ufeff"), file).root


@lru_cache(maxsize=16)
def is_compose_file(name: str, text: str) -> bool:
    if _FORGE_KEY.search(text):
        return False
    has_compose_name = _COMPOSE_NAME.fullmatch(posixpath.basename(name)) is not None
    root = outline(text)
    if not isinstance(root, MapNode):
        return has_compose_name or re.search("^services:", text, re.MULTILINE) is not None
    if any(key in root.entries for key in _FORGE_KEYS):
        return False
    sections = [root.entries.get(key) for key in ("services", "networks", "volumes")]
    return has_compose_name or any(isinstance(section, MapNode) for section in sections)


def variable_names(text: str) -> set[str]:
    """Return the names that a Compose file or an env file interpolates."""
    return set(_VARIABLE.findall(text.replace("$$", "")))


def secret_variables(root: Node) -> Iterator[str]:
    """Yield the names of the environment variables that supply a Compose secret or config."""
    for section in ("secrets", "configs"):
        for entry in _members(child(root, section)):
            for name in _paths(child(entry, "environment")):
                yield from variable_names(f"${name}")


def compose_files(root: Node) -> Iterator[str]:
    """Yield the paths of the other Compose files that a Compose file names under `include` and `extends`."""
    yield from _paths(child(root, "include"))
    for service in _members(child(root, "services")):
        yield from _paths(at(service, ("extends", "file")))


def env_files(root: Node) -> Iterator[str]:
    """Yield the paths under `env_file` and `label_file` in a Compose file."""
    for owner in (*_members(child(root, "services")), *_members(child(root, "include"))):
        yield from _paths(child(owner, "env_file"))
        yield from _paths(child(owner, "label_file"))


def _members(node: Node | None) -> list[Node]:
    if isinstance(node, MapNode):
        return list(node.entries.values())
    return node.items if isinstance(node, ListNode) else []


def _paths(node: Node | None) -> Iterator[str]:
    """Yield the paths in a node that is a string, a mapping with `path`, or a list of either."""
    if isinstance(node, ScalarNode) and node.value:
        yield node.text
    elif isinstance(node, MapNode):
        yield from _paths(child(node, "path"))
    elif isinstance(node, ListNode):
        for item in node.items:
            yield from _paths(item)
