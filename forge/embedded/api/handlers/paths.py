"""Parse a request's method and path. Parsing never fails and does not check that the resource exists."""

from functools import lru_cache
from urllib.parse import unquote

from praxis_frozen import Frozen

_VERBS = {
    "GET": "get",
    "HEAD": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}


class RequestInfo(Frozen):
    """A parsed request path, like kube-apiserver's RequestInfo.

    verb: the RBAC verb.
    is_resource: if False, only `verb` and `path` are set.
    watching: the path has the legacy `/watch/` prefix.
    rest: segments after the subresource.
    """

    verb: str
    path: str
    is_resource: bool = False
    group: str = ""
    version: str = ""
    namespace: str = ""
    resource: str = ""
    name: str = ""
    subresource: str = ""
    watching: bool = False
    rest: tuple[str, ...] = ()


@lru_cache(maxsize=4096)
def parse(method: str, raw_path: str) -> RequestInfo:
    """Parse a request's method and URL path into its RBAC verb, resource, namespace and name.

    *raw_path* is percent-encoded and has no query string. For a non-resource path, such as `/healthz`, only
    `verb` and `path` are set.
    """
    path = unquote(raw_path)
    plain = RequestInfo(method.lower(), path)
    segments = path.strip("/").split("/")
    if "//" in path or len(segments) < 3:
        return plain
    if segments[0] == "api":
        group, version, rest = "", segments[1], segments[2:]
    elif segments[0] == "apis" and len(segments) > 3:
        group, version, rest = segments[1], segments[2], segments[3:]
    else:
        return plain
    return _resource(method, path, group, version, rest)


def _resource(method: str, path: str, group: str, version: str, rest: list[str]) -> RequestInfo:
    watching = rest[0] == "watch" and len(rest) > 1
    if watching:
        rest = rest[1:]
    namespace, rest = _split_namespace(rest)
    resource, name, subresource, *more = [*rest, "", ""][: max(3, len(rest))]
    verb = _VERBS.get(method, "")
    if not name:
        verb = {"get": "list", "delete": "deletecollection"}.get(verb, verb)
    if watching:
        verb = "watch"
    return RequestInfo(
        verb=verb,
        path=path,
        is_resource=True,
        group=group,
        version=version,
        namespace=namespace,
        resource=resource,
        name=name,
        subresource=subresource,
        watching=watching,
        rest=tuple(more),
    )


def _split_namespace(rest: list[str]) -> tuple[str, list[str]]:
    """Return the namespace of a path, or "", and the segments from the resource onwards.

    A `namespaces/NAME/` prefix is removed, unless the path addresses the Namespace itself.
    """
    # `namespaces/NAME/status` and `namespaces/NAME/finalize` are subresources of the Namespace, not resources
    # inside it.
    if rest[0] != "namespaces" or len(rest) < 3 or rest[2] in ("status", "finalize"):
        namespace = rest[1] if rest[0] == "namespaces" and len(rest) > 1 else ""
        return namespace, rest
    return rest[1], rest[2:]
