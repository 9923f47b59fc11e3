"""The context passed to resource handlers, and the request checks that they share."""

from typing import Protocol

from forge.embedded.api import status
from forge.embedded.api.auth import rbac
from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.handlers import bodies
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, StreamingResponse
from forge.embedded.api.machinery.values import Json, ObjectKey, Record
from forge.embedded.api.operations import documents, strategy
from forge.embedded.api.resources import Resource
from praxis_frozen import Frozen


class PodLogHandler(Protocol):
    """The handler for `GET pods/NAME/log`, provided by the kubelet."""

    def __call__(
        self, request: ApiRequest, resource: Resource, record: Record, now: float
    ) -> ApiResponse | StreamingResponse:
        """Serve a pod's log. *now* is in Unix seconds. Raises ApiError."""
        ...


class RequestContext(Frozen):
    """An authorized request with its cluster and resolved resource."""

    cluster: Cluster
    auth: AuthServices
    request: ApiRequest
    resource: Resource
    logs: PodLogHandler | None

    @property
    def key(self) -> ObjectKey:
        target = self.request.target
        return ObjectKey(
            self.resource.storage, target.namespace if self.resource.namespaced else "", target.name
        )


def check_identity(document: Json, key: ObjectKey, resource: Resource) -> None:
    """Raise 400 unless the body's name and namespace match the URL.

    A missing namespace is filled in from the URL.
    """
    meta = document.setdefault("metadata", {})
    if not meta.get("name"):
        message = (
            f"the name of the object ({key.name} based on URL) was undeterminable: name must be provided"
        )
        raise status.bad_request(message)
    if meta["name"] != key.name:
        message = f"the name of the object ({meta['name']}) does not match the name on the URL ({key.name})"
        raise status.bad_request(message)
    check_namespace(document, key.namespace, resource)


def check_namespace(document: Json, namespace: str, resource: Resource) -> None:
    """Set the namespace of a request body to *namespace* from the URL. Raises 400 if it names another.

    For a cluster-scoped resource, the body's namespace is removed instead.
    """
    meta = document["metadata"]
    if not resource.namespaced:
        meta.pop("namespace", None)
    elif meta.get("namespace") not in (None, "", namespace):
        raise status.bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )
    else:
        meta["namespace"] = namespace


def prune_and_default(body: bodies.DecodedBody, resource: Resource) -> None:
    """Apply the kind's defaults to *body*, and drop and record a custom resource's unknown fields."""
    if resource.custom is not None:
        body.document, unknown = documents.prune_and_default(body.document, resource.custom.schema)
        body.strict_errors += [f"unknown field {status.quote(path)}" for path in unknown]
    strategy.of(resource).default(body.document)


def check_uid(context: RequestContext, document: Json) -> None:
    """Raise 409 if a PUT body has a UID that differs from the stored object's."""
    stored = context.cluster.store.get(context.key)
    given = document["metadata"].get("uid")
    if stored is None or not given:
        return
    uid = stored.object["metadata"]["uid"]
    if given != uid:
        resource, key = context.resource, context.key
        group = f"{resource.group}/" if resource.custom else ""
        path = f"/registry/{group}{resource.plural}/{key.path.removeprefix('/')}"
        why = (
            f"StorageError: invalid object, Code: 4, Key: {path}, ResourceVersion: 0, AdditionalErrorMsg: "
            f"Precondition failed: UID in precondition: {given}, UID in object meta: {uid}"
        )
        raise status.conflict(resource.group, resource.plural, key.name, why)


def check_crd_active(context: RequestContext) -> None:
    custom = context.resource.custom
    if custom is not None and custom.terminating:
        details = {"group": context.resource.group, "kind": context.resource.plural}
        message = "create not allowed while custom resource definition is terminating"
        raise status.ApiError(405, "MethodNotAllowed", message, details)


def check_may_create(context: RequestContext) -> None:
    """Raise 403 unless the user has the `create` verb, which a PUT or apply of a new object also needs."""
    user, target = context.request.user, context.request.target
    access = rbac.AccessRequest("create", target.group, target.resource, target.namespace, target.name)
    if not context.auth.authorizer.decide(user, access).allowed:
        raise rbac.forbidden_error(user, access)


def check_escalation(context: RequestContext, document: Json) -> None:
    """Raise 403 if *document* is an RBAC role or binding that grants permissions the user lacks.

    A user with the `escalate` or `bind` verb is exempt. Call this before writing the document.
    """
    stored = context.cluster.store.get(context.key)
    old = stored.object if stored else None
    rbac.check_escalation(
        context.auth.authorizer, context.request.user, context.resource.storage, document, old
    )
