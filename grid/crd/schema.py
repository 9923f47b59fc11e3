"""Generate the CustomResourceDefinitions in `grid/deploy/crds/` from the resource models.

Each model's JSON schema becomes a Kubernetes structural schema: references are inlined, `X or null` becomes
nullable and titles are dropped. `rules()` supplies the CEL rules and the docstring the description.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import yaml
from pydantic.alias_generators import to_snake

from grid.contract.names import CRD_VERSION, GROUP
from grid.crd.base import ResourceModel
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite

type Json = dict[str, Any]

_READY = {
    "name": "Ready",
    "type": "string",
    "jsonPath": '.status.conditions[?(@.type=="Ready")].status',
}
_AGE = {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}


def _column(name: str, path: str, kind: str = "string", priority: int = 0) -> Json:
    column: Json = {"name": name, "type": kind, "jsonPath": path}
    return {**column, "priority": priority} if priority else column


def definitions() -> tuple[Json, ...]:
    """Build the three CRDs, sorted by plural name."""
    return (
        _definition(
            GridNetwork,
            "gridnetworks",
            "gnet",
            _column("Grid ID", ".status.gridId"),
            _column("Phase", ".status.phase"),
            _column("Sites", ".status.connectedSites", "integer"),
        ),
        _definition(
            GridSite,
            "gridsites",
            "gsite",
            _column("Phase", ".status.phase"),
            _column("Network", ".spec.gridNetworkRef"),
            _column("Role", ".spec.role"),
            _column("Region", ".spec.region", priority=1),
        ),
        _definition(
            InferenceProvider,
            "inferenceproviders",
            "iprov",
            _column("Provider", ".spec.providerKind"),
            _column("Phase", ".status.phase"),
            _column("Admission", ".status.admission.state"),
        ),
    )


def text(definition: Json) -> str:
    """Serialise a CRD as YAML."""
    return yaml.dump(definition, Dumper=_NoAliasDumper, sort_keys=False, width=110, allow_unicode=True)


class _NoAliasDumper(yaml.SafeDumper):
    """A YAML dumper that writes repeated values in full instead of using anchors."""

    def ignore_aliases(self, data: object) -> bool:  # noqa: ARG002 (PyYAML's signature)
        return True


def _definition(model: type[ResourceModel], plural: str, short: str, *columns: Json) -> Json:
    kind = model.__name__
    version = {
        "name": CRD_VERSION,
        "served": True,
        "storage": True,
        "additionalPrinterColumns": [*columns, _READY, _AGE],
        "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": schema(model)},
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Cluster",
            "names": {
                "kind": kind,
                "listKind": f"{kind}List",
                "plural": plural,
                "singular": kind.lower(),
                "shortNames": [short],
                "categories": ["grid"],
            },
            "versions": [version],
        },
    }


def schema(model: type[ResourceModel]) -> Json:
    """Build a resource's structural schema. Metadata validation is left to the API server."""
    source = model.model_json_schema(by_alias=True)
    whole = _structural(source, source.get("$defs", {}), dict(_rules()))
    properties = {
        "apiVersion": {"type": "string"},
        "kind": {"type": "string"},
        "metadata": {"type": "object"},
        "spec": whole["properties"]["spec"],
        "status": whole["properties"]["status"],
    }
    return {
        "description": whole["description"],
        "type": "object",
        "required": ["spec"],
        "properties": properties,
    }


def _rules() -> Iterator[tuple[str, Mapping[str, str]]]:
    """Yield the class name and CEL rules of each model that has rules."""
    for each in ResourceModel.__subclasses__():
        rules = getattr(each, "rules", None)
        if rules is not None:
            yield each.__name__, rules()


def _structural(source: Json, shared: Mapping[str, Json], rules: Mapping[str, Mapping[str, str]]) -> Json:
    if "$ref" in source:
        referred = shared[source["$ref"].rsplit("/", 1)[1]]
        siblings = {name: value for name, value in source.items() if name != "$ref"}
        return _structural({**referred, **siblings}, shared, rules)
    if "anyOf" in source:
        (inner,) = [option for option in source["anyOf"] if option.get("type") != "null"]
        siblings = {name: value for name, value in source.items() if name not in {"anyOf", "default"}}
        return {**_structural({**inner, **siblings}, shared, rules), "nullable": True}
    plain = {name: source[name] for name in _COPIED_KEYWORDS if name in source}
    if "description" in source:
        plain["description"] = _description(source["description"], source.get("properties", ()))
    return {**plain, **_nested(source, shared, rules)}


def _description(description: str, fields: Iterable[str]) -> str:
    """Convert a docstring to a one-line description with camelCase field names."""
    for name in fields:
        description = re.sub(rf"\b{to_snake(name)}\b", name, description)
    return " ".join(description.split())


_COPIED_KEYWORDS = (
    "description",
    "type",
    "enum",
    "pattern",
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "required",
    "default",
)


def _nested(source: Json, shared: Mapping[str, Json], rules: Mapping[str, Mapping[str, str]]) -> Json:
    found: Json = {}
    if "properties" in source:
        found["properties"] = {
            name: _structural(inner, shared, rules) for name, inner in source["properties"].items()
        }
    if isinstance(source.get("additionalProperties"), dict):
        found["additionalProperties"] = _structural(source["additionalProperties"], shared, rules)
    if "items" in source:
        found["items"] = _structural(source["items"], shared, rules)
    if _is_condition_list(source):
        found["x-kubernetes-list-type"] = "map"
        found["x-kubernetes-list-map-keys"] = ["type"]
    if source.get("title") in rules:
        found["x-kubernetes-validations"] = [
            _validation(rule, message) for rule, message in rules[source["title"]].items()
        ]
    return found


def _validation(rule: str, message: str) -> Json:
    runs_for_new_objects = {"optionalOldSelf": True} if "oldSelf.hasValue()" in rule else {}
    return {"rule": rule, "message": message} | runs_for_new_objects


def _is_condition_list(source: Json) -> bool:
    return str(source.get("items", {}).get("$ref")).endswith("/Condition")
