"""Generate the JSON Schema of forge.yaml from the models. It omits checks across fields.

Editors pick it up from a first line `# yaml-language-server: $schema=<file>`.
"""

from typing import Any

from forge.spec.model import API_VERSION, Environment
from forge.spec.reuse.syntax import INHERITED, REPEAT

_ONE_OR_MORE = {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]}
_COMPOSE_PROJECT = {
    "type": "object",
    "properties": {
        "path": {**_ONE_OR_MORE, "description": "Compose files, as for `docker compose -f`."},
        "profiles": {**_ONE_OR_MORE, "description": "Profiles to turn on."},
        "envFile": {**_ONE_OR_MORE, "description": "Files of variables to read instead of .env."},
    },
    "required": ["path"],
    "additionalProperties": False,
}
_PROCFILE = {
    "type": "object",
    "properties": {"procfile": {"type": "string", "description": "A Procfile with another name."}},
    "required": ["procfile"],
    "additionalProperties": False,
}
_INCLUDE = {
    "type": "array",
    "items": {"anyOf": [{"type": "string"}, _COMPOSE_PROJECT, _PROCFILE]},
    "description": "Lab files, Compose files and Procfiles to merge, relative to this one. "
    "Later files win, and this one wins over all.",
}
_LISTS = {
    "type": "object",
    "additionalProperties": {
        "anyOf": [
            {"type": "array"},
            {
                "type": "object",
                "properties": {"count": {"description": "The list is the numbers from 1 to this one."}},
                "required": ["count"],
                "maxProperties": 1,
            },
        ]
    },
    "description": "Lists by name, for `repeat` and for `{{ lists.NAME }}`.",
}
_ENTRY_KEYS = {
    "repeat": {
        "type": "string",
        "pattern": f"^{REPEAT}$",
        "description": "`NAME in lists.LIST`: one entry for each item, which templates read as NAME."
        " If the only other key is `value`, each entry is that value.",
    },
    "extends": {
        "type": "string",
        "description": "Another named entry or stack, whose fields are the defaults.",
    },
    "remove": {"type": "boolean", "description": "true drops the included entry of this name."},
}
_REUSE = {
    "description": "Keys for entries of lists. The entry `{{ inherited }}` keeps those of a replaced list.",
    "anyOf": [
        *(
            {"type": "object", "properties": {key: shape}, "required": [key]}
            for key, shape in _ENTRY_KEYS.items()
        ),
        {"type": "string", "pattern": f"^{INHERITED}$"},
    ],
}


def schema(*, partial: bool = False) -> dict[str, Any]:
    """Return the JSON Schema (draft 2020-12) of forge.yaml.

    With *partial*, no field but a step's `type` is required, as for a file that includes others or is
    included.
    """
    made = Environment.model_json_schema(by_alias=True, mode="validation")
    models = (made, *made.get("$defs", {}).values())
    for shape in (form for model in models for form in model.get("anyOf", [model])):
        for part in shape.get("properties", {}).values():
            part.pop("title", None)  # generated titles only repeat the key
    made = _with_reuse(made, partial=partial)
    made["properties"]["include"] = _INCLUDE
    if not partial:  # a Compose file may supply the name, and all of spec
        made["required"] = [key for key in made["required"] if key not in ("metadata", "spec")]
        made["if"] = {"not": {"required": ["include"]}}
        made["then"] = {"required": ["metadata", "spec"]}
        service = made["$defs"]["Service"]
        service["required"].remove("image")
        service["if"] = {"not": {"required": ["command"]}}
        service["then"] = {"required": ["image"]}
    made["$defs"]["EnvironmentSpec"]["properties"]["lists"] = _LISTS
    made["$defs"]["Stack"]["properties"]["extends"] = _ENTRY_KEYS["extends"]
    made["$defs"]["Reuse"] = _REUSE
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"https://{API_VERSION}/environment.schema.json",
        **made,
        "title": "Praxis Forge environment",
    }


def _with_reuse(shape: Any, *, partial: bool) -> Any:
    """Return a schema whose lists also accept `repeat`, `extends` and `remove` entries.

    With `partial`, a key may be absent or null.
    """
    if isinstance(shape, list):
        return [_with_reuse(inner, partial=partial) for inner in shape]
    if not isinstance(shape, dict):
        return shape
    made = {key: _with_reuse(inner, partial=partial) for key, inner in shape.items()}
    if made.get("type") == "array" and "items" in made:
        made["items"] = {"anyOf": [made["items"], {"$ref": "#/$defs/Reuse"}]}
    if partial and made.get("type") == "object":
        made["required"] = [key for key in made.get("required", ()) if key == "type" and _is_tagged(made)]
        for group in ("properties", "patternProperties"):
            for key, inner in made.get(group, {}).items():
                made[group][key] = {
                    "anyOf": [inner, {"type": "null"}],
                    "description": inner.get("description", ""),
                }
    return made


def _is_tagged(shape: dict[str, Any]) -> bool:
    return "const" in shape["properties"]["type"]
