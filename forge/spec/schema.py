"""Generate the JSON Schema of forge.yaml from the models. It omits checks across fields.

Editors pick it up from a first line `# yaml-language-server: $schema=<file>`.
"""

from __future__ import annotations

from typing import Any

from forge.spec.model import API_VERSION, Environment


def schema() -> dict[str, Any]:
    """The schema as a JSON-able mapping, draft 2020-12."""
    made = Environment.model_json_schema(by_alias=True, mode="validation")
    models = (made, *made.get("$defs", {}).values())
    for shape in (form for model in models for form in model.get("anyOf", [model])):
        for part in shape.get("properties", {}).values():
            part.pop("title", None)  # generated titles only repeat the key
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"https://{API_VERSION}/environment.schema.json",
        **made,
        "title": "Praxis Forge environment",
    }
