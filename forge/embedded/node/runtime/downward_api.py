"""Resolve downward API references for environment variables and volumes. No I/O."""

import math
import re

from forge.embedded.api.machinery import quantity
from forge.embedded.api.machinery.values import Json, dig

_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['(.+)'\]")


def field(pod: Json, path: str) -> str | None:
    """Resolve a fieldRef, or return None for an unsupported path."""
    subscript = _SUBSCRIPT.fullmatch(path)
    if subscript:
        values = pod["metadata"].get(subscript[1]) or {}
        return str(values.get(subscript[2], ""))
    if path in ("metadata.labels", "metadata.annotations"):
        values = pod["metadata"].get(path.removeprefix("metadata.")) or {}
        return "\n".join(f"{key}={_quote(value)}" for key, value in sorted(values.items()))
    if path in ("status.podIPs", "status.hostIPs"):
        addresses = dig(pod, "status", path.removeprefix("status.")) or []
        return ",".join(str(entry["ip"]) for entry in addresses)
    if path in _PLAIN:
        value = dig(pod, *path.split("."))
        return "" if value is None else str(value)
    return None


_PLAIN = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.podIP",
    "status.hostIP",
)


def _quote(value: str) -> str:
    escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def resource(pod: Json, container: str, reference: Json, capacity: Json) -> str:
    """Resolve a resourceFieldRef in units of its divisor, rounding up.

    A missing limit defaults to the node's *capacity*.
    """
    kind, _, what = str(reference.get("resource", "")).partition(".")
    name = reference.get("containerName") or container
    found = next((c for c in containers(pod) if c["name"] == name), {})
    value = dig(found, "resources", kind, what)
    if value is None:
        value = capacity.get(what, "0") if kind == "limits" else "0"
    divisor = reference.get("divisor") or "1"
    if str(divisor) == "0":
        divisor = "1"
    return str(math.ceil(quantity.parse(str(value)) / quantity.parse(str(divisor))))


def containers(pod: Json) -> list[Json]:
    """List a pod's init containers, then its main containers."""
    spec = pod["spec"]
    return [*(spec.get("initContainers") or []), *(spec.get("containers") or [])]
