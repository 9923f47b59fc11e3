"""Handlers for /openapi/v2 and /openapi/v3.

Documents are built on first use and cached until the registry changes. Like kube-apiserver, the v3 index is
served as text/plain.
"""

import hashlib

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.encoding.negotiate import JSON, parse_accept
from forge.embedded.api.handlers.messages import TEXT, ApiRequest, ApiResponse
from forge.embedded.api.machinery.values import Json, encode
from forge.embedded.api.openapi import gnostic
from forge.embedded.api.operations import documents
from forge.embedded.api.registry import ResourceRegistry
from forge.embedded.api.resources import Resource


class _DocumentCache:
    """The encoded OpenAPI documents and their hashes, cached until the served resources change."""

    def __init__(self) -> None:
        self.generation = -1
        self.bodies: dict[str, bytes] = {}
        self.hashes: dict[str, str] = {}


_caches: dict[int, _DocumentCache] = {}


def _cache_for(cluster: Cluster) -> _DocumentCache:
    cache = _caches.setdefault(id(cluster.registry), _DocumentCache())
    if cache.generation != cluster.registry.generation:
        cache.generation = cluster.registry.generation
        cache.bodies.clear()
        cache.hashes.clear()
    return cache


def paths(registry: ResourceRegistry) -> list[str]:
    """List `api/v1` and every served `apis/GROUP/VERSION`."""
    found = ["api/v1"]
    for group in registry.groups():
        found += [f"apis/{group}/{version}" for version in registry.versions(group)]
    return found


def handle(cluster: Cluster, request: ApiRequest, rest: list[str]) -> ApiResponse | None:
    """Serve `/openapi/v2`, the `/openapi/v3` index, or the v3 document of one API group version.

    *rest* holds the path segments after `/openapi`. An unknown path under v3 gets a 404 response, and any
    other unknown path returns None. Raises 406 if the client accepts no format of the v2 document.
    """
    if rest == ["v2"]:
        return _swagger(cluster, request)
    if not rest or rest[0] != "v3":
        return None
    if len(rest) == 1:
        return ApiResponse(encode({"paths": _index(cluster)}), media=TEXT)
    path = "/".join(rest[1:])
    if path not in paths(cluster.registry):
        return ApiResponse(b"", 404, "")
    requested, current = request.query.get("hash"), _hash(cluster, path)
    # Clients cache a URL with a hash forever, so an outdated hash is redirected instead of being answered
    # with the current document.
    if requested and requested != current:
        return ApiResponse(b"", 301, headers={"Location": f"/openapi/v3/{path}?hash={current}"})
    headers = {
        "ETag": f'"{current}"',
        "Cache-Control": "public, immutable" if requested else "no-cache, private",
    }
    headers["Vary"] = "Accept-Encoding, Accept"
    if request.headers.get("If-None-Match") == headers["ETag"]:
        return ApiResponse(b"", 304, headers=headers)
    return ApiResponse(_body(cluster, path), headers=headers)


def _index(cluster: Cluster) -> Json:
    return {
        path: {"serverRelativeURL": f"/openapi/v3/{path}?hash={_hash(cluster, path)}"}
        for path in sorted(paths(cluster.registry))
    }


def _swagger(cluster: Cluster, request: ApiRequest) -> ApiResponse:
    cache, media = _cache_for(cluster), _swagger_media(request.accept)
    if media not in cache.bodies:
        result = documents.openapi_v2(_groups(cluster.registry))
        write = documents.swagger_json if media == JSON else documents.swagger_protobuf
        cache.bodies[media] = write(result)
        cache.hashes[media] = hashlib.sha512(cache.bodies[media]).hexdigest().upper()
    headers = {"ETag": f'"{cache.hashes[media]}"', "Vary": "Accept-Encoding, Accept"}
    if request.headers.get("If-None-Match") == headers["ETag"]:
        return ApiResponse(b"", 304, headers=headers)
    return ApiResponse(cache.bodies[media], media=media, headers=headers)


def _swagger_media(accept: str) -> str:
    taken = [clause.media for clause in parse_accept(accept)] if accept else ["*/*"]
    for media in taken:
        if media in gnostic.ACCEPTED:
            return gnostic.MEDIA
        if media in (JSON, "application/*", "*/*"):
            return JSON
    raise status.not_acceptable((JSON, gnostic.MEDIA))


def _groups(registry: ResourceRegistry) -> list[tuple[str, str, list[Resource]]]:
    found = map(_group_version, paths(registry))
    return [(group, version, registry.resources(group, version)) for group, version in found]


def _hash(cluster: Cluster, path: str) -> str:
    """Return the hash of an OpenAPI v3 document, computed from its inputs without building it.

    Of those inputs, only the CRD schemas can change.
    """
    cache = _cache_for(cluster)
    if path not in cache.hashes:
        group, version = _group_version(path)
        custom = [r.custom.openapi for r in cluster.registry.resources(group, version) if r.custom]
        seed = encode([path, documents.DEFINITIONS, custom])
        cache.hashes[path] = hashlib.sha512(seed).hexdigest().upper()
    return cache.hashes[path]


def _group_version(path: str) -> tuple[str, str]:
    parts = path.split("/")
    return ("", parts[1]) if parts[0] == "api" else (parts[1], parts[2])


def _body(cluster: Cluster, path: str) -> bytes:
    cache = _cache_for(cluster)
    if path not in cache.bodies:
        group, version = _group_version(path)
        found = documents.openapi(group, version, cluster.registry.resources(group, version))
        cache.bodies[path] = encode(found)
    return cache.bodies[path]
