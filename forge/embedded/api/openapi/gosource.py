"""A minimal Go parser for Kubernetes' `types.go` files.

It reads struct, alias and constant declarations with their comments and tags, which hold descriptions,
`+markers`, JSON names, protobuf numbers and merge keys.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from praxis_frozen import Frozen

STRUCT: Final = re.compile(r"^type (\w+) struct ?\{(\})?$")
ALIAS: Final = re.compile(r"^type (\w+) ([\w.\[\]*]+)$")
MEMBER: Final = re.compile(r"^\s+(?:(\w+)\s+)?([\w.\[\]*]+)\s*`([^`]*)`")
TAG: Final = re.compile(r'(\w+):"([^"]*)"')
CONSTANT: Final = re.compile(r'^\s*(?:const )?\w+\s+(?:v1\.)?(\w+)\s+= "([^"]*)"')
IMPORT: Final = re.compile(r'^\s*(?:import )?(?:(\w+) )?"(k8s\.io/[^"]+)"')


class GoField(Frozen):
    """A Go struct field. `name` is empty for an embedded struct."""

    name: str
    type: str
    tags: dict[str, str]
    comment: tuple[str, ...]


class GoType(Frozen):
    """A Go type declaration.

    `alias` is the underlying type, as in `type Protocol string`, and is empty for a struct. `imports` maps
    the import names in its file to package paths.
    """

    package: str
    name: str
    alias: str
    comment: tuple[str, ...]
    members: tuple[GoField, ...]
    imports: dict[str, str]


@dataclass(slots=True)
class GoPackage:
    """A Go package's types by name, and its string constants by type."""

    path: str
    types: dict[str, GoType] = field(default_factory=dict)
    constants: dict[str, list[str]] = field(default_factory=dict)


def package(root: Path, path: str) -> GoPackage:
    """Parse the package *path*, such as `k8s.io/api/core/v1`, under *root*. Raises FileNotFoundError."""
    found = GoPackage(path)
    for file in sorted((root / path).iterdir()):
        if file.suffix == ".go" and not re.search(r"(_test|^zz_.*|\.pb|_doc_generated)\.go$", file.name):
            _file(file.read_text(encoding="utf-8"), found)
    return found


def _file(text: str, found: GoPackage) -> None:
    lines = text.splitlines()
    imports = dict(_imports(lines))
    comment: list[str] = []
    for at, line in enumerate(lines):
        if line.startswith("//"):
            comment.append(_comment_text(line))
        elif struct := STRUCT.match(line):
            members = () if struct[2] else tuple(_members(lines, at + 1))
            name = struct[1]
            found.types[name] = GoType(found.path, name, "", tuple(comment), members, imports)
        elif alias := ALIAS.match(line):
            found.types[alias[1]] = GoType(found.path, alias[1], alias[2], tuple(comment), (), imports)
        elif constant := CONSTANT.match(line):
            found.constants.setdefault(constant[1], []).append(constant[2])
        if not line.startswith("//"):
            comment = []


def _imports(lines: list[str]) -> Iterator[tuple[str, str]]:
    for line in lines:
        if found := IMPORT.match(line):
            yield found[1] or found[2].rsplit("/", 1)[-1], found[2]


def _members(lines: list[str], at: int) -> Iterator[GoField]:
    comment: list[str] = []
    while lines[at] != "}":
        line = lines[at].strip()
        at += 1
        if line.startswith("//"):
            comment.append(_comment_text(line))
            continue
        if found := MEMBER.match(lines[at - 1]):
            tags = dict(TAG.findall(found[3]))
            yield GoField(found[1] or "", found[2], tags, tuple(comment))
        comment = []


def _comment_text(line: str) -> str:
    return line[2:].removeprefix(" ")
