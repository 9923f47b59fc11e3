"""Handlers for non-resource paths: version, health, discovery, OpenAPI, metrics and OIDC keys."""

import platform
from collections.abc import Callable
from functools import cache

from forge.embedded.api import status
from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.auth.tokens import ALGORITHM, ISSUER
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.encoding import negotiate
from forge.embedded.api.handlers import discovery, health, messages, openapi
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse
from forge.embedded.api.machinery.values import Json, encode

# The emulated Kubernetes version. The `+forge` suffix marks it as an emulation.
GIT_VERSION = "v1.32.13+forge"
type Handler = Callable[[Cluster, AuthServices, ApiRequest, list[str]], ApiResponse | None]


@cache
def version() -> Json:
    """Build the response to GET /version."""
    major, minor, *_ = GIT_VERSION.removeprefix("v").split(".")
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return {
        "major": major,
        "minor": minor,
        "gitVersion": GIT_VERSION,
        "gitCommit": "0000000000000000000000000000000000000000",
        "gitTreeState": "clean",
        "buildDate": "2025-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": platform.python_implementation().lower(),
        "platform": f"{platform.system().lower()}/{machine}",
    }


def handle(cluster: Cluster, auth: AuthServices, request: ApiRequest) -> ApiResponse:
    """Serve a path that is not an API resource, such as `/version`, `/healthz` or discovery.

    Raises 404 for an unknown path.
    """
    path = request.target.path
    parts = path.strip("/").split("/")
    handler = _HANDLERS.get(parts[0])
    found = handler(cluster, auth, request, parts[1:]) if handler and "//" not in path else None
    if found is None:
        raise status.no_such_page()
    return found


def _root(cluster: Cluster, _auth: AuthServices, request: ApiRequest, _rest: list[str]) -> ApiResponse | None:
    return messages.reply(discovery.root_paths(cluster.registry), request.accept)


def _version(
    _cluster: Cluster, _auth: AuthServices, _request: ApiRequest, rest: list[str]
) -> ApiResponse | None:
    return ApiResponse(encode(version())) if not rest else None


def _health(endpoint: str) -> Handler:
    def handler(
        _cluster: Cluster, _auth: AuthServices, request: ApiRequest, rest: list[str]
    ) -> ApiResponse | None:
        found = health.render(endpoint, "/".join(rest), request.query)
        return messages.text(found) if found is not None else None

    return handler


def _api(cluster: Cluster, _auth: AuthServices, request: ApiRequest, rest: list[str]) -> ApiResponse | None:
    if not rest:
        return _aggregated_discovery(cluster, request, core=True) or messages.reply(
            discovery.api_versions(cluster.address), request.accept
        )
    if rest == ["v1"]:
        return _optional_response(discovery.resource_list(cluster.registry, "", "v1"), request)
    raise status.no_such_resource()


def _apis(cluster: Cluster, _auth: AuthServices, request: ApiRequest, rest: list[str]) -> ApiResponse | None:
    registry = cluster.registry
    if not rest:
        found = _aggregated_discovery(cluster, request, core=False)
        return found or messages.reply(discovery.group_list(registry), request.accept)
    if len(rest) == 1:
        return _optional_response(discovery.group(registry, rest[0]), request)
    listed = _optional_response(discovery.resource_list(registry, rest[0], rest[1]), request)
    if listed is None and any(registry.is_builtin_version(rest[0], v) for v in registry.versions(rest[0])):
        raise status.no_such_resource()
    return listed


def _optional_response(found: Json | None, request: ApiRequest) -> ApiResponse | None:
    return messages.reply(found, request.accept) if found is not None else None


def _aggregated_discovery(cluster: Cluster, request: ApiRequest, *, core: bool) -> ApiResponse | None:
    """Return the aggregated discovery response if the Accept header prefers it, otherwise None."""
    for clause in negotiate.parse_accept(request.accept) if request.accept else []:
        if clause.media not in (negotiate.JSON, "*/*", "application/*"):
            continue
        kind, version_ = clause.parameters.get("as"), clause.parameters.get("v", "")
        if kind is None:
            return None
        if kind == "APIGroupDiscoveryList" and version_ in discovery.AGGREGATED_VERSIONS:
            found = discovery.aggregated_document(cluster.registry, version_, core=core)
            return ApiResponse(encode(found), media=discovery.aggregated_type(version_))
    return None


def _well_known(
    cluster: Cluster, _auth: AuthServices, _request: ApiRequest, rest: list[str]
) -> ApiResponse | None:
    if rest != ["openid-configuration"]:
        return None
    return ApiResponse(
        encode(
            {
                "issuer": ISSUER,
                "jwks_uri": f"https://{cluster.address}/openid/v1/jwks",
                "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": [ALGORITHM],
            }
        )
    )


def _openid(
    _cluster: Cluster, auth: AuthServices, request: ApiRequest, rest: list[str]
) -> ApiResponse | None:
    if rest != ["v1", "jwks"]:
        return None
    media = "application/jwk-set+json"
    taken = {c.media for c in negotiate.parse_accept(request.accept)} if request.accept else {"*/*"}
    if not taken & {media, "*/*", "application/*"}:
        message = f"406: Not Acceptable\n\nAvailable representations: {media}"
        raise status.ApiError(406, "NotAcceptable", message, {})
    return ApiResponse(encode(auth.signer.key_set()), media=media)


def _openapi(
    cluster: Cluster, _auth: AuthServices, request: ApiRequest, rest: list[str]
) -> ApiResponse | None:
    return openapi.handle(cluster, request, rest)


def _metrics(
    cluster: Cluster, _auth: AuthServices, _request: ApiRequest, rest: list[str]
) -> ApiResponse | None:
    if rest:
        return None
    lines = [
        "# HELP apiserver_storage_version The store's current resourceVersion.",
        "# TYPE apiserver_storage_version gauge",
        f"apiserver_storage_version {cluster.store.version}",
        "# HELP apiserver_registered_watchers Open watches.",
        "# TYPE apiserver_registered_watchers gauge",
        f"apiserver_registered_watchers {cluster.hub.count()}",
        "",
    ]
    return ApiResponse(
        "\n".join(lines).encode(), media="text/plain; version=0.0.4; charset=utf-8; escaping=values"
    )


_HANDLERS: dict[str, Handler] = {
    "": _root,
    "version": _version,
    "healthz": _health("healthz"),
    "livez": _health("livez"),
    "readyz": _health("readyz"),
    "api": _api,
    "apis": _apis,
    "openapi": _openapi,
    "metrics": _metrics,
    ".well-known": _well_known,
    "openid": _openid,
}
