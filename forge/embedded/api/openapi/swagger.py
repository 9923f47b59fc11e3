"""Build the OpenAPI v2 document.

kubectl falls back to v2 for `kind: List` files and changed custom resources. It reads only the definitions,
so the document has no paths.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from forge.embedded.api.openapi import document
from forge.embedded.api.openapi.components import INT_OR_STRING, QUANTITY, REF
from forge.embedded.api.openapi.operations import ResourceSpec
from forge.embedded.api.schema.model import JSON

_REF: Final = "#/definitions/"
_SPECIAL: Final[dict[str, JSON]] = {
    QUANTITY: {"type": "string"},
    INT_OR_STRING: {"type": "string", "format": "int-or-string"},
}
# Keywords that v2 lacks or that v2 clients would misinterpret.
_DROPPED: Final = {"default", "nullable", "oneOf", "anyOf", "not"}
_BRANCHES: Final = ("properties", "patternProperties")
_KIND: Final = "x-kubernetes-group-version-kind"
_FREE: Final = ("x-kubernetes-preserve-unknown-fields", "x-kubernetes-int-or-string")


# kube-apiserver formats this version differently from the v3 one.
_HEAD: Final[JSON] = {"swagger": "2.0", "info": {"title": "Kubernetes", "version": "1.32"}, "paths": {}}


def head() -> JSON:
    """Return the fixed part of the OpenAPI v2 document: everything except `definitions`."""
    return dict(_HEAD)


def definitions(served: Iterable[tuple[str, str, Iterable[ResourceSpec]]]) -> JSON:
    """Build the OpenAPI v2 `definitions`, by type name, for each (group, version, resources) in *served*."""
    found: JSON = {}
    for group, version, resources in served:
        for name, schema in document.schemas(group, version, list(resources)):
            result = found.setdefault(name, _SPECIAL.get(name) or to_v2(schema))
            for kind in schema.get(_KIND, ()):
                if kind not in result[_KIND]:
                    result[_KIND].append(kind)
    return found


def to_v2(schema: Mapping[str, Any]) -> JSON:
    """Convert an OpenAPI v3 schema to v2."""
    if schema.get("nullable"):
        # v2 cannot express null, so a nullable value must stay unconstrained.
        return _pick(schema, ("description",))
    free = next((word for word in _FREE if schema.get(word) is True), None)
    if free is not None:
        return _pick(schema, ("description", free, _KIND))
    return dict(_members(schema))


def _pick(schema: Mapping[str, Any], words: Iterable[str]) -> JSON:
    return {word: schema[word] for word in words if word in schema}


def _members(schema: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    for word, value in schema.items():
        if word in _DROPPED:
            continue
        if word == "allOf":
            # v3 wraps references in allOf. v2 allows $ref next to a description.
            references = [one["$ref"] for one in value if "$ref" in one]
            if references:
                yield "$ref", _REF + references[0].removeprefix(REF)
        elif word == "$ref":
            yield "$ref", _REF + value.removeprefix(REF)
        elif word in _BRANCHES:
            yield word, {name: to_v2(inner) for name, inner in value.items()}
        elif word in ("items", "additionalProperties") and isinstance(value, Mapping):
            yield word, to_v2(value)
        elif word != "additionalProperties" or isinstance(value, bool):
            yield word, value
