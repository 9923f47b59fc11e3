"""Validate YAML nodes against the schema, recovering from errors.

Invalid elements are reported and removed, and the rest is validated again. One mistake therefore hides no
others, and the rules still see every valid element.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from forge.spec.model import API_VERSION, Environment
from forge.spec.parser.nodes import ListNode, Node, Path, at, child, plain, with_spelled_floats
from forge.spec.schema_errors import SchemaViolation, translate_error
from forge.spec.source import Source
from praxis_frozen import Frozen

_ROUNDS = 12  # each round removes at least one level, and the models are nine levels deep
_MAX_FINDINGS = 500  # a file with more is unlikely to be a forge.yaml

_PLACEHOLDERS: Mapping[str, object] = {
    "apiVersion": API_VERSION,
    "kind": "Environment",
    "metadata": {"name": "environment"},
    "spec": {},
}
"""Valid stand-ins for the required top-level keys of forge.yaml.

One replaces a key that is missing or invalid, so that the rest of the file can still be checked.
"""
_PLACEHOLDER_PARENTS: tuple[Path, ...] = ((), ("spec",))
"""The paths of the mappings that validation does not drop when they lack a required key.

They are the top level of forge.yaml, whose missing keys come from `_PLACEHOLDERS`, and `spec`.
"""


class ValidationResult(Frozen):
    """The result of validating a forge.yaml against the schema.

    Attributes:
        environment: The configuration without its invalid parts, or None if even that does not validate.
        findings: The schema errors.
        source: Finds the file and line of each field.
    """

    environment: Environment | None
    findings: tuple[SchemaViolation, ...]
    source: Source


def _data(root: Node) -> object:
    """Convert the YAML tree to plain values. Numbers in a cluster's properties keep their spelling."""
    data: Any = plain(root)
    clusters = at(root, ("spec", "clusters"))
    for index, cluster in enumerate(clusters.items if isinstance(clusters, ListNode) else ()):
        if properties := child(cluster, "properties"):
            data["spec"]["clusters"][index]["properties"] = plain(with_spelled_floats(properties))
    return data


def validate(file: str, text: str, root: Node) -> ValidationResult:
    """Build an Environment from *root*, collecting every schema violation."""
    data = _data(root)
    gone: dict[Path, SchemaViolation] = {}
    findings: dict[tuple[Path, str], SchemaViolation] = {}
    for round_ in range(_ROUNDS):
        left, removed = _without(data, frozenset(gone)) if round_ else (data, {})
        if round_ and isinstance(left, dict):
            left = {**_PLACEHOLDERS, **left}
        translate = Source(file, text, root, removed=removed)
        environment, errors = _attempt(left)
        if environment is not None:
            source = _source(translate, findings.values(), gone)
            return ValidationResult(environment, tuple(findings.values()), source)
        for error in errors[:_MAX_FINDINGS]:
            found = translate_error(error, translate)
            if not found.echo and not (round_ and _is_follow_on(found, gone)):
                findings.setdefault((found.path, found.message), found)
            if not (found.missing and found.path in _PLACEHOLDER_PARENTS):
                gone.setdefault(found.path, found)  # a missing key invalidates its whole mapping
        if len(errors) > _MAX_FINDINGS:
            break
    whole = Source(file, text, root)
    return ValidationResult(None, tuple(findings.values()), _source(whole, findings.values(), gone))


def _attempt(data: object) -> tuple[Environment | None, list[ErrorDetails]]:
    """Validate *data* once, and return either the Environment or pydantic's errors.

    The exception is dropped because it holds the input, which may contain secrets.
    """
    try:
        return Environment.model_validate(data), []
    except ValidationError as error:
        return None, error.errors(include_url=False)


def _is_follow_on(found: SchemaViolation, gone: Mapping[Path, SchemaViolation]) -> bool:
    """Whether a schema violation only reports the absence of an element that was dropped as invalid."""
    return found.missing and any(path[: len(found.path)] == found.path for path in gone)


def _without(
    data: object, gone: frozenset[Path], path: Path = ()
) -> tuple[object, dict[Path, tuple[int, ...]]]:
    """Return a copy of *data* without the paths in *gone*, and the removed indices of each list by path."""
    removed: dict[Path, tuple[int, ...]] = {}
    if isinstance(data, dict):
        kept: dict[str, object] = {}
        for key, value in data.items():
            if (*path, key) not in gone:
                kept[key], below = _without(value, gone, (*path, key))
                removed |= below
        return kept, removed
    if isinstance(data, list):
        lost = tuple(i for i in range(len(data)) if (*path, i) in gone)
        if lost:
            removed[path] = lost
        items: list[object] = []
        for index, value in enumerate(data):
            if index not in lost:
                item, below = _without(value, gone, (*path, index))
                items.append(item)
                removed |= below
        return items, removed
    return data, removed


def _source(
    read: Source, findings: Collection[SchemaViolation], gone: Mapping[Path, SchemaViolation]
) -> Source:
    """Return a copy of *read* that also records which paths excerpts mask, and which were dropped."""
    hides = frozenset(path for found in findings for path in found.hides)
    damaged = frozenset(path for path, found in gone.items() if not found.unknown)
    return replace(read, hides=hides, damaged=damaged)
