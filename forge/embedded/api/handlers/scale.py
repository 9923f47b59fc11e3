"""Handlers for the scale subresource. Writes go to the parent object."""

from typing import Any

from forge.embedded.api import status
from forge.embedded.api.encoding import gostruct, negotiate
from forge.embedded.api.handlers import bodies, patch, responses
from forge.embedded.api.handlers.context import (
    RequestContext,
    check_uid,
)
from forge.embedded.api.handlers.messages import ApiResponse
from forge.embedded.api.machinery.values import Json, Record
from forge.embedded.api.operations import documents, options, reads, scale_conversion, writes
from forge.embedded.api.operations.options import WriteOptions

_SCALE = bodies.ExpectedKind("autoscaling", "v1", "Scale")
_SCALE_APPLY = (
    "failed to create manager for existing fields: failed to convert live object "
    "(/; autoscaling/v1, Kind=Scale) to proper version: "
    "request to convert CR to an invalid group/version: autoscaling/v1"
)


def serve(context: RequestContext, verb: str) -> ApiResponse:
    """Handle GET, PUT or PATCH of a Scale."""
    form = responses.negotiate_format(context.request, context.resource)
    if verb == "patch":
        record = _patch(context)
    elif verb == "update":
        record = _put(context)
    else:
        record = reads.get(context.cluster, context.resource, context.key)
    found = scale_conversion.scale_of(record.object, context.resource)
    return responses.render_document(context.cluster, context.request, found, scale_conversion.COLUMNS, form)


def _put(context: RequestContext) -> Record:
    request = context.request
    opts = options.write_options(request.query, request.agent, "UpdateOptions")
    expected = bodies.ExpectedKind("autoscaling", "v1", "Scale")
    media = negotiate.body_media(request.headers.get("Content-Type", ""))
    try:
        body = bodies.read(request.body, media, expected)
    except status.ApiError as error:
        if context.resource.custom is None or "no kind" not in error.message:
            raise
        scheme = "pkg/apiserver/customresource_handler.go:725"
        message = f'no kind is registered for the type v1.Scale in scheme "{scheme}"'
        raise status.bad_request(message) from None
    scale_conversion.check(body.document, context.key.name, context.resource)
    check_uid(context, body.document)
    return writes.update(
        context.cluster,
        context.resource,
        context.key,
        lambda document: scale_conversion.apply_to(document, body.document, context.resource),
        opts,
        subresource="scale",
    )


def _patch(context: RequestContext) -> Record:
    """Patch the Scale and write the result to the parent object."""
    media = patch.media_of(context)
    opts = patch.patch_options(context, media)
    value = patch.decode(context.request.body, media)
    record = reads.get(context.cluster, context.resource, context.key)
    if media == patch.APPLY_PATCH:
        if context.resource.custom is not None:
            raise status.internal(_SCALE_APPLY)
        return _apply(context, value, opts, record)
    before = scale_conversion.scale_of(record.object, context.resource)
    after = bodies.normalize(_body(documents.apply_patch(before, value, media, None)), _SCALE, []).document
    scale_conversion.check(after, context.key.name, context.resource)

    def change(document: Json) -> Json:
        return scale_conversion.apply_to(document, after, context.resource)

    return writes.update(context.cluster, context.resource, context.key, change, opts, subresource="scale")


def _body(value: Any) -> Json:
    """Default a body's kind and apiVersion to Scale's. Raises 400 if it is not an object."""
    if not isinstance(value, dict):
        raise status.bad_request(f"invalid object type: /, Kind={gostruct.json_type(value)}")
    return {"kind": _SCALE.kind, "apiVersion": _SCALE.api_version} | value


def _apply(context: RequestContext, value: Any, opts: WriteOptions, _record: Record) -> Record:
    """Apply a Scale, taking ownership of the parent's `spec.replicas`."""
    resource = context.resource
    body = bodies.normalize(_body(value), _SCALE, [])
    scale_conversion.check(body.document, context.key.name, resource)
    replicas = body.document["spec"].get("replicas", 0)
    applied: Json = {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": {"name": context.key.name, "namespace": context.key.namespace},
        "spec": {"replicas": replicas},
    }

    def change(document: Json) -> Json:
        return documents.server_side_apply(context.cluster, resource, document, applied, opts, "scale")

    return writes.update(
        context.cluster, resource, context.key, change, opts, subresource="scale", tracked=True
    )
