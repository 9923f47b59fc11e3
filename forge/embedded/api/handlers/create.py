"""POST handlers for objects, reviews and service account tokens."""

from forge.embedded.api.auth import reviews
from forge.embedded.api.encoding import negotiate
from forge.embedded.api.handlers import bodies, responses
from forge.embedded.api.handlers.context import (
    RequestContext,
    check_crd_active,
    check_escalation,
    check_namespace,
    prune_and_default,
)
from forge.embedded.api.handlers.messages import ApiResponse, reply, serialize
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.operations import documents, options, strategy, writes
from forge.embedded.api.resources import Resource

_TOKEN_REQUEST = Resource("authentication.k8s.io", "v1", "tokenrequests", "TokenRequest")


def create(context: RequestContext) -> ApiResponse:
    request, resource = context.request, context.resource
    form = responses.negotiate_format(request, resource)
    opts = options.write_options(request.query, request.agent, "CreateOptions")
    expected = bodies.expected_kind(resource)
    body = bodies.read(request.body, negotiate.body_media(request.headers.get("Content-Type", "")), expected)
    if resource.verbs == ("create",):
        return _review(context, body.document)
    check_crd_active(context)
    body.document.setdefault("metadata", {})
    check_namespace(body.document, context.key.namespace, resource)
    prune_and_default(body, resource)
    warnings = bodies.apply_field_validation(body.strict_errors, opts.validation, expected)
    check_escalation(context, body.document)
    warnings += strategy.of(resource).warn(body.document)
    record = writes.create(context.cluster, resource, context.key.namespace, body.document, opts)
    response = responses.render_record(context.cluster, request, resource, record, form, 201)
    response.warnings += warnings
    return response


def _review(context: RequestContext, document: Json) -> ApiResponse:
    kind = context.resource.kind
    if kind not in ("SelfSubjectReview", "SelfSubjectRulesReview"):
        # kube-apiserver sets managedFields on reviews although it never stores them.
        opts = options.write_options(context.request.query, context.request.agent, "CreateOptions")
        document["metadata"].setdefault("creationTimestamp", None)
        documents.update_managed_fields(context.cluster, context.resource, None, document, opts)
    found = reviews.evaluate(context.cluster, context.auth, context.request.user, kind, document)
    return reply(found, context.request.accept, 201)


def token(context: RequestContext) -> ApiResponse:
    """Handle POST serviceaccounts/NAME/token."""
    request = context.request
    form = responses.negotiate_format(request, context.resource)
    expected = bodies.expected_kind(context.resource, "token")
    body = bodies.read(request.body, negotiate.body_media(request.headers.get("Content-Type", "")), expected)
    target, cluster = request.target, context.cluster
    found = reviews.request_token(cluster, context.auth.signer, target.namespace, target.name, body.document)
    opts = options.write_options(request.query, request.agent, "CreateOptions")
    asked_for = (
        ("expirationSeconds", "audiences")
        if body.document["spec"].get("audiences")
        else ("expirationSeconds",)
    )
    owned = {**found, "spec": {k: found["spec"][k] for k in asked_for}, "status": {}}
    documents.update_managed_fields(cluster, _TOKEN_REQUEST, None, owned, opts, "token")
    return ApiResponse(serialize(found, form.media), 201, form.media)
