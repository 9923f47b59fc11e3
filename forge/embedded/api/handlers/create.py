"""POST handlers for objects, reviews and service account tokens."""

from __future__ import annotations

from forge.embedded.api.auth import rbac, reviews
from forge.embedded.api.encoding import negotiate
from forge.embedded.api.handlers import bodies, responses
from forge.embedded.api.handlers.context import (
    Served,
    check_crd_active,
    check_namespace,
    shape,
)
from forge.embedded.api.handlers.messages import Reply, reply, written
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.operations import documents, options, strategy, writes
from forge.embedded.api.resources import Resource

_TOKEN_REQUEST = Resource("authentication.k8s.io", "v1", "tokenrequests", "TokenRequest")


def create(served: Served) -> Reply:
    ask, resource = served.ask, served.resource
    form = responses.wanted(ask, resource)
    asked = options.write_options(ask.query, ask.agent, "CreateOptions")
    wanted = bodies.expected(resource)
    body = bodies.read(ask.body, negotiate.body_media(ask.headers.get("Content-Type", "")), wanted)
    if resource.verbs == ("create",):
        return _review(served, body.document)
    check_crd_active(served)
    body.document.setdefault("metadata", {})
    check_namespace(body.document, served.key.namespace, resource)
    shape(body, resource)
    warnings = bodies.settle_odd(body.odd, asked.validation, wanted)
    _check_grant(served, body.document)
    warnings += strategy.of(resource).warn(body.document)
    record = writes.create(served.cluster, resource, served.key.namespace, body.document, asked)
    answer = responses.one(served.cluster, ask, resource, record, form, 201)
    answer.warnings += warnings
    return answer


def _check_grant(served: Served, document: Json) -> None:
    rbac.check_escalation(
        served.cluster, served.judges.authorizer, served.ask.user, served.resource.storage, document
    )


def _review(served: Served, document: Json) -> Reply:
    kind = served.resource.kind
    if kind not in ("SelfSubjectReview", "SelfSubjectRulesReview"):
        # kube-apiserver sets managedFields on reviews although it never stores them.
        asked = options.write_options(served.ask.query, served.ask.agent, "CreateOptions")
        document["metadata"].setdefault("creationTimestamp", None)
        documents.track(served.cluster, served.resource, None, document, asked)
    found = reviews.answer(served.cluster, served.judges, served.ask.user, kind, document)
    return reply(found, served.ask.accept, 201)


def token(served: Served) -> Reply:
    """Handle POST serviceaccounts/NAME/token."""
    ask = served.ask
    form = responses.wanted(ask, served.resource)
    wanted = bodies.expected(served.resource, "token")
    body = bodies.read(ask.body, negotiate.body_media(ask.headers.get("Content-Type", "")), wanted)
    target, cluster = ask.target, served.cluster
    found = reviews.request_token(cluster, served.judges.signer, target.namespace, target.name, body.document)
    asked = options.write_options(ask.query, ask.agent, "CreateOptions")
    asked_for = (
        ("expirationSeconds", "audiences")
        if body.document["spec"].get("audiences")
        else ("expirationSeconds",)
    )
    owned = {**found, "spec": {k: found["spec"][k] for k in asked_for}, "status": {}}
    documents.track(cluster, _TOKEN_REQUEST, None, owned, asked, "token")
    return Reply(written(found, form.media), 201, form.media)
