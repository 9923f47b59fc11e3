"""Look up valid keys and their descriptions in the schema."""

from functools import cache
from typing import Any

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path


@cache
def _schema() -> dict[str, Any]:
    return Environment.model_json_schema()


def keys_at(path: Path, type_: str = "") -> list[str]:
    """Return the valid keys of the mapping at *path*. `type_` selects a step type."""
    known = [schema.get("properties", {}) for schema in _schemas(path)]
    of_type = [p for p in known if type_ and p.get("type", {}).get("const") == type_]
    return sorted({key for properties in of_type or known for key in properties})


def all_keys() -> set[str]:
    """Return the keys that are valid anywhere."""
    keys: set[str] = set()
    for model in (_schema(), *_schema()["$defs"].values()):
        for form in _alternatives(model):
            keys.update(form.get("properties", ()))
    return keys


def step_types() -> list[str]:
    steps = _schemas(("spec", "stacks", "any", "steps", 0))
    return [schema["properties"]["type"]["const"] for schema in steps]


def description_at(path: Path) -> str:
    """Return the schema description of the key at *path*, or an empty string."""
    for schema in _schemas(path[:-1]):
        if path[-1] in schema.get("properties", {}):
            return str(schema["properties"][path[-1]].get("description", ""))
    return ""


def _schemas(path: Path) -> list[dict[str, Any]]:
    """The schemas a value at *path* may have."""
    candidates = _alternatives(_schema())
    for step in path:
        inner: list[dict[str, Any]] = []
        for schema in candidates:
            if isinstance(step, int):
                below = schema.get("items")
            else:
                below = schema.get("properties", {}).get(step) or _of_any_key(schema)
            if isinstance(below, dict):
                inner += _alternatives(below)
        candidates = inner
    return candidates


def _of_any_key(schema: dict[str, Any]) -> Any:
    return next(iter(schema.get("patternProperties", {}).values()), schema.get("additionalProperties"))


def _alternatives(schema: dict[str, Any]) -> list[dict[str, Any]]:
    if "$ref" in schema:
        return _alternatives(_schema()["$defs"][schema["$ref"].rsplit("/", 1)[1]])
    below = schema.get("anyOf") or schema.get("oneOf")
    return [found for part in below for found in _alternatives(part)] if below else [schema]
