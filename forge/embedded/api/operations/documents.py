"""Helpers that prune, validate, patch, select and describe API objects for the request handlers.

They wrap the schema, patch, server-side apply, selector and OpenAPI packages, and convert patch, apply and
selector errors to ApiError.
"""

import json
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any

from forge.embedded.api import fields, status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.encoding import gostruct
from forge.embedded.api.machinery import selectors
from forge.embedded.api.machinery.values import Json, encode
from forge.embedded.api.openapi import builtin, data, gnostic, protobuf, swagger
from forge.embedded.api.openapi import document as openapi_document
from forge.embedded.api.operations import strategy
from forge.embedded.api.operations.options import WriteOptions
from forge.embedded.api.patch import errors, merge, strategic
from forge.embedded.api.patch import json as json_patch
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema import default as defaults
from forge.embedded.api.schema import prune as pruning
from forge.embedded.api.schema import structural, validate
from forge.embedded.api.schema.model import Cause, Schema
from forge.embedded.api.ssa import apply as ssa
from forge.embedded.api.ssa import reset

type Matches = Callable[[Json], bool]
DEFINITIONS = "v1.32"


def schema_of(resource: Resource) -> Schema:
    """Return the schema of a built-in or custom resource."""
    if resource.custom is not None:
        return resource.custom.schema
    found = builtin.builtin(resource.group, resource.version, resource.kind)
    if found is None:
        raise LookupError(f"no packaged definition of {resource.kind}")
    return found


def read_schema(openapi: Json) -> Schema:
    """Load a stored CRD's schema, which was validated when it was written."""
    return structural.read_root(openapi)


def schema_causes(openapi: Json, path: str) -> list[Cause]:
    """Validate a CRD schema and return its errors."""
    try:
        structural.parse(openapi, path=path)
    except structural.SchemaInvalid as error:
        return error.causes
    return []


def prune_and_default(document: Json, schema: Schema) -> tuple[Json, list[str]]:
    """Drop the fields of a custom resource that *schema* does not declare, and fill in its defaults.

    Returns the result and the paths of the dropped fields. The metadata is left as it is.
    """
    meta = document.get("metadata")
    pruned, unknown = pruning.prune(document, schema)
    filled = defaults.default(pruned, schema)
    if meta is not None:
        filled["metadata"] = meta
    return filled, unknown


def validate_object(document: Json, schema: Schema, old: Json | None) -> list[Cause]:
    """Validate *document* against *schema*, as an update of *old* if given."""
    return validate.validate(document, schema, old)


def apply_patch(document: Json, patch: Any, media: str, resource: Resource | None) -> Json:
    """Return the patched document. Without *resource*, a strategic patch acts as a merge patch."""
    try:
        if media == "application/json-patch+json":
            return json_patch.apply_json(document, patch)
        if media == "application/merge-patch+json" or resource is None:
            return merge.apply_merge(document, patch)
        return strategic.apply_strategic(document, patch, schema_of(resource))
    except errors.PatchRejected as error:
        raise status.ApiError(error.code, error.reason, error.message, error.details) from None


def unknown_patch_fields(patch: Any, media: str) -> list[str]:
    """Return a message for each unknown field in a JSON Patch's operations, or [] for other patch types."""
    return json_patch.unknown_fields(patch) if media == "application/json-patch+json" else []


def _write_context(
    cluster: Cluster, resource: Resource, opts: WriteOptions, subresource: str
) -> ssa.WriteContext:
    has_status = strategy.of(resource).has_status
    return ssa.WriteContext(
        opts.manager,
        schema_of(resource),
        resource.api_version,
        cluster.now(),
        subresource,
        reset.reset_fields(subresource, has_status=has_status),
    )


def update_managed_fields(
    cluster: Cluster,
    resource: Resource,
    old: Json | None,
    new: Json,
    opts: WriteOptions,
    subresource: str = "",
) -> None:
    """Update the managedFields of *new* for a write that is not an apply."""
    write = _write_context(cluster, resource, opts, subresource)
    old = _served_entries(cluster, resource, old)
    new["metadata"] = (_served_entries(cluster, resource, new) or new)["metadata"]
    entries = ssa.track_update(old, new, write, blank=zero_object(resource))
    if entries:
        new["metadata"]["managedFields"] = entries
    else:
        new["metadata"].pop("managedFields", None)


