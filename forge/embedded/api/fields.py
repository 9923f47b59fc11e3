"""Field selectors: the selectable fields of each kind, and matching against them."""

from collections.abc import Callable, Sequence

from forge.embedded.api import status
from forge.embedded.api.machinery import jsonpath
from forge.embedded.api.machinery.selectors import FieldTerm
from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.api.resources import Resource

type Matches = Callable[[Json], bool]
_COMMON_FIELDS = ("metadata.name", "metadata.namespace")
_BY_KIND: dict[str, tuple[str, ...]] = {
    "pods": (
        "spec.nodeName",
        "spec.restartPolicy",
        "spec.schedulerName",
        "spec.serviceAccountName",
        "spec.hostNetwork",
        "status.phase",
        "status.podIP",
        "status.podIPs",
        "status.nominatedNodeName",
    ),
    "events": (
        "involvedObject.kind",
        "involvedObject.namespace",
        "involvedObject.name",
        "involvedObject.uid",
        "involvedObject.apiVersion",
        "involvedObject.resourceVersion",
        "involvedObject.fieldPath",
        "reason",
        "reportingComponent",
        "source",
        "type",
    ),
    "namespaces": ("status.phase",),
    "secrets": ("type",),
    "nodes": ("spec.unschedulable",),
    "services": ("spec.clusterIP", "spec.type"),
    "replicasets.apps": ("status.replicas",),
}
# For these resources the error names the unsupported field. The others list the supported ones.
_SHORT_ERROR_RESOURCES = {"pods", "events", "namespaces", "secrets", "nodes", "services", "replicasets.apps"}


def matcher(resource: Resource, chosen: Sequence[FieldTerm]) -> Matches:
    """Combine field selector terms into one predicate. Raises 400 for an unsupported field."""
    for term in chosen:
        _check(resource, term.field)
    custom = resource.custom is not None

    def matches(document: Json) -> bool:
        return all((value_of(document, t.field, custom=custom) == t.value) == t.equal for t in chosen)

    return matches


def _check(resource: Resource, field: str) -> None:
    if field in _COMMON_FIELDS:
        return
    if resource.custom is not None:
        if f".{field}" not in resource.custom.selectable:
            raise status.bad_request(f"field label not supported: {field}")
        return
    known = _BY_KIND.get(resource.storage, ())
    if field in known:
        return
    if resource.storage in _SHORT_ERROR_RESOURCES:
        raise status.bad_request(f"field label not supported: {field}")
    listed = ", ".join(status.quote(f) for f in _COMMON_FIELDS)
    raise status.bad_request(f"{status.quote(field)} is not a known field selector: only {listed}")


def value_of(document: Json, field: str, *, custom: bool = False) -> str:
    """Return the string that a field selector compares for *field*, such as `status.phase`.

    An unset field gives "", except that `spec.unschedulable` and `spec.hostNetwork` give "false". *custom*
    says that *document* is a custom resource.
    """
    if custom and field not in _COMMON_FIELDS:
        found = jsonpath.find(document, f".{field}")
        value = found[0] if found else ""
    elif field == "source":
        value = dig(document, "source", "component") or document.get("reportingComponent")
    else:
        value = dig(document, *field.split("."))
    if isinstance(value, bool):
        return "true" if value else "false"
    if field in ("spec.unschedulable", "spec.hostNetwork") and value is None:
        return "false"
    return "" if value is None else str(value)
