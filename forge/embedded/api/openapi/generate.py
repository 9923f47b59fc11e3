"""Generate Forge's bundled Kubernetes type definitions from Kubernetes' Go packages.

Usage: python -m forge.embedded.api.openapi.generate GOCODE...

Each GOCODE is the usr/share/gocode/src directory of a Debian package, fetched with `apt-get download` and
unpacked with `dpkg -x`: golang-k8s-api-dev and golang-k8s-apimachinery-dev (0.32.3), and
golang-k8s-apiextensions-apiserver-dev (0.36.4). Sources and output are Apache-2.0.

Writes types.json.gz and docs.json.gz next to this file. The output is reproducible.
"""

import gzip
import json
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from forge.embedded.api.openapi.gosource import GoField, GoPackage, GoType, package

API: Final = "k8s.io/api"
META: Final = "k8s.io/apimachinery/pkg/apis/meta/v1"
EXTENSIONS: Final = "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
# These kinds are packaged, with every type that they reference.
ROOTS: Final = {
    f"{API}/core/v1": (
        "Namespace ConfigMap Secret Service Endpoints ServiceAccount Pod PodTemplate Event Node Binding"
        " ReplicationController PersistentVolumeClaim LimitRange ResourceQuota"
    ),
    f"{API}/apps/v1": "Deployment ReplicaSet",
    f"{API}/discovery/v1": "EndpointSlice",
    f"{API}/events/v1": "Event",
    f"{API}/coordination/v1": "Lease",
    f"{API}/rbac/v1": "Role RoleBinding ClusterRole ClusterRoleBinding",
    f"{API}/networking/v1": "NetworkPolicy",
    f"{API}/storage/v1": "StorageClass",
    f"{API}/authorization/v1": (
        "SelfSubjectAccessReview SelfSubjectRulesReview SubjectAccessReview LocalSubjectAccessReview"
    ),
    f"{API}/authentication/v1": "SelfSubjectReview TokenReview TokenRequest",
    f"{API}/autoscaling/v1": "Scale",
    META: (
        "ObjectMeta ListMeta Status DeleteOptions CreateOptions UpdateOptions PatchOptions Patch APIGroup"
        " APIGroupList APIResourceList APIVersions WatchEvent PartialObjectMetadata ListOptions GetOptions"
        " LabelSelector"
    ),
    EXTENSIONS: "CustomResourceDefinition",
}
# Types with custom JSON marshalling, handled by name in builtin.py and protobuf.py.
SPECIAL: Final = {
    "k8s.io/apimachinery/pkg/apis/meta/v1.Time",
    "k8s.io/apimachinery/pkg/apis/meta/v1.MicroTime",
    "k8s.io/apimachinery/pkg/apis/meta/v1.Duration",
    "k8s.io/apimachinery/pkg/apis/meta/v1.FieldsV1",
    "k8s.io/apimachinery/pkg/api/resource.Quantity",
    "k8s.io/apimachinery/pkg/util/intstr.IntOrString",
    "k8s.io/apimachinery/pkg/runtime.RawExtension",
    f"{EXTENSIONS}.JSON",
    f"{EXTENSIONS}.JSONSchemaPropsOrArray",
    f"{EXTENSIONS}.JSONSchemaPropsOrBool",
    f"{EXTENSIONS}.JSONSchemaPropsOrStringArray",
}
PRIMITIVES: Final = {
    "string",
    "bool",
    "int32",
    "int64",
    "uint32",
    "uint64",
    "float64",
    "byte",
    "int",
    "uint8",
}
WRAPPED: Final = re.compile(r"^(\[\]|\*|map\[[\w.]+\])")


