"""Build a container's environment as the kubelet does. No I/O.

Service variables come first, then envFrom, then env; later values win. `$(NAME)` expands to an earlier
variable, `$$` escapes a dollar sign, and unknown references are left as they are.
"""

import base64
import re
from collections.abc import Callable, Iterable, Mapping

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.node.runtime import downward_api
from praxis_frozen import Frozen

_REFERENCE = re.compile(r"\$\$|\$\(([^()]*)\)")
type Lookup = Callable[[str, str], Json | None]
"""Look up a `configMap` or `secret` by name in the pod's namespace."""


class ContainerEnvironment(Frozen):
    """Resolved variables, or the `problem` that prevents the container from starting."""

    values: dict[str, str]
    problem: str = ""


def expand(text: str, values: Mapping[str, str]) -> str:
    def value_of(found: re.Match[str]) -> str:
        if found.group() == "$$":
            return "$"
        return values.get(found[1], found.group())

    return _REFERENCE.sub(value_of, text)


def environment(
    container: Json, pod: Json, services: Mapping[str, str], lookup: Lookup, capacity: Json
) -> ContainerEnvironment:
    """Resolve a container's environment. *capacity* supplies missing resource limits."""
    values: dict[str, str] = dict(services)
    for source in container.get("envFrom") or []:
        problem = _apply_env_from(source, values, lookup)
        if problem:
            return ContainerEnvironment({}, problem)
    for entry in container.get("env") or []:
        name, source = entry["name"], entry.get("valueFrom")
        if source is None:
            values[name] = expand(entry.get("value") or "", values)
            continue
        text, problem = _value(source, pod, container["name"], lookup, capacity)
        if problem:
            return ContainerEnvironment({}, problem)
        if text is not None:
            values[name] = text
    return ContainerEnvironment(values)


def _apply_env_from(source: Json, values: dict[str, str], lookup: Lookup) -> str:
    for kind, label in (("configMap", "configmap"), ("secret", "secret")):
        reference = source.get(f"{kind}Ref")
        if reference is None:
            continue
        found = lookup(kind, reference["name"])
        if found is None:
            return "" if reference.get("optional") else f'{label} "{reference["name"]}" not found'
        for key, text in texts(kind, found).items():
            values[f"{source.get('prefix') or ''}{key}"] = text
    return ""


def _value(source: Json, pod: Json, container: str, lookup: Lookup, capacity: Json) -> tuple[str | None, str]:
    """Resolve a valueFrom to a (value, error) pair. A missing optional value is None."""
    if "fieldRef" in source:
        path = source["fieldRef"]["fieldPath"]
        text = downward_api.field(pod, path)
        return text, "" if text is not None else f"field label not supported: {path}"
    if "resourceFieldRef" in source:
        return downward_api.resource(pod, container, source["resourceFieldRef"], capacity), ""
    for kind, label in (("configMap", "configmap"), ("secret", "secret")):
        reference = source.get(f"{kind}KeyRef")
        if reference is not None:
            return _key(kind, label, reference, str(dig(pod, "metadata", "namespace")), lookup)
    return None, "env has a source that is not supported"


def _key(kind: str, label: str, reference: Json, namespace: str, lookup: Lookup) -> tuple[str | None, str]:
    name, key, optional = reference["name"], reference["key"], bool(reference.get("optional"))
    found = lookup(kind, name)
    if found is None:
        return None, "" if optional else f'{label} "{name}" not found'
    current = texts(kind, found)
    if key not in current:
        location = "ConfigMap" if kind == "configMap" else "Secret"
        return None, "" if optional else f"couldn't find key {key} in {location} {namespace}/{name}"
    return current[key], ""


def texts(kind: str, found: Json) -> dict[str, str]:
    """Decode a ConfigMap's or Secret's data as text, replacing invalid UTF-8."""
    if kind == "configMap":
        return dict(found.get("data") or {})
    data = found.get("data") or {}
    return {key: base64.b64decode(value).decode("utf-8", "replace") for key, value in data.items()}


def of_services(services: Iterable[Json], namespace: str, *, links: bool) -> dict[str, str]:
    """Build a container's variables for Services, such as `WEB_SERVICE_HOST` and `WEB_SERVICE_PORT`.

    They cover the Services in *namespace* if *links* (enableServiceLinks) is set, and always
    `default/kubernetes` unless a local Service shadows it. Services without a cluster IP are left out.
    """
    chosen: dict[str, Json] = {}
    for service in services:
        name, own = service["metadata"]["name"], service["metadata"].get("namespace") == namespace
        master = name == "kubernetes" and service["metadata"].get("namespace") == "default"
        if dig(service, "spec", "clusterIP") in (None, "", "None"):
            continue
        if (own and links) or (master and name not in chosen):
            chosen[name] = service
    values: dict[str, str] = {}
    for name, service in sorted(chosen.items()):
        values |= _of_service(name.upper().replace("-", "_"), service["spec"])
    return values


def _of_service(prefix: str, spec: Json) -> dict[str, str]:
    ports = spec.get("ports") or []
    if not ports:
        return {}
    address, first = spec["clusterIP"], ports[0]
    values = {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": str(first["port"])}
    for port in ports:
        if port.get("name"):
            named = port["name"].upper().replace("-", "_")
            values[f"{prefix}_SERVICE_PORT_{named}"] = str(port["port"])
    values[f"{prefix}_PORT"] = f"{_protocol(first)}://{address}:{first['port']}"
    for port in ports:
        linked = f"{prefix}_PORT_{port['port']}_{_protocol(port).upper()}"
        values[linked] = f"{_protocol(port)}://{address}:{port['port']}"
        values[f"{linked}_PROTO"] = _protocol(port)
        values[f"{linked}_PORT"] = str(port["port"])
        values[f"{linked}_ADDR"] = address
    return values


def _protocol(port: Json) -> str:
    return str(port.get("protocol") or "TCP").lower()
