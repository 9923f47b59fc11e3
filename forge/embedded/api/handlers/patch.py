"""PATCH handlers: JSON Patch, merge patch, strategic merge patch and server-side apply."""

from typing import Any

from forge.embedded.api import status
from forge.embedded.api.encoding import gojson, gostruct, goyaml
from forge.embedded.api.handlers import bodies, responses
from forge.embedded.api.handlers.context import (
    RequestContext,
    check_crd_active,
    check_escalation,
    check_identity,
    check_may_create,
    check_namespace,
    prune_and_default,
)
from forge.embedded.api.handlers.messages import ApiResponse
from forge.embedded.api.machinery.values import Json, Record, dig
from forge.embedded.api.operations import documents, options, strategy, writes
from forge.embedded.api.operations.options import WriteOptions
from forge.embedded.api.schema.causes import go_str
from forge.embedded.api.schema.model import Cause

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"
_CUSTOM = (JSON_PATCH, MERGE_PATCH, APPLY_PATCH)


def media_of(context: RequestContext) -> str:
    """Return the patch's media type. Raises 415 if the resource does not support it."""
    media = context.request.headers.get("Content-Type", "").split(";")[0].strip().lower()
    if context.resource.custom is not None:
        if media not in _CUSTOM:
            raise status.unsupported_media_type(_CUSTOM)
    elif media not in (*_CUSTOM, STRATEGIC_PATCH):
        raise status.ApiError(415, "UnsupportedMediaType", "415: Unsupported Media Type", {})
    return media


def patch_options(context: RequestContext, media: str) -> WriteOptions:
    """Parse the query options of a PATCH request whose body has the media type *media*.

    Raises 422 for an invalid option, for `force` on a patch that is not a server-side apply, and for an apply
    without a field manager.
    """
    query = context.request.query
    opts = options.write_options(query, context.request.agent, "PatchOptions", patching=True)
    causes = []
    if media == APPLY_PATCH:
        if not opts.manager_given:
            causes.append(status.field_required("fieldManager", "is required for apply patch"))
    elif "force" in query:
        causes.append(status.field_forbidden("force", "may not be specified for non-apply patch"))
    if causes:
        raise status.invalid("meta.k8s.io", "PatchOptions", "", causes)
    return opts


def patch(context: RequestContext, subresource: str = "") -> ApiResponse:
    request, resource = context.request, context.resource
    if not context.key.name:
        raise status.bad_request("name must be provided")
    form = responses.negotiate_format(request, resource)
    media = media_of(context)
    opts = patch_options(context, media)
    warnings: list[str] = []
    if media == APPLY_PATCH:
        record, code = _apply(context, opts, subresource, warnings)
    else:
        value = decode(request.body, media)
        change = _Patcher(context, media, value, opts, warnings)
        record, code = (
            writes.update(context.cluster, resource, context.key, change, opts, subresource=subresource),
            200,
        )
    reply = responses.render_record(context.cluster, request, resource, record, form, code)
    warnings += strategy.of(resource).warn(record.object)
    reply.warnings += warnings
    return reply


def decode(body: bytes, media: str) -> Any:
    """Parse a patch body. Raises 400."""
    text = body.decode("utf-8", "replace")
    try:
        return goyaml.parse(text) if media == APPLY_PATCH else gojson.parse(text)
    except gojson.JsonSyntaxError as error:
        raise status.bad_request(f"error decoding patch: {error}") from None
    except goyaml.YamlError as error:
        raise status.bad_request(f"error decoding YAML: error converting YAML to JSON: {error}") from None


class _Patcher:
    """A callable that applies a request's patch to the stored object, for use with `writes.update`.

    It also type-checks and defaults the result, and checks its name, unknown fields and RBAC escalation.
    """

    def __init__(
        self, context: RequestContext, media: str, value: Any, opts: WriteOptions, warnings: list[str]
    ) -> None:
        self._context = context
        self._media = media
        self._value = value
        self._options = opts
        self._warnings = warnings

    def __call__(self, document: Json) -> Json:
        context = self._context
        patched = documents.apply_patch(document, self._value, self._media, context.resource)
        body = self._normalize(patched)
        check_identity(body.document, context.key, context.resource)
        prune_and_default(body, context.resource)
        self._warnings += self._apply_field_validation(body.strict_errors, patched)
        check_escalation(context, body.document)
        return body.document

    def _normalize(self, patched: Json) -> bodies.DecodedBody:
        expected = bodies.expected_kind(self._context.resource)
        if not expected.custom and not patched.get("kind") and not patched.get("apiVersion"):
            # A built-in object keeps its type even if the patch removed kind and apiVersion.
            patched = {"kind": expected.kind, "apiVersion": expected.api_version} | patched
        causes = bodies.validate_type_meta(patched, expected)
        if causes:
            name = str(dig(patched, "metadata", "name") or "")
            raise status.invalid(expected.group, str(patched.get("kind", "")), name, causes)
        strict_errors = [f"duplicate field {status.quote(p)}" for p in gojson.duplicate_paths(self._value)]
        strict_errors += documents.unknown_patch_fields(self._value, self._media)
        try:
            return bodies.normalize(patched, expected, strict_errors)
        except status.ApiError as error:
            message = error.message.partition(f"cannot be handled as a {expected.kind}: ")[2]
            raise self._invalid_patch(patched, message) from None

    def _apply_field_validation(self, strict_errors: list[str], patched: Json) -> list[str]:
        if self._options.validation == "Strict" and strict_errors:
            raise self._invalid_patch(patched, f"strict decoding error: {', '.join(strict_errors)}")
        return strict_errors if self._options.validation == "Warn" else []

    def _invalid_patch(self, patched: Json, reason: str) -> status.ApiError:
        """Build the 422 error for a patch that yields an invalid object. The message quotes that object."""
        text = documents.go_json(patched, custom=self._context.resource.custom is not None)
        message = f"Invalid value: {status.quote(text)}: {reason}"
        return status.invalid("", "", "", [Cause("patch", "FieldValueInvalid", message)])