class GoSources:
    """Go packages loaded lazily from several source roots."""

    def __init__(self, roots: Iterable[Path]) -> None:
        self.roots = tuple(roots)
        self.packages: dict[str, GoPackage] = {}

    def package(self, path: str) -> GoPackage:
        """Load a package from the first root that has it. Raises SystemExit if none does."""
        if path not in self.packages:
            root = next((r for r in self.roots if (r / path).is_dir()), None)
            if root is None:
                raise SystemExit(f"no package {path} below {', '.join(map(str, self.roots))}")
            self.packages[path] = package(root, path)
        return self.packages[path]

    def declaration(self, full: str) -> GoType:
        """Look up a Go type by its full name, such as `k8s.io/api/core/v1.Pod`."""
        path, name = full.rsplit(".", 1)
        return self.package(path).types[name]


def expand(source: GoSources, go_type: str, near: GoType) -> str:
    """Rewrite a Go field type with its full package path, as in `[]*k8s.io/api/core/v1.Container`.

    Aliases are replaced by their underlying type. *near* is the declaration in which the type is written,
    whose imports resolve package names.
    """
    if wrapped := WRAPPED.match(go_type):
        inner = expand(source, go_type[wrapped.end() :], near)
        return ("map[string]" if wrapped[1].startswith("map") else wrapped[1]) + inner
    if go_type in PRIMITIVES:
        return go_type
    local, _, name = go_type.rpartition(".")
    path = near.imports.get(local, local) if local else near.package
    if path == "k8s.io/apimachinery/pkg/types" or (path == "types" and name == "UID"):
        return "string"
    full = f"{path}.{name}"
    if full in SPECIAL:
        return full
    declaration = source.declaration(full)
    return expand(source, declaration.alias, declaration) if declaration.alias else full


def leaf(full: str) -> str:
    """Strip slice, pointer and map prefixes from a type expression."""
    while wrapped := WRAPPED.match(full):
        full = full[wrapped.end() :]
    return full


def reachable_types(source: GoSources, roots: Mapping[str, str]) -> Iterator[GoType]:
    """Yield, once each, the Go structs in *roots*, their List types, and every struct that they refer to.

    *roots* maps a package path to space-separated type names. Types with custom JSON marshalling, such as
    Time, are left out.
    """
    waiting = [f"{path}.{name}" for path, names in roots.items() for name in names.split()]
    waiting += [f"{name}List" for name in waiting if f"{name}List".rsplit(".", 1)[1] in _types(source, name)]
    seen = set(waiting)
    while waiting:
        declaration = source.declaration(waiting.pop(0))
        yield declaration
        for member in declaration.members:
            inner = leaf(expand(source, member.type, declaration))
            if inner not in seen and inner not in PRIMITIVES and inner not in SPECIAL:
                seen.add(inner)
                waiting.append(inner)


def _types(source: GoSources, full: str) -> set[str]:
    return set(source.package(full.rsplit(".", 1)[0]).types)


def markers(comment: tuple[str, ...]) -> dict[str, list[str]]:
    """Parse the `+key=value` lines of a Go comment, such as `+listType=map`, into lists of values by key.

    A marker without a value gives "".
    """
    found: dict[str, list[str]] = {}
    for line in comment:
        if line.startswith("+"):
            key, _, value = line[1:].strip().partition("=")
            found.setdefault(key, []).append(value.strip())
    return found


def type_entry(source: GoSources, declaration: GoType) -> dict[str, Any]:
    """Convert a Go struct to its entry in types.json.gz: `f` lists its fields, and `a` marks it atomic."""
    entry: dict[str, Any] = {
        "f": [_field(source, declaration, m) for m in declaration.members if m.tags.get("json") != "-"]
    }
    marked = markers(declaration.comment)
    if "atomic" in marked.get("structType", []) + marked.get("mapType", []):
        entry["a"] = 1
    return entry


