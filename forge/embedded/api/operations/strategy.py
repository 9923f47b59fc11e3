"""Per-kind hooks for defaulting, preparing and validating objects, like kube-apiserver's REST strategies.

A kind without a strategy gets only the checks that apply to all kinds, such as those of its metadata. Hooks
may modify the new document but never the old one, and validators modify nothing.
"""

from collections.abc import Callable
from functools import lru_cache

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.model import Cause, Schema
from forge.embedded.api.schema.validate import validate as validate_schema
from praxis_frozen import Frozen


def _no_defaults(document: Json) -> None:
    """Do nothing. This is the `default` hook of a kind that has no defaults."""


def _no_create(cluster: Cluster, document: Json) -> None:
    """Do nothing. This is the `create` hook of a kind whose new objects need no preparation."""


def _no_update(cluster: Cluster, new: Json, old: Json) -> None:
    """Do nothing. This is the `update` hook of a kind whose changed objects need no preparation."""


def _no_causes(_document: Json) -> list[Cause]:
    return []


def _no_update_causes(_new: Json, _old: Json) -> list[Cause]:
    return []


def _no_warnings(_document: Json) -> list[str]:
    return []


class Strategy(Frozen):
    """The hooks and flags that decide how objects of one kind are written.

    Attributes:
        default: Fills in an object's defaults after decoding.
        create: Prepares a new object before validation.
        update: Prepares a changed object before validation.
        generation: If true, changes outside metadata and the status subresource increment
            metadata.generation.
        generation_of_annotations: If true, changes to annotations also increment metadata.generation.
        has_status: If true, `status` is written only through its subresource.
        unconditional: If true, a PUT needs no resourceVersion.
        create_on_update: If true, a PUT creates an object that does not exist.
        return_deleted_object: If true, DELETE responds with the object instead of a Status.
        graceful: Returns the object's grace period in seconds, or None to delete it immediately.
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
    """Reset the parts of *new* that a write to *subresource* may not change, from *old*.

    A write to the main resource, /scale or /finalize cannot change `status`. A write to /status can change
    only `status` and metadata. Kinds without a status subresource are left alone.
    """
    if not strategy.has_status:
        return
    if subresource == "status":
        for key in (set(new) | set(old or {})) - {"apiVersion", "kind", "metadata", "status"}:
            _copy_field(new, old or {}, key)
    elif subresource in ("", "scale", "finalize"):
        _copy_field(new, old or {}, "status")


def _copy_field(new: Json, old: Json, key: str) -> None:
    if key in old:
        new[key] = old[key]
    else:
        new.pop(key, None)
