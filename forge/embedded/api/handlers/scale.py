"""Handlers for the scale subresource. Writes go to the parent object."""

from __future__ import annotations

from typing import Any

from forge.embedded.api import status
from forge.embedded.api.encoding import gostruct, negotiate
from forge.embedded.api.handlers import bodies, patch, responses
from forge.embedded.api.handlers.context import (
    Served,
    check_uid,
)
from forge.embedded.api.handlers.messages import Reply
from forge.embedded.api.machinery.values import Json, Record
from forge.embedded.api.operations import documents, options, reads, scale_conversion, writes
from forge.embedded.api.operations.options import WriteOptions

_SCALE = bodies.Expected("autoscaling", "v1", "Scale")
_SCALE_APPLY = (
    "failed to create manager for existing fields: failed to convert live object "
    "(/; autoscaling/v1, Kind=Scale) to proper version: "
    "request to convert CR to an invalid group/version: autoscaling/v1"
)


def serve(served: Served, verb: str) -> Reply:
    """Handle GET, PUT or PATCH of a Scale."""
    form = responses.wanted(served.ask, served.resource)
    if verb == "patch":
        record = _patch(served)
    elif verb == "update":
        record = _put(served)
    else:
        record = reads.get(served.cluster, served.resource, served.key)
    found = scale_conversion.scale_of(record.object, served.resource)
    return responses.document(served.cluster, served.ask, found, scale_conversion.COLUMNS, form)


def _put(served: Served) -> Record:
    ask = served.ask
    asked = options.write_options(ask.query, ask.agent, "UpdateOptions")
    wanted = bodies.Expected("autoscaling", "v1", "Scale")
    media = negotiate.body_media(ask.headers.get("Content-Type", ""))
    try:
        body = bodies.read(ask.body, media, wanted)
    except status.ApiError as error:
        if served.resource.custom is None or "no kind" not in error.message:
            raise
        scheme = "pkg/apiserver/customresource_handler.go:725"
        said = f'no kind is registered for the type v1.Scale in scheme "{scheme}"'
        raise status.bad_request(said) from None
    scale_conversion.check(body.document, served.key.name, served.resource)
    check_uid(served, body.document)
    return writes.update(
        served.cluster,
        served.resource,
        served.key,
        lambda document: scale_conversion.apply_to(document, body.document, served.resource),
        asked,
        subresource="scale",
    )


def _patch(served: Served) -> Record:
    """Patch the Scale and write the result to the parent object."""
    media = patch.media_of(served)
    asked = patch.patch_options(served, media)
    value = patch.decode(served.ask.body, media)
    record = reads.get(served.cluster, served.resource, served.key)
    if media == patch.APPLY_PATCH:
        if served.resource.custom is not None:
            raise status.internal(_SCALE_APPLY)
        return _apply(served, value, asked, record)
    before = scale_conversion.scale_of(record.object, served.resource)
    after = bodies.typed(_body(documents.patched(before, value, media, None)), _SCALE, []).document
    scale_conversion.check(after, served.key.name, served.resource)

    def change(document: Json) -> Json:
        return scale_conversion.apply_to(document, after, served.resource)

    return writes.update(served.cluster, served.resource, served.key, change, asked, subresource="scale")


def _body(value: Any) -> Json:
    """Default a body's kind and apiVersion to Scale's. Raises 400 if it is not an object."""
    if not isinstance(value, dict):
        raise status.bad_request(f"invalid object type: /, Kind={gostruct.json_type(value)}")
    return {"kind": _SCALE.kind, "apiVersion": _SCALE.api_version} | value


def _apply(served: Served, value: Any, asked: WriteOptions, _record: Record) -> Record:
    """Apply a Scale, taking ownership of the parent's `spec.replicas`."""
    resource = served.resource
    body = bodies.typed(_body(value), _SCALE, [])
    scale_conversion.check(body.document, served.key.name, resource)
    replicas = body.document["spec"].get("replicas", 0)
    applied: Json = {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": {"name": served.key.name, "namespace": served.key.namespace},
        "spec": {"replicas": replicas},
    }

    def change(document: Json) -> Json:
        return documents.applied(served.cluster, resource, document, applied, asked, "scale")

    return writes.update(
        served.cluster, resource, served.key, change, asked, subresource="scale", tracked=True
    )
