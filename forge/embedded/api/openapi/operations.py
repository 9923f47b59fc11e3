"""OpenAPI v3 path items: the operations and parameters of each resource."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from forge.embedded.api.openapi.components import custom_name, reference
from forge.embedded.api.openapi.data import META, docs, full_name
from forge.embedded.api.schema.model import JSON
from praxis_frozen import Frozen

LIST_PARAMETERS: Final = (
    "allowWatchBookmarks", "continue", "fieldSelector", "labelSelector", "limit", "resourceVersion",
    "resourceVersionMatch", "sendInitialEvents", "timeoutSeconds", "watch",
)  # fmt: skip
DELETE_PARAMETERS: Final = (
    "dryRun", "gracePeriodSeconds", "ignoreStoreReadErrorWithClusterBreakingPotential", "orphanDependents",
    "propagationPolicy",
)  # fmt: skip
WRITE_PARAMETERS: Final = ("dryRun", "fieldManager", "fieldValidation")
TYPES: Final = {
    "allowWatchBookmarks": "boolean", "sendInitialEvents": "boolean", "watch": "boolean", "force": "boolean",
    "orphanDependents": "boolean", "ignoreStoreReadErrorWithClusterBreakingPotential": "boolean",
    "limit": "integer", "timeoutSeconds": "integer", "gracePeriodSeconds": "integer",
}  # fmt: skip
PRETTY: Final = (
    "If 'true', then the output is pretty printed. Defaults to 'false' unless the user-agent indicates a"
    " browser or command-line HTTP tool (curl and wget)."
)
NAMESPACE: Final = "object name and auth scope, such as for teams and projects"
PATCHES: Final = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
)
PLAIN: Final = ("application/json", "application/yaml")
BUILTIN: Final = ("application/json", "application/vnd.kubernetes.protobuf", "application/yaml")
STREAM: Final = (
    "application/json", "application/json;stream=watch", "application/vnd.kubernetes.protobuf",
    "application/vnd.kubernetes.protobuf;stream=watch", "application/yaml",
)  # fmt: skip
OPTIONS: Final = {
    "post": "CreateOptions", "put": "UpdateOptions", "patch": "PatchOptions", "delete": "DeleteOptions",
    "get": "GetOptions",
}  # fmt: skip
STATUS_TEXT: Final = {200: "OK", 201: "Created", 202: "Accepted"}


class SubresourceSpec(Frozen):
    """The name, kind and verbs of a subresource."""

    name: str
    kind: str
    group: str
    version: str
    verbs: tuple[str, ...] = ("get", "patch", "update")


class ResourceSpec(Frozen):
    """The facts about an API resource that its OpenAPI document needs.

    `openapi` (the CRD's schema) and `selectable` (its selectable fields) are set only for custom resources.
    """

    plural: str
    kind: str
    list_kind: str
    namespaced: bool
    verbs: tuple[str, ...]
    subresources: tuple[SubresourceSpec, ...] = ()
    openapi: Mapping[str, Any] | None = None
    selectable: tuple[str, ...] = ()

    @property
    def is_custom(self) -> bool:
        return self.openapi is not None


def group_path(group: str, version: str) -> JSON:
    """Build the path item for the group's discovery endpoint."""
    tag, stem = _tag_and_stem((group or "core").split(".")[0], version)
    response = {"description": "OK", "content": _content(BUILTIN, f"{META}.APIResourceList")}
    operation = {
        "tags": [tag],
        "description": "get available resources",
        "operationId": f"get{stem}APIResources",
        "responses": {"200": response, "401": {"description": "Unauthorized"}},
    }
    return {"get": operation}


def _tag_and_stem(domain: str, version: str) -> tuple[str, str]:
    """Return an API group version's OpenAPI tag and its part of each operationId.

    For `demo` and `v1`, these are `demo_v1` and `DemoV1`, as in `listDemoV1Widget`.
    """
    words = domain.replace("-", ".").split(".")
    tag = words[0] + "".join(w.capitalize() for w in words[1:])
    return f"{tag}_{version}", "".join(w.capitalize() for w in words) + version.capitalize()


class PathBuilder:
    """Builds the entries under `paths` in an OpenAPI v3 document for one API resource."""

    def __init__(self, group: str, version: str, prefix: str, resource: ResourceSpec) -> None:
        self.group, self.version, self.prefix, self.resource = group, version, prefix, resource
        domain = (group or "core").split(".")[0] if not resource.is_custom else group
        self.tag, self.stem = _tag_and_stem(domain, version)

    def all(self) -> Iterator[tuple[str, JSON]]:
        """Yield each URL path of the resource, with the OpenAPI path item that describes its operations."""
        scope = "/namespaces/{namespace}" if self.resource.namespaced else ""
        collection = f"{self.prefix}{scope}/{self.resource.plural}"
        yield collection, self._collection()
        if self.resource.namespaced and "list" in self.resource.verbs:
            yield f"{self.prefix}/{self.resource.plural}", self._all_namespaces()
        if "get" in self.resource.verbs or "delete" in self.resource.verbs:
            yield f"{collection}/{{name}}", self._object()
        for sub in self.resource.subresources:
            yield f"{collection}/{{name}}/{sub.name}", self._subresource(sub)

    def _collection(self) -> JSON:
        kind, scope = self.resource.kind, self._scope()
        item: JSON = {}
        if "list" in self.resource.verbs:
            item["get"] = self._list(f"list{self.stem}{scope}{kind}", LIST_PARAMETERS)
        if "create" in self.resource.verbs:
            item["post"] = self._write("post", f"create a {kind}", f"create{self.stem}{scope}{kind}", 202)
        if "deletecollection" in self.resource.verbs:
            item["delete"] = self._delete_all()
        return {**item, "parameters": [*self._path_parameters(named=False), _query("pretty")]}

    def _delete_all(self) -> JSON:
        kind, custom = self.resource.kind, self.resource.is_custom
        return self._operation(
            "deletecollection",
            f"delete collection of {kind}",
            f"delete{self.stem}Collection{self._scope()}{kind}",
            LIST_PARAMETERS
            if custom
            else tuple(sorted({*LIST_PARAMETERS, *DELETE_PARAMETERS} - {"allowWatchBookmarks", "watch"})),
            {200: f"{META}.Status"},
            body=None if custom else f"{META}.DeleteOptions",
        )

    def _all_namespaces(self) -> JSON:
        operation = self._list(f"list{self.stem}{self.resource.kind}ForAllNamespaces", ())
        return {"get": operation, "parameters": [_query(n) for n in sorted((*LIST_PARAMETERS, "pretty"))]}

    def _object(self) -> JSON:
        kind, scope, verbs = self.resource.kind, self._scope(), self.resource.verbs
        item: JSON = {}
        if "get" in verbs:
            item["get"] = self._read(f"read the specified {kind}", f"read{self.stem}{scope}{kind}")
        if "update" in verbs:
            item["put"] = self._write(
                "put", f"replace the specified {kind}", f"replace{self.stem}{scope}{kind}"
            )
        if "delete" in verbs:
            item["delete"] = self._operation(
                "delete", f"delete a {kind}", f"delete{self.stem}{scope}{kind}", DELETE_PARAMETERS,
                {200: f"{META}.Status", 202: f"{META}.Status"}, body=f"{META}.DeleteOptions",
            )  # fmt: skip
        if "patch" in verbs:
            item["patch"] = self._patch(f"partially update the specified {kind}", f"{scope}{kind}")
        return {**item, "parameters": [*self._path_parameters(named=True), _query("pretty")]}

    def _subresource(self, sub: SubresourceSpec) -> JSON:
        kind, scope = self.resource.kind, self._scope()
        about, name = f"{sub.name} of the specified {kind}", f"{scope}{kind}{sub.name.capitalize()}"
        of = self._schema(sub.group, sub.version, sub.kind)
        item: JSON = {}
        if "get" in sub.verbs:
            item["get"] = self._read(f"read {about}", f"read{self.stem}{name}", of)
        if "create" in sub.verbs:
            item["post"] = self._write("post", f"create {about}", f"create{self.stem}{name}", 202, of)
        if "update" in sub.verbs:
            item["put"] = self._write("put", f"replace {about}", f"replace{self.stem}{name}", of=of)
        if "patch" in sub.verbs:
            item["patch"] = self._patch(f"partially update {about}", name, of)
        return {**item, "parameters": [*self._path_parameters(named=True), _query("pretty")]}

    def _list(self, identifier: str, named: tuple[str, ...]) -> JSON:
        words = "list objects" if self.resource.is_custom else "list or watch objects"
        of = self._schema(self.group, self.version, self.resource.list_kind)
        return self._operation(
            "list", f"{words} of kind {self.resource.kind}", identifier, named, {200: of}, stream=True
        )

    def _read(self, about: str, identifier: str, of: str = "") -> JSON:
        named = ("resourceVersion",) if self.resource.is_custom else ()
        return self._operation("get", about, identifier, named, {200: of or self._own_schema()})

    def _write(self, action: str, about: str, identifier: str, last: int = 201, of: str = "") -> JSON:
        name = of or self._own_schema()
        responses = {code: name for code in STATUS_TEXT if code <= last}
        return self._operation(action, about, identifier, WRITE_PARAMETERS, responses, body=name, needed=True)

    def _patch(self, about: str, name: str, of: str = "") -> JSON:
        media = PATCHES[:3] if self.resource.is_custom else PATCHES
        responses = (200,) if self.resource.is_custom else (200, 201)
        result = self._operation(
            "patch", about, f"patch{self.stem}{name}", (*WRITE_PARAMETERS, "force"),
            {code: of or self._own_schema() for code in responses}, body=f"{META}.Patch", needed=True,
        )  # fmt: skip
        result["requestBody"]["content"] = {m: {"schema": reference(f"{META}.Patch")} for m in media}
        return result

    def _operation(
        self,
        action: str,
        about: str,
        identifier: str,
        named: tuple[str, ...],
        responses: Mapping[int, str],
        *,
        body: str | None = None,
        needed: bool = False,
        stream: bool = False,
    ) -> JSON:
        media = PLAIN if self.resource.is_custom else (STREAM if stream else BUILTIN)
        result: JSON = {"tags": [self.tag], "description": about, "operationId": identifier}
        if named:
            result["parameters"] = [_query(n, OPTIONS.get(action, "ListOptions")) for n in named]
        if body:
            accepted = PLAIN if self.resource.is_custom else ("*/*",)
            result["requestBody"] = {
                "content": _content(accepted, body),
                **({"required": True} if needed else {}),
            }
        result["responses"] = {
            **{
                str(code): {"description": STATUS_TEXT[code], "content": _content(media, of)}
                for code, of in responses.items()
            },
            "401": {"description": "Unauthorized"},
        }
        result["x-kubernetes-action"] = action
        kind = {"group": self.group, "version": self.version, "kind": self.resource.kind}
        return {**result, "x-kubernetes-group-version-kind": kind}

    def _own_schema(self) -> str:
        return self._schema(self.group, self.version, self.resource.kind)

    def _schema(self, group: str, version: str, kind: str) -> str:
        if self.resource.is_custom and group == self.group:
            return custom_name(group, version, kind)
        return full_name(group, version, kind) or custom_name(group, version, kind)

    def _scope(self) -> str:
        return "Namespaced" if self.resource.namespaced else ""

    def _path_parameters(self, *, named: bool) -> Iterator[JSON]:
        if named:
            yield _in_path("name", f"name of the {self.resource.kind}")
        if self.resource.namespaced:
            yield _in_path("namespace", NAMESPACE)


def _content(media: Iterable[str], name: str) -> JSON:
    return {kind: {"schema": reference(name)} for kind in media}


def _in_path(name: str, description: str) -> JSON:
    schema = {"type": "string", "uniqueItems": True}
    return {"name": name, "in": "path", "description": description, "required": True, "schema": schema}


def _query(name: str, options: str = "ListOptions") -> JSON:
    schema = {"type": TYPES.get(name, "string"), "uniqueItems": True}
    return {"name": name, "in": "query", "description": _description(name, options), "schema": schema}


def _description(name: str, options: str) -> str:
    if name == "pretty":
        return PRETTY
    known = (options, "ListOptions", "DeleteOptions", "PatchOptions")
    return next((description for o in known if (description := docs()[f"{META}.{o}"].get(name))), "")