def _apply(
    context: RequestContext, opts: WriteOptions, subresource: str, _warnings: list[str]
) -> tuple[Record, int]:
    """Run a server-side apply. Returns the record and the HTTP status, 201 if it was created."""
    value = decode(context.request.body, APPLY_PATCH)
    resource, key, cluster = context.resource, context.key, context.cluster
    applied = _applied_configuration(value, context)
    stored = cluster.store.get(key)
    if stored is None:
        if subresource:
            raise status.not_found(resource.group, resource.plural, key.name)
        check_may_create(context)
        check_crd_active(context)
        _reject_uid(applied, context)
        document = documents.server_side_apply(cluster, resource, None, applied, opts, subresource)
        body = bodies.normalize(document, bodies.expected_kind(resource), [])
        nulls = _nulls(body.document, context)
        check_namespace(body.document, key.namespace, resource)
        prune_and_default(body, resource)
        body.document["metadata"].pop("resourceVersion", None)
        _refuse(nulls, context)
        check_escalation(context, body.document)
        record = writes.create(cluster, resource, key.namespace, body.document, opts, tracked=True)
        return record, 201

    def change(document: Json) -> Json:
        given = dig(applied, "metadata", "resourceVersion")
        merged = documents.server_side_apply(cluster, resource, document, applied, opts, subresource)
        if given:
            merged["metadata"]["resourceVersion"] = given
        body = bodies.normalize(merged, bodies.expected_kind(resource), [])
        nulls = _nulls(body.document, context)
        prune_and_default(body, resource)
        _refuse(nulls, context)
        check_escalation(context, body.document)
        return body.document

    return writes.update(cluster, resource, key, change, opts, subresource=subresource, tracked=True), 200


def _reject_uid(applied: Json, context: RequestContext) -> None:
    """Reject an apply that specifies a UID for an object that does not exist."""
    uid = dig(applied, "metadata", "uid")
    if uid:
        cause = status.field_invalid("metadata.uid", uid, "field is immutable")
        raise status.invalid(context.resource.group, context.resource.kind, context.key.name, [cause, cause])


def _nulls(document: Json, context: RequestContext) -> list[Cause]:
    """Return the errors for nulls in a custom resource's non-nullable fields.

    Other writes drop such nulls, but a server-side apply is rejected.
    """
    custom = context.resource.custom
    if custom is None:
        return []
    found = documents.validate_object(document, custom.schema, None)
    return [c for c in found if c.message.startswith('Invalid value: "null"')]


def _refuse(causes: list[Cause], context: RequestContext) -> None:
    if causes:
        raise status.invalid(context.resource.group, context.resource.kind, context.key.name, causes)


def _applied_configuration(value: Any, context: RequestContext) -> Json:
    """Return the body of a server-side apply, with the name defaulted from the URL.

    Raises 400 if its kind, name or namespace differs from the URL's.
    """
    if value is not None and not isinstance(value, dict):
        kind = gostruct.json_type(value)
        message = f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}"
        raise status.bad_request(
            f"error decoding YAML: error unmarshaling JSON: while decoding JSON: {message}"
        )
    resource, key = context.resource, context.key
    expected = bodies.expected_kind(resource)
    document: Json = dict(value or {})
    version, kind = str(document.get("apiVersion") or ""), str(document.get("kind") or "")
    if version != expected.api_version or kind != expected.kind:
        rendered = version if "/" in version else f"/{version}"
        raise status.bad_request(f"invalid object type: {rendered}, Kind={kind}")
    meta = document.get("metadata") or {}
    if not isinstance(meta, dict):
        rendered = version if "/" in version else f"/{version}"
        message = f".metadata: expected map, got &{{{go_str(meta)}}}"
        raise status.internal(f"failed to create typed patch object (/; {rendered}, Kind={kind}): {message}")
    given = dict(meta)
    if given.get("managedFields") is not None:
        raise status.bad_request("metadata.managedFields must be nil")
    given.setdefault("name", key.name)
    if given["name"] != key.name:
        message = f"the name of the object ({given['name']}) does not match the name on the URL ({key.name})"
        raise status.bad_request(message)
    if given.get("namespace") not in (None, "", key.namespace) and resource.namespaced:
        message = "the namespace of the provided object does not match the namespace sent on the request"
        raise status.bad_request(message)
    document["metadata"] = given
    return document
