"""Build the OpenAPI v3 document of a group version.

`kubectl explain` reads the schemas. `apply`, `diff` and `replace` leave validation to the server if a path
has x-kubernetes-group-version-kind and its PATCH has a fieldValidation parameter.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from forge.embedded.api.openapi import components
from forge.embedded.api.openapi.components import component, custom, custom_list, custom_name
from forge.embedded.api.openapi.data import META, full_name
from forge.embedded.api.openapi.operations import PathBuilder, ResourceSpec, SubresourceSpec, group_path
from forge.embedded.api.schema.model import JSON

__all__ = ["ResourceSpec", "SubresourceSpec", "document"]

SECURITY: Final = {
    "BearerToken": {
        "type": "apiKey",
        "description": "Bearer Token authentication",
        "name": "authorization",
        "in": "header",
    }
}


def document(
    group: str, version: str, resources: Iterable[ResourceSpec], *, release: str = "v1.32.0"
) -> JSON:
    """Build the OpenAPI v3 document that describes the *resources* of one API group version.

    The core group is "".
    """
    served = sorted(resources, key=lambda r: r.plural)
    prefix = f"/apis/{group}/{version}" if group else f"/api/{version}"
    paths: JSON = {}
    for resource in served:
        paths.update(PathBuilder(group, version, prefix, resource).all())
    is_custom = any(r.is_custom for r in served)
    parts: JSON = {"schemas": dict(sorted(schemas(group, version, served)))}
    if not is_custom:
        paths[f"{prefix}/"] = group_path(group, version)
        parts["securitySchemes"] = SECURITY
    title = "Kubernetes CRD Swagger" if is_custom else "Kubernetes"
    return {
        "openapi": "3.0.0",
        "info": {"title": title, "version": release},
        "paths": dict(sorted(paths.items())),
        "components": parts,
    }


def schemas(group: str, version: str, served: list[ResourceSpec]) -> Iterator[tuple[str, JSON]]:
    """Yield the name and schema of every component that a group version's OpenAPI document uses."""
    kinds: dict[str, list[JSON]] = {}
    common = ["DeleteOptions", "Patch", "Status", "ObjectMeta", "ListMeta"]
    if not any(r.is_custom for r in served):
        common += ["WatchEvent", "APIResourceList"]
    names = {f"{META}.{kind}" for kind in common}
    for kind in ("DeleteOptions", "WatchEvent", "Status", "APIResourceList"):
        everywhere = kind in ("DeleteOptions", "WatchEvent")
        entries = {("", "v1"), (group, version)} if everywhere else {("", "v1")}
        kinds[f"{META}.{kind}"] = [components.kind_of(g, v, kind) for g, v in sorted(entries)]
    for resource in served:
        for sub in resource.subresources:
            _add_kind(names, kinds, sub.group, sub.version, sub.kind)
        if resource.openapi is not None:
            yield (
                custom_name(group, version, resource.kind),
                custom(resource.openapi, group, version, resource.kind, resource.selectable),
            )
            yield (
                custom_name(group, version, resource.list_kind),
                custom_list(group, version, resource.kind, resource.list_kind, resource.plural),
            )
            continue
        for kind in (resource.kind, resource.list_kind):
            _add_kind(names, kinds, group, version, kind)
    for name in components.reachable_types(names):
        yield name, component(name, kinds.get(name, []))


def _add_kind(names: set[str], kinds: dict[str, list[JSON]], group: str, version: str, kind: str) -> None:
    name = full_name(group, version, kind)
    if name:
        names.add(name)
        kinds[name] = [components.kind_of(group, version, kind)]