def _served_entries(cluster: Cluster, resource: Resource, old: Json | None) -> Json | None:
    """Return an object without the managedFields entries of CRD versions that are not served any more."""
    entries = old["metadata"].get("managedFields") if old and resource.custom else None
    if old is None or not entries:
        return old
    group = f"{resource.group}/"
    kept = [
        e
        for e in entries
        if not str(e.get("apiVersion", "")).startswith(group)
        or cluster.registry.find(resource.group, e["apiVersion"].removeprefix(group), resource.plural)
    ]
    return old if len(kept) == len(entries) else old | {"metadata": old["metadata"] | {"managedFields": kept}}


def zero_object(resource: Resource) -> Json:
    """Return the empty object that a new object is compared with to compute its managedFields.

    This is the zero Go struct for a built-in kind, and {} for a custom resource.
    """
    if resource.custom is not None:
        return {}
    return gostruct.empty(data.full_name(resource.group, resource.version, resource.kind))


def server_side_apply(
    cluster: Cluster,
    resource: Resource,
    live: Json | None,
    wanted: Json,
    opts: WriteOptions,
    subresource: str,
) -> Json:
    """Return the object that results from server-side applying *wanted* to *live*, without storing it.

    *live* is None for a new object. Raises 409 for field conflicts unless *opts* forces the apply, and
    another ApiError if *wanted* does not match the schema.
    """
    write = _write_context(cluster, resource, opts, subresource)
    try:
        outcome = ssa.apply(live, wanted, write, force=opts.force)
    except ssa.ApplyRejected as error:
        raise status.ApiError(error.code, "", error.message) from None
    if isinstance(outcome, ssa.ApplyConflicts):
        found = [cause.as_json() for cause in outcome.causes]
        raise status.ApiError(409, "Conflict", outcome.message, {"causes": found})
    return outcome.object


@lru_cache(maxsize=256)
def label_matcher(text: str) -> Matches:
    """Compile a label selector into a predicate. Raises 400."""
    try:
        chosen = selectors.parse_labels(text)
    except ValueError as error:
        raise status.bad_request(str(error)) from None
    return lambda document: chosen.matches(document["metadata"].get("labels") or {})


def field_matcher(resource: Resource, text: str) -> Matches:
    """Compile a field selector into a predicate. Raises 400 for bad syntax or an unsupported field."""
    try:
        chosen = selectors.parse_fields(text)
    except ValueError as error:
        raise status.bad_request(str(error)) from None
    return fields.matcher(resource, chosen)


def from_protobuf(body: bytes, group: str, version: str, kind: str) -> Any:
    """Decode a protobuf body. Raises ValueError with kube-apiserver's message."""
    return protobuf.decode(body, group=group, version=version, kind=kind)


def go_json(document: Json, *, custom: bool) -> str:
    """Format *document* as JSON for an error message, with its keys in the order that Go prints them.

    A *custom* resource is sorted by key at every level. For a built-in kind only the top level is sorted.
    """
    outer = dict(sorted(document.items()))
    return json.dumps(outer, separators=(",", ":"), ensure_ascii=False, sort_keys=custom)


def openapi(group: str, version: str, resources: list[Resource]) -> Json:
    """Build the OpenAPI v3 document of a group version."""
    return openapi_document.document(group, version, [_resource_spec(r) for r in resources])


def openapi_v2(groups: Iterable[tuple[str, str, list[Resource]]]) -> Json:
    """Build the OpenAPI v2 definitions for each (group, version, resources)."""
    return swagger.definitions((g, v, [_resource_spec(r) for r in resources]) for g, v, resources in groups)


def swagger_json(definitions: Json) -> bytes:
    """Encode the OpenAPI v2 document as JSON."""
    return encode({**swagger.head(), "definitions": dict(sorted(definitions.items()))})


def swagger_protobuf(definitions: Json) -> bytes:
    """Encode the OpenAPI v2 document as protobuf, for kubectl."""
    return gnostic.document(swagger.head()) + gnostic.definitions(definitions)


def _resource_spec(resource: Resource) -> openapi_document.ResourceSpec:
    subresources = tuple(
        openapi_document.SubresourceSpec(
            s.name, s.kind, s.group or resource.group, s.version or resource.version, s.verbs
        )
        for s in resource.subresources
    )
    custom = resource.custom
    return openapi_document.ResourceSpec(
        resource.plural,
        resource.kind,
        resource.lists,
        resource.namespaced,
        resource.verbs,
        subresources,
        custom.openapi if custom else None,
        custom.selectable if custom else (),
    )