def _field(source: GoSources, declaration: GoType, member: GoField) -> dict[str, Any]:
    name, *options = member.tags.get("json", member.name).split(",")
    marked = markers(member.comment)
    full = expand(source, member.type, declaration)
    entry: dict[str, Any] = {"n": name, "t": full}
    if "inline" in options:
        entry["i"] = 1
    if "omitempty" in options or "omitzero" in options:
        entry["o"] = 1
    elif "optional" not in marked:
        entry["r"] = 1
    if number := member.tags.get("protobuf", "").split(",")[1:2]:
        entry["p"] = int(number[0])
    for key, short in (("listType", "l"), ("mapType", "m"), ("structType", "m")):
        if key in marked:
            entry[short] = marked[key][0]
    if "listMapKey" in marked:
        entry["k"] = marked["listMapKey"]
    if "patchStrategy" in member.tags:
        entry["s"] = member.tags["patchStrategy"]
    if "patchMergeKey" in member.tags:
        entry["mk"] = member.tags["patchMergeKey"]
    if default := marked.get("default", [""])[0]:
        entry["d"] = _constant(default)
    if values := _enum_values(source, declaration, member):
        entry["e"] = values
    return entry


def _constant(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


def _enum_values(source: GoSources, declaration: GoType, member: GoField) -> list[str]:
    """Return the sorted values of a field's type if that is marked `+enum`, otherwise []."""
    bare = leaf(member.type)
    local, _, name = bare.rpartition(".")
    path = declaration.imports.get(local, local) if local else declaration.package
    if bare in PRIMITIVES or path == "types" or not path.startswith("k8s.io/api/"):
        return []
    found = source.package(path)
    if name not in found.types or "enum" not in markers(found.types[name].comment):
        return []
    return sorted(set(found.constants.get(name, [])))


def description(comment: tuple[str, ...]) -> str:
    """Convert a Go comment to an OpenAPI description, dropping markers and TODOs."""
    text = ""
    for raw in comment:
        line = raw.rstrip(" ")
        bare = line.lstrip(" ")
        if line == "---":
            break
        if not line:
            text = text[:-1] + "\n\n"
        elif bare.startswith(("TODO", "+")):
            continue
        elif line[0] in " \t":
            text = text[:-1] + f"\n{line}\n"
        else:
            text += line + " "
    return text.strip("\n").strip(" ")


def openapi_name(full: str) -> str:
    """Convert `k8s.io/api/core/v1.Pod` to its OpenAPI name, `io.k8s.api.core.v1.Pod`."""
    domain, _, rest = full.partition("/")
    return ".".join(reversed(domain.split("."))) + "." + rest.replace("/", ".")


def build(
    source: GoSources, roots: Mapping[str, str], special: Iterable[str]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the contents of types.json.gz and docs.json.gz: type definitions and their descriptions.

    Both are keyed by OpenAPI name, and cover the Go structs in *roots* and all that they refer to. The types
    in *special*, which have custom JSON marshalling, get only a description.
    """
    shapes, docs = {}, {}
    for declaration in reachable_types(source, roots):
        name = openapi_name(f"{declaration.package}.{declaration.name}")
        shapes[name] = type_entry(source, declaration)
        for entry in shapes[name]["f"]:
            inner = leaf(entry["t"])
            entry["t"] = entry["t"].removesuffix(inner) + (
                inner if inner in PRIMITIVES else openapi_name(inner)
            )
        fields = {m.tags.get("json", "").split(",")[0]: description(m.comment) for m in declaration.members}
        docs[name] = {"": description(declaration.comment), **{k: v for k, v in fields.items() if k and v}}
    for full in special:
        declaration = source.declaration(full)
        docs[openapi_name(full)] = {"": description(declaration.comment)}
    return dict(sorted(shapes.items())), dict(sorted(docs.items()))


def write(path: Path, value: Any) -> int:
    """Write *value* as reproducible gzipped JSON and return the file size."""
    packed = json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()
    path.write_bytes(gzip.compress(packed, 9, mtime=0))
    return path.stat().st_size


def main(argv: list[str]) -> int:
    """Write types.json.gz and docs.json.gz from the Go sources in *argv*, and print their sizes."""
    if not argv:
        sys.stderr.write(f"{__doc__}\n")
        return 2
    shapes, docs = build(GoSources(map(Path, argv)), ROOTS, SPECIAL)
    here = Path(__file__).parent
    for name, value in (("types.json.gz", shapes), ("docs.json.gz", docs)):
        sys.stdout.write(f"{name}: {len(value)} types, {write(here / name, value)} bytes\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
