"""Route authorized resource requests by verb, and handle get, list, update and delete."""

from forge.embedded.api import status
from forge.embedded.api.encoding import gostruct, negotiate
from forge.embedded.api.handlers import bodies, create, messages, patch, responses, scale, watch
from forge.embedded.api.handlers.context import (
    RequestContext,
    check_escalation,
    check_identity,
    check_may_create,
    check_uid,
    prune_and_default,
)
from forge.embedded.api.handlers.messages import ApiResponse, StreamingResponse
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.openapi import data
from forge.embedded.api.operations import deletes, options, reads, strategy, writes


def serve(context: RequestContext, verb: str) -> ApiResponse | StreamingResponse:
    """Serve an authorized request by calling the handler of its subresource or *verb*. Raises ApiError."""
    target = context.request.target
    if target.subresource and context.resource.verbs != ("create",):
        return _subresource(context, verb)
    if verb in ("list", "watch"):
        return _list(context, watching=verb == "watch")
    if verb == "get":
        return _get(context)
    if verb == "create":
        return create.create(context)
    if verb == "update":
        return _update(context)
    if verb == "patch":
        return patch.patch(context)
    if verb == "delete":
        return _delete(context)
    return _delete_collection(context)


def _subresource(context: RequestContext, verb: str) -> ApiResponse | StreamingResponse:
    name = context.request.target.subresource
    if name == "scale":
        return scale.serve(context, verb)
    if name == "token":
        return create.token(context)
    if name == "log":
        return _log(context)
    if verb == "get":
        return _get(context)
    if verb == "patch":
        return patch.patch(context, name)
    return _update(context, name)


def _log(context: RequestContext) -> ApiResponse | StreamingResponse:
    record = reads.get(context.cluster, context.resource, context.key)
    if context.logs is None:
        raise status.bad_request("pod logs are unavailable: the cluster was started with --api-only")
    return context.logs(context.request, context.resource, record, context.cluster.clock().timestamp())


def _list(context: RequestContext, *, watching: bool) -> ApiResponse | StreamingResponse:
    request, resource = context.request, context.resource
    form = responses.negotiate_format(request, resource)
    opts = options.list_options(request.query)
    if watching:
        return watch.open_watch(context, form, opts)
    namespace = request.target.namespace if resource.namespaced else ""
    page = reads.list_page(context.cluster, resource, namespace, opts)
    return responses.render_page(context.cluster, request, resource, page, form)


def _get(context: RequestContext) -> ApiResponse:
    form = responses.negotiate_format(context.request, context.resource)
    options.parse_version(context.request.query.get("resourceVersion"))
    record = reads.get(context.cluster, context.resource, context.key)
    return responses.render_record(context.cluster, context.request, context.resource, record, form)


def _update(context: RequestContext, subresource: str = "") -> ApiResponse:
    request, resource = context.request, context.resource
    form = responses.negotiate_format(request, resource)
    if not context.key.name:
        raise status.bad_request("name must be provided")
    opts = options.write_options(request.query, request.agent, "UpdateOptions")
    expected = bodies.expected_kind(resource)
    body = bodies.read(request.body, negotiate.body_media(request.headers.get("Content-Type", "")), expected)
    check_identity(body.document, context.key, resource)
    prune_and_default(body, resource)
    warnings = bodies.apply_field_validation(body.strict_errors, opts.validation, expected)
    warnings += strategy.of(resource).warn(body.document)
    check_uid(context, body.document)
    check_escalation(context, body.document)
    rules = strategy.of(resource)
    if rules.create_on_update and context.cluster.store.get(context.key) is None:
        check_may_create(context)
        record = writes.create(context.cluster, resource, context.key.namespace, body.document, opts)
        return responses.render_record(context.cluster, request, resource, record, form, 201)
    record = writes.update(
        context.cluster, resource, context.key, lambda _: body.document, opts, subresource=subresource
    )
    reply = responses.render_record(context.cluster, request, resource, record, form)
    reply.warnings += warnings
    return reply


def delete_body(context: RequestContext) -> Json | None:
    """Decode DeleteOptions from the body, if there is one. Raises 415 or 500."""
    request = context.request
    if not request.body:
        return None
    media = negotiate.body_media(request.headers.get("Content-Type", ""))
    expected = bodies.ExpectedKind("meta.k8s.io", "v1", "DeleteOptions")
    try:
        value, _ = bodies.raw_value(request.body, media, expected)
    except status.ApiError as error:
        message = error.message.partition("): ")[2].rpartition(" (")[0]
        raise status.internal(message or error.message) from None
    try:
        document, _ = gostruct.read(f"{data.META}.DeleteOptions", value)
    except gostruct.GoTypeError as error:
        raise status.internal(str(error)) from None
    kind, api_version = document.get("kind"), document.get("apiVersion")
    if kind not in (None, "", "DeleteOptions"):
        quoted = f"{status.quote(str(kind))} is registered for version {status.quote(str(api_version))}"
        scheme = "pkg/apis/meta/internalversion/scheme/register.go:27"
        raise status.internal(f'no kind {quoted} in scheme "{scheme}"')
    return document


def _delete(context: RequestContext) -> ApiResponse:
    request, resource = context.request, context.resource
    form = responses.negotiate_format(request, resource)
    opts = deletes.delete_options(delete_body(context), request.query)
    done = deletes.delete(context.cluster, resource, context.key, opts)
    if not done.gone or strategy.of(resource).return_deleted_object:
        return responses.render_record(context.cluster, request, resource, done.record, form)
    uid = done.record.object["metadata"].get("uid", "")
    details = {"name": context.key.name, "group": resource.group, "kind": resource.plural, "uid": uid}
    body = {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": {k: v for k, v in details.items() if v},
    }
    return ApiResponse(messages.serialize(body, form.media), media=form.media)


def _delete_collection(context: RequestContext) -> ApiResponse:
    request, resource = context.request, context.resource
    form = responses.negotiate_format(request, resource)
    chosen = options.list_options(request.query)
    opts = deletes.delete_options(delete_body(context), request.query)
    namespace = request.target.namespace if resource.namespaced else ""
    page = deletes.delete_collection(context.cluster, resource, namespace, opts, chosen)
    return responses.render_page(context.cluster, request, resource, page, form)
