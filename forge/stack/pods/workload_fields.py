"""Read fields that all Kubernetes workload kinds share."""

from collections.abc import Mapping
from typing import Any

from forge.plan.objects import FIELD_MANAGER, Object


def pod_selector(workload: Object) -> str:
    """Return a workload's label selector as a string for the API, such as `app=web,tier in (a,b)`."""
    selector = (workload.get("spec") or {}).get("selector") or {}
    terms = [f"{key}={value}" for key, value in (selector.get("matchLabels") or {}).items()]
    return ",".join([*terms, *map(_term, selector.get("matchExpressions") or ())])


def _term(expression: Mapping[str, Any]) -> str:
    key, values = expression["key"], ",".join(expression.get("values") or ())
    match expression["operator"]:
        case "In":
            return f"{key} in ({values})"
        case "NotIn":
            return f"{key} notin ({values})"
        case "Exists":
            return str(key)
        case _:
            return f"!{key}"


def managers_before_scaling(workload: Object) -> list[Object]:
    """Return a workload's `managedFields`, without the ownership of `spec.replicas` by Forge's patches.

    Forge's patches get that ownership when a fault scales the workload.
    """
    return [_without_fault_claim(entry) for entry in workload["metadata"].get("managedFields") or ()]


def _without_fault_claim(entry: Object) -> Object:
    if (entry.get("manager"), entry.get("operation")) != (FIELD_MANAGER, "Update"):
        return entry
    fields = dict(entry.get("fieldsV1") or {})
    spec = {name: inner for name, inner in fields.pop("f:spec", {}).items() if name != "f:replicas"}
    return {**entry, "fieldsV1": {**fields, "f:spec": spec} if spec else fields}
