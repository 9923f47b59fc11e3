"""Per-kind hooks for defaulting, preparing and validating objects, like kube-apiserver's REST strategies.

A kind without a strategy is stored as sent. Hooks may modify the new document but never the old one, and
validators modify nothing.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.model import Cause, Schema
from forge.embedded.api.schema.validate import validate as validate_schema


def _no_defaults(document: Json) -> None:
    """Do nothing. This is the `default` hook of a kind that has no defaults."""


def _no_create(cluster: Cluster, document: Json) -> None:
    """Leave a new object unchanged."""


def _no_update(cluster: Cluster, new: Json, old: Json) -> None:
    """Leave an updated object unchanged."""


def _no_causes(_document: Json) -> list[Cause]:
    return []


def _no_update_causes(_new: Json, _old: Json) -> list[Cause]:
    return []


def _no_warnings(_document: Json) -> list[str]:
    return []


@dataclass(frozen=True, slots=True)
class Strategy:
    """The write behaviour of one kind.

    default: fills in defaults after decoding.
    create, update: prepare the object before validation.
    generation: changes outside metadata and status increment metadata.generation.
    generation_of_annotations: annotation changes do too.
    has_status: `status` is written only through its subresource.
    unconditional: PUT needs no resourceVersion.
    return_deleted_object: DELETE responds with the object instead of a Status.
    graceful: returns the object's grace period in seconds, or None to delete it immediately.
    """

    default: Callable[[Json], None] = _no_defaults
    create: Callable[[Cluster, Json], None] = _no_create
    update: Callable[[Cluster, Json, Json], None] = _no_update
    validate: Callable[[Json], list[Cause]] = _no_causes
    validate_update: Callable[[Json, Json], list[Cause]] = _no_update_causes
    validate_status: Callable[[Json, Json], list[Cause]] = _no_update_causes
    warn: Callable[[Json], list[str]] = _no_warnings
    generation: bool = False
    generation_of_annotations: bool = False
    has_status: bool = False
    unconditional: bool = True
    create_on_update: bool = False
    return_deleted_object: bool = False
    graceful: Callable[[Json], int | None] | None = None


PLAIN = Strategy()
_table: dict[str, Strategy] = {}


def register(storage: str, strategy: Strategy) -> None:
    """Set the defaulting and validation hooks of a resource. *storage* is a name like `deployments.apps`."""
    _table[storage] = strategy


def of(resource: Resource) -> Strategy:
    """Return the hooks that default, prepare and validate objects of a built-in or custom resource."""
    if resource.custom is not None:
        return _custom_strategy(resource.custom.schema, has_status=resource.subresource("status") is not None)
    return _table.get(resource.storage, PLAIN)


@lru_cache(maxsize=256)
def _custom_strategy(schema: Schema, *, has_status: bool) -> Strategy:
    def validate(document: Json) -> list[Cause]:
        return validate_schema(document, schema, None)

    def validate_update(new: Json, old: Json) -> list[Cause]:
        return validate_schema(new, schema, old)

    return Strategy(
        validate=validate,
        validate_update=validate_update,
        validate_status=validate_update,
        generation=True,
        has_status=has_status,
        unconditional=False,
    )


def bumps_generation(strategy: Strategy, new: Json, old: Json) -> bool:
    """Return whether the change increments metadata.generation."""
    if not strategy.generation:
        return False
    ignored = {"apiVersion", "kind", "metadata"} | ({"status"} if strategy.has_status else set())
    if any(new.get(key) != old.get(key) for key in (set(new) | set(old)) - ignored):
        return True
    annotations = [(o["metadata"].get("annotations") or {}) for o in (new, old)]
    return strategy.generation_of_annotations and annotations[0] != annotations[1]


def split_status(strategy: Strategy, new: Json, old: Json | None, subresource: str) -> None:
    """Discard status changes in writes to the main resource, and all but status in writes to /status."""
    if not strategy.has_status:
        return
    if subresource == "status":
        for key in (set(new) | set(old or {})) - {"apiVersion", "kind", "metadata", "status"}:
            _copy_field(new, old or {}, key)
    elif subresource in ("", "scale"):
        _copy_field(new, old or {}, "status")


def _copy_field(new: Json, old: Json, key: str) -> None:
    if key in old:
        new[key] = old[key]
    else:
        new.pop(key, None)
