"""Route authorized resource requests by verb, and handle get, list, update and delete."""

from __future__ import annotations

from forge.embedded.api import status
from forge.embedded.api.auth import rbac
from forge.embedded.api.encoding import gostruct, negotiate
from forge.embedded.api.handlers import bodies, create, messages, patch, responses, scale, watch
from forge.embedded.api.handlers.context import (
    Served,
    check_place,
    check_uid,
    shape,
)
from forge.embedded.api.handlers.messages import Reply, Stream
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.openapi import data
from forge.embedded.api.operations import deletes, options, reads, strategy, writes


def serve(served: Served, verb: str) -> Reply | Stream:
    """Call the handler for *verb*. Raises ApiError."""
    target = served.ask.target
    if target.subresource and served.resource.verbs != ("create",):
        return _subresource(served, verb)
    if verb in ("list", "watch"):
        return _list(served, watching=verb == "watch")
    if verb == "get":
        return _get(served)
    if verb == "create":
        return create.create(served)
    if verb == "update":
        return _update(served)
    if verb == "patch":
        return patch.patch(served)
    if verb == "delete":
        return _delete(served)
    return _delete_collection(served)


def _subresource(served: Served, verb: str) -> Reply | Stream:
    name = served.ask.target.subresource
    if name == "scale":
        return scale.serve(served, verb)
    if name == "token":
        return create.token(served)
    if name == "log":
        return _log(served)
    if verb == "get":
        return _get(served)
    if verb == "patch":
        return patch.patch(served, name)
    return _update(served, name)


def _log(served: Served) -> Reply | Stream:
    record = reads.get(served.cluster, served.resource, served.key)
    if served.logs is None:
        raise status.bad_request("logs are served by a node, and this cluster has none")
    return served.logs(served.ask, served.resource, record, served.cluster.clock().timestamp())


def _list(served: Served, *, watching: bool) -> Reply | Stream:
    ask, resource = served.ask, served.resource
    form = responses.wanted(ask, resource)
    asked = options.list_options(ask.query)
    if watching:
        return watch.open_watch(served, form, asked)
    namespace = ask.target.namespace if resource.namespaced else ""
    page = reads.list_page(served.cluster, resource, namespace, asked)
    return responses.page(served.cluster, ask, resource, page, form)


def _get(served: Served) -> Reply:
    form = responses.wanted(served.ask, served.resource)
    options.version(served.ask.query.get("resourceVersion"))
    record = reads.get(served.cluster, served.resource, served.key)
    return responses.one(served.cluster, served.ask, served.resource, record, form)


def _update(served: Served, subresource: str = "") -> Reply:
    ask, resource = served.ask, served.resource
    form = responses.wanted(ask, resource)
    if not served.key.name:
        raise status.bad_request("name must be provided")
    asked = options.write_options(ask.query, ask.agent, "UpdateOptions")
    wanted = bodies.expected(resource)
    body = bodies.read(ask.body, negotiate.body_media(ask.headers.get("Content-Type", "")), wanted)
    check_place(body.document, served.key, resource)
    shape(body, resource)
    warnings = bodies.settle_odd(body.odd, asked.validation, wanted)
    warnings += strategy.of(resource).warn(body.document)
    check_uid(served, body.document)
    rules = strategy.of(resource)
    if rules.create_on_update and served.cluster.store.get(served.key) is None:
        record = writes.create(served.cluster, resource, served.key.namespace, body.document, asked)
        return responses.one(served.cluster, ask, resource, record, form, 201)
    record = writes.update(
        served.cluster, resource, served.key, lambda _: body.document, asked, subresource=subresource
    )
    if not asked.dry_run:
        rbac.check_escalation(
            served.cluster, served.judges.authorizer, ask.user, resource.storage, record.object
        )
    reply = responses.one(served.cluster, ask, resource, record, form)
    reply.warnings += warnings
    return reply


def delete_body(served: Served) -> Json | None:
    """Decode DeleteOptions from the body, if there is one. Raises 415 or 500."""
    ask = served.ask
    if not ask.body:
        return None
    media = negotiate.body_media(ask.headers.get("Content-Type", ""))
    wanted = bodies.Expected("meta.k8s.io", "v1", "DeleteOptions")
    try:
        value, _ = bodies.raw_value(ask.body, media, wanted)
    except status.ApiError as error:
        said = error.message.partition("): ")[2].rpartition(" (")[0]
        raise status.internal(said or error.message) from None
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


def _delete(served: Served) -> Reply:
    ask, resource = served.ask, served.resource
    form = responses.wanted(ask, resource)
    asked = deletes.delete_options(delete_body(served), ask.query)
    done = deletes.delete(served.cluster, resource, served.key, asked)
    if not done.gone or strategy.of(resource).object_answer:
        return responses.one(served.cluster, ask, resource, done.record, form)
    uid = done.record.object["metadata"].get("uid", "")
    details = {"name": served.key.name, "group": resource.group, "kind": resource.plural, "uid": uid}
    body = {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": {k: v for k, v in details.items() if v},
    }
    return Reply(messages.written(body, form.media), media=form.media)


def _delete_collection(served: Served) -> Reply:
    ask, resource = served.ask, served.resource
    form = responses.wanted(ask, resource)
    chosen = options.list_options(ask.query)
    asked = deletes.delete_options(delete_body(served), ask.query)
    namespace = ask.target.namespace if resource.namespaced else ""
    page = deletes.delete_collection(served.cluster, resource, namespace, asked, chosen)
    return responses.page(served.cluster, ask, resource, page, form)
