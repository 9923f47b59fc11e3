"""Render objects and lists in the negotiated format: complete, as a Table, or metadata only."""

from functools import lru_cache
from typing import Any

import msgspec

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.encoding import negotiate
from forge.embedded.api.encoding.negotiate import JSON, ResponseFormat
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, serialize
from forge.embedded.api.machinery.values import Json, Record, encode
from forge.embedded.api.operations.reads import ListPage
from forge.embedded.api.resources import Resource
from forge.embedded.api.tables import table
from forge.embedded.api.tables.printers import Column

BUILTIN_OFFERED = "application/json, application/yaml, application/vnd.kubernetes.protobuf"


def negotiate_format(request: ApiRequest, resource: Resource) -> ResponseFormat:
    """Negotiate the response format. Raises 406, whose message differs for built-in and custom kinds."""
    try:
        return negotiate.response_format(request.accept)
    except status.ApiError:
        if resource.custom is not None or _mentions_offered(request.accept):
            raise
        message = f"406: Not Acceptable\n\nAvailable representations: {BUILTIN_OFFERED}"
        raise status.ApiError(406, "NotAcceptable", message, {}) from None


def _mentions_offered(accept: str) -> bool:
    """Return whether an Accept header lists JSON, YAML, protobuf or a wildcard, ignoring parameters."""
    return any(
        c.media in (*negotiate.OFFERED, "*/*", "application/*") for c in negotiate.parse_accept(accept)
    )


def render_record(
    cluster: Cluster,
    request: ApiRequest,
    resource: Resource,
    record: Record,
    form: ResponseFormat,
    code: int = 200,
) -> ApiResponse:
    """Build the HTTP response for one stored object, in the negotiated format *form*."""
    if not form.kind and form.media == JSON:
        return ApiResponse(record.body, code)
    return render_document(cluster, request, record.object, table.columns_of(resource), form, code)


def render_document(
    cluster: Cluster, request: ApiRequest, found: Json, columns: Any, form: ResponseFormat, code: int = 200
) -> ApiResponse:
    """Build the HTTP response for the object *found*: the whole object, a Table or only its metadata.

    *form* is the negotiated format, and *columns* are used for a Table. Raises 500 if *form* asks for a list.
    """
    if form.kind == "Table":
        include = request.query.get("includeObject", "")
        table.check_include(include)
        meta = {"resourceVersion": found["metadata"].get("resourceVersion", "")}
        result = table.table(
            columns, [found], cluster.clock(), version=form.version, include=include, meta=meta
        )
        return ApiResponse(serialize(result, form.media), code, form.media)
    if form.kind == "PartialObjectMetadata":
        return ApiResponse(serialize(table.partial(found, form.version), form.media), code, form.media)
    if form.kind == "PartialObjectMetadataList":
        raise status.internal("content is not a list")
    return ApiResponse(serialize(found, form.media), code, form.media)


def render_page(
    cluster: Cluster, request: ApiRequest, resource: Resource, found: ListPage, form: ResponseFormat
) -> ApiResponse:
    """Render one page of a list."""
    meta = _meta(resource, found)
    if form.kind == "Table":
        return ApiResponse(
            _table_page(cluster, request, resource, found, form, _plain_meta(meta)), media=form.media
        )
    if form.kind == "PartialObjectMetadata":
        go_type = (
            "*unstructured.UnstructuredList"
            if resource.custom
            else f"*{_go_package(resource)}.{resource.lists}"
        )
        message = f"you requested PartialObjectMetadata, but the requested object is a list ({go_type})"
        raise status.ApiError(406, "NotAcceptable", message)
    if form.kind == "PartialObjectMetadataList":
        items = [table.partial(r.object, form.version) for r in found.records]
        head = {"kind": "PartialObjectMetadataList", "apiVersion": f"meta.k8s.io/{form.version}"}
        return ApiResponse(
            serialize(head | {"metadata": _plain_meta(meta), "items": items}, form.media), media=form.media
        )
    body = _encode_list(resource, found, meta)
    if form.media != JSON:
        return ApiResponse(serialize(msgspec.json.decode(body), form.media), media=form.media)
    return ApiResponse(body)


def _go_package(resource: Resource) -> str:
    return resource.group.split(".")[0] or "core"


def _meta(resource: Resource, found: ListPage) -> Json:
    """Build ListMeta. Custom resource lists always include `continue`."""
    meta: Json = {"resourceVersion": str(found.version)}
    if found.continue_token or resource.custom is not None:
        meta["continue"] = found.continue_token
    if found.remaining is not None and found.continue_token:
        meta["remainingItemCount"] = found.remaining
    return meta


def _plain_meta(meta: Json) -> Json:
    return {k: v for k, v in meta.items() if v != ""}


def _table_page(
    cluster: Cluster,
    request: ApiRequest,
    resource: Resource,
    found: ListPage,
    form: ResponseFormat,
    meta: Json,
) -> bytes:
    include = request.query.get("includeObject", "")
    table.check_include(include)
    columns: tuple[Column, ...] = tuple(table.columns_of(resource))
    objects = [r.object for r in found.records]
    result = table.table(columns, objects, cluster.clock(), version=form.version, include=include, meta=meta)
    return serialize(result, form.media)


@lru_cache(maxsize=256)
def _item_prefix(kind: str, api_version: str) -> bytes:
    return encode({"kind": kind, "apiVersion": api_version})[:-1] + b","


def _encode_list(resource: Resource, found: ListPage, meta: Json) -> bytes:
    """Encode a page of objects as a Kubernetes list, such as a PodList, by joining their stored JSON."""
    head = encode({"kind": resource.lists, "apiVersion": resource.api_version, "metadata": meta})
    return head[:-1] + b',"items":[' + b",".join(_items(resource, found.records)) + b"]}"


def _items(resource: Resource, records: list[Record]) -> list[bytes]:
    """Encode list items. Items of built-in lists omit kind and apiVersion."""
    if resource.custom is not None:
        return [r.body for r in records]
    prefix = _item_prefix(resource.kind, resource.api_version)
    length = len(prefix)
    return [
        b"{" + r.body[length:]
        if r.body.startswith(prefix)
        else encode({k: v for k, v in r.object.items() if k not in ("kind", "apiVersion")})
        for r in records
    ]
