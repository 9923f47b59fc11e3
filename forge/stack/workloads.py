"""Read fields that all Kubernetes workload kinds share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from forge.plan.lab_ports import Object


def pod_selector(workload: Object) -> str:
    """The workload's label selector in query syntax."""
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
