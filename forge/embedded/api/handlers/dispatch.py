"""Authenticate, authorize and route a request.

Checks run in kube-apiserver's order: 401 for a bad token, 403 for missing permissions, 404 for an unknown
resource, and only then the verb, options and body.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

from forge.embedded.api import status
from forge.embedded.api.auth import authn, rbac
from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.cluster import Cluster, User
from forge.embedded.api.handlers import messages, nonresource, verbs
from forge.embedded.api.handlers.context import PodLogHandler, RequestContext
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, StreamingResponse
from forge.embedded.api.handlers.paths import RequestInfo
from forge.embedded.api.operations import options
from forge.embedded.api.resources import Resource
from forge.embedded.api.schema.skipped_rules import collecting_skipped_rules


@dataclass(slots=True)
class Dispatcher:
    """The request pipeline of one cluster, independent of the HTTP server."""

    cluster: Cluster
    auth: AuthServices
    logs: PodLogHandler | None = None  # set by the node, if there is one
    on_unserved: Callable[[str], None] = lambda _: None
    """Called with a resource such as `jobs` or `pods/exec` that an administrator asks for in vain."""

    def user(
        self, certificate_user: User | None, headers: Mapping[str, str], groups: list[str], path: str
    ) -> User:
        """Return the user that a request acts as, after authentication and any impersonation.

        *groups* holds the Impersonate-Group values. Raises 401 or 403.
        """
        user = authn.authenticate(self.auth.reader, certificate_user, headers.get("Authorization", ""))
        if "Impersonate-User" in headers or groups:
            return authn.impersonate(self.auth.authorizer, user, headers, groups, path)
        return user

    def handle(self, request: ApiRequest) -> ApiResponse | StreamingResponse:
        """Authorize an API request and pass it to its handler. An ApiError becomes an error response."""
        try:
            return self._route(request)
        except status.ApiError as error:
            return messages.error_response(error, request.accept)

    def _route(self, request: ApiRequest) -> ApiResponse | StreamingResponse:
        target = request.target
        if not target.is_resource:
            self._authorize_path(request)
            return nonresource.handle(self.cluster, self.auth, request)
        verb = _verb(request)
        self._authorize(request, verb)
        options.check_timeout(request.query)
        if request.user.is_admin and (unserved := self._unserved(target)):
            self.on_unserved(unserved)
        resource = self._find(target)
        _check_verb(request, resource, verb)
        request.target = replace(target, verb=verb)
        with collecting_skipped_rules() as skipped:
            reply = verbs.serve(RequestContext(self.cluster, self.auth, request, resource, self.logs), verb)
        if resource.custom is not None and resource.custom.warning:
            reply.warnings.append(resource.custom.warning)
        reply.warnings += skipped
        return reply

    def _authorize_path(self, request: ApiRequest) -> None:
        verb = {"get": "get", "head": "get", "post": "post"}.get(request.target.verb, request.target.verb)
        access = rbac.AccessRequest(verb, path=request.target.path)
        if not self.auth.authorizer.decide(request.user, access).allowed:
            raise rbac.forbidden_error(request.user, access)

    def _authorize(self, request: ApiRequest, verb: str) -> None:
        if request.user.is_admin:
            return
        target = request.target
        resource = f"{target.resource}/{target.subresource}" if target.subresource else target.resource
        access = rbac.AccessRequest(verb, target.group, resource, target.namespace, target.name)
        if not self.auth.authorizer.decide(request.user, access).allowed:
            raise rbac.forbidden_error(request.user, access)

    def _unserved(self, target: RequestInfo) -> str:
        """Return the requested resource if Kubernetes may have it and this server does not, and else ""."""
        found = self.cluster.registry.find(target.group, target.version, target.resource)
        if found is None:
            return target.resource if "." not in target.group or target.group.endswith(".k8s.io") else ""
        return _missing(found, target.subresource) if target.subresource else ""

    def _find(self, target: RequestInfo) -> Resource:
        registry = self.cluster.registry
        found = registry.find(target.group, target.version, target.resource)
        # A cluster-scoped resource has no path under a namespace. Namespaces are the exception, because
        # `/namespaces/NAME` is parsed as a request in the namespace NAME.
        fits = found is not None and (
            found.namespaced or not target.namespace or target.resource == "namespaces"
        )
        if found is None or not fits:
            raise _not_found(registry.is_builtin_version(target.group, target.version))
        return found


# Pod subresources that real Kubernetes serves and this server does not.
_POD_SUBRESOURCES = (
    "attach", "binding", "ephemeralcontainers", "eviction", "exec", "portforward", "proxy", "resize",
)  # fmt: skip


def _not_found(builtin: bool) -> status.ApiError:
    return status.no_such_resource() if builtin else status.no_such_page()


@lru_cache(maxsize=64)
def _watches(value: str | None) -> bool:
    return value is not None and value.lower() not in ("false", "0")


def _verb(request: ApiRequest) -> str:
    """Return the request's verb, treating a list with `?watch` as a watch."""
    if request.target.verb == "list" and _watches(request.query.get("watch")):
        return "watch"
    return request.target.verb


def _check_verb(request: ApiRequest, resource: Resource, verb: str) -> None:
    """Raise 404 or 405 if the resource does not support the subresource or verb."""
    target = request.target
    custom = resource.custom is not None
    if target.subresource:
        sub = resource.subresource(target.subresource)
        if sub is None:
            raise (
                status.not_found(resource.group, resource.plural, target.name)
                if custom
                else status.no_such_resource(_missing(resource, target.subresource))
            )
        if verb not in sub.verbs:
            raise _method_not_allowed(resource, verb)
        return
    if custom and resource.namespaced and not target.namespace and verb not in ("list", "watch"):
        raise status.no_such_page()
    if target.rest:
        raise status.no_such_resource()
    if verb not in resource.verbs and not (verb in ("update", "patch") and custom):
        raise _method_not_allowed(resource, verb)
    if custom:
        return
    needs_name = verb in ("update", "patch", "get", "delete")
    if (needs_name and not target.name) or (
        verb == "create" and target.name and resource.verbs != ("create",)
    ):
        raise status.method_not_allowed()
    if resource.namespaced and not target.namespace and verb not in ("list", "watch"):
        raise status.method_not_allowed()


def _missing(resource: Resource, name: str) -> str:
    return f"pods/{name}" if resource.storage == "pods" and name in _POD_SUBRESOURCES else ""


def _method_not_allowed(resource: Resource, verb: str) -> status.ApiError:
    if resource.custom is None:
        return status.method_not_allowed()
    return status.method_not_allowed(resource.group, resource.plural, verb)
