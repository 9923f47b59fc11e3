"""Lazily load the packaged type definitions and their `kubectl explain` descriptions.

generate.py builds them from Kubernetes' Go packages (Apache-2.0, copyright the Kubernetes authors). Fields
use short keys to save space: n name, t type, i inlined, o omitempty, r required, p protobuf number, d
default, e enum, l listType, k listMapKeys, m mapType, s patchStrategy, mk patchMergeKey.
"""

import gzip
import json
from functools import cache
from importlib.resources import files
from typing import Any, Final

META: Final = "io.k8s.apimachinery.pkg.apis.meta.v1"
API: Final = "io.k8s.api"
PACKAGES: Final = {
    "": f"{API}.core",
    "apps": f"{API}.apps",
    "discovery.k8s.io": f"{API}.discovery",
    "events.k8s.io": f"{API}.events",
    "coordination.k8s.io": f"{API}.coordination",
    "rbac.authorization.k8s.io": f"{API}.rbac",
    "networking.k8s.io": f"{API}.networking",
    "storage.k8s.io": f"{API}.storage",
    "authorization.k8s.io": f"{API}.authorization",
    "authentication.k8s.io": f"{API}.authentication",
    "autoscaling": f"{API}.autoscaling",
    "apiextensions.k8s.io": "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions",
    "meta.k8s.io": "io.k8s.apimachinery.pkg.apis.meta",
}


@cache
def types() -> dict[str, dict[str, Any]]:
    """Return the Kubernetes type definitions that ship with Forge, keyed by OpenAPI name."""
    found: dict[str, dict[str, Any]] = _read("types.json.gz")
    return found


@cache
def docs() -> dict[str, dict[str, str]]:
    """Return the `kubectl explain` descriptions by type and field. The field "" describes the type itself."""
    found: dict[str, dict[str, str]] = _read("docs.json.gz")
    return found


def name_of(group: str, version: str, kind: str) -> str:
    """Return a kind's OpenAPI name, such as `io.k8s.api.core.v1.Pod`, or "" for an unknown group.

    This does not check that Forge ships a definition of the kind.
    """
    package = PACKAGES.get(group)
    return f"{package}.{version}.{kind}" if package else ""


def full_name(group: str, version: str, kind: str) -> str:
    """Return the OpenAPI name of a kind's bundled type definition, or "" if there is no definition.

    A kind that is not found in its own group, such as DeleteOptions, is also looked up in meta/v1.
    """
    for name in (name_of(group, version, kind), f"{META}.{kind}"):
        if name in types():
            return name
    return ""


def fields_of(name: str) -> list[dict[str, Any]]:
    """List the field definitions of a bundled Kubernetes type, such as `io.k8s.api.core.v1.Pod`.

    The fields of inlined Go structs are listed in place of those structs.
    """
    found: list[dict[str, Any]] = []
    for entry in types()[name]["f"]:
        found += fields_of(entry["t"].removeprefix("*")) if entry.get("i") else [entry]
    return found


def _read(name: str) -> Any:
    return json.loads(gzip.decompress(files("forge.embedded.api.openapi").joinpath(name).read_bytes()))
