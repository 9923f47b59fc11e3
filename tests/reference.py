"""Generate docs/reference from the models: `make docs`."""

from __future__ import annotations

import inspect
import json
import re
from pathlib import Path

import yaml
from pydantic.alias_generators import to_camel

from e2e.main import main as e2e
from edge.filters.registry import FILTERS
from edge.telemetry.metrics import EdgeMetrics, register_worker_metrics
from forge.cli.main import app
from forge.cli.options import GLOBAL_FLAGS
from forge.spec.schema import schema as forge_schema
from forge.spec.steps import STEP_TYPES
from grid.mesh.metrics import MeshMetrics
from grid.reconcile.metrics import OperatorMetrics
from grid.sync.metrics import SyncMetrics
from grid.telemetry.metrics import Metrics
from tests.kit.command_tree import commands_of

ROOT = Path(__file__).parents[1]
FIELDS = ("Field", "Type", "Default", "Description")


def prose(text):
    """One line, with angle brackets outside code escaped."""
    return re.sub(r"`[^`]*`|<", lambda m: "&lt;" if m[0] == "<" else m[0], " ".join((text or "").split()))


def section(title, text, header, rows):
    rows = [[prose(cell).replace("|", r"\|") for cell in row] for row in rows]
    table = "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows))
    return "\n\n".join(filter(None, (f"## {title}", prose(text), rows and table)))


def variants(node, definitions):
    """The non-null alternatives of a schema. References are followed only if they are in *definitions*."""
    node = definitions.get(node.get("$ref", "").rpartition("/")[2], node)
    if options := node.get("anyOf") or node.get("oneOf"):
        return [found for option in options for found in variants(option, definitions)]
    return [] if node.get("type") == "null" else [node]


def type_name(node, definitions):
    names = []
    for one in variants(node, definitions):
        if name := one.get("$ref", "").rpartition("/")[2]:
            names.append(f"[{name}](#{name.lower()})")
        elif "enum" in one or "const" in one:
            names += [f"`{value}`" for value in one.get("enum", [one.get("const")]) if value is not None]
        elif "items" in one:
            names.append(f"list of {type_name(one['items'], definitions)}")
        elif values := map_values(one):
            names.append(f"map of {type_name(values, definitions)}")
        else:
            names.append(one.get("type", "any"))
    return ", ".join(dict.fromkeys(names))


def map_values(node):
    found = [node.get("additionalProperties"), *node.get("patternProperties", {}).values()]
    return None if "properties" in node else next((one for one in found if isinstance(one, dict)), None)


def field_notes(docstring):
    """Descriptions that a model's docstring gives as `name: text` or `one, other: text`."""
    parts = re.split(r"(?:\n|(?<=\.) )(\w+(?:, \w+)*): ", docstring)
    return {
        name: text for names, text in zip(parts[1::2], parts[2::2], strict=True) for name in names.split(", ")
    }


def fields(node, definitions, prefix=""):
    for one in variants(node, definitions):
        if "items" in one:
            yield from fields(one["items"], definitions, f"{prefix[:-1]}[].")
        if values := map_values(one):
            yield from fields(values, definitions, f"{prefix}*.")
        notes = field_notes(one.get("description", ""))
        for name, field in one.get("properties", {}).items():
            default = "" if field.get("default") in (None, [], {}) else f"`{json.dumps(field['default'])}`"
            default = "" if default.startswith("`{") else default
            texts = [notes.get(name), *(v.get("description") for v in (field, *variants(field, definitions)))]
            text = next(filter(None, texts), "").partition("\n\n")[0]
            yield (
                f"`{prefix}{name}`",
                type_name(field, definitions),
                "required" if name in one.get("required", ()) else default,
                text,
            )
            yield from fields(field, definitions, f"{prefix}{name}.")


def forge_yaml():
    schema = forge_schema()
    templated_fields = {shape.__name__: shape.TEMPLATED for shape in STEP_TYPES}
    for name, node in {"Environment": schema, **schema["$defs"]}.items():
        text = node.get("description")
        if templated := templated_fields.get(name):
            text += f" Templates work in {', '.join(f'`{to_camel(field)}`' for field in templated)}."
        yield section(name, text, FIELDS, fields(node, {}))


def crds():
    for file in sorted((ROOT / "grid/deploy/crds").glob("*.yaml")):
        crd = yaml.safe_load(file.read_text("utf-8"))["spec"]
        schema = crd["versions"][0]["schema"]["openAPIV3Schema"]
        for part in ("spec", "status"):
            node = schema["properties"][part]
            yield section(f"{crd['names']['kind']} {part}", node.get("description"), FIELDS, fields(node, {}))


def filters():
    first_name = {}
    for name, kind in FILTERS.items():
        if first_name.setdefault(kind, name) != name:
            yield f"## {name}\n\nAnother name for `{first_name[kind]}`."
            continue
        schema, summary = kind.config.model_json_schema(), inspect.getmodule(kind).__doc__.splitlines()[0]
        yield section(name, summary, FIELDS, fields(schema, schema.get("$defs", {})))


def commands():
    for program, application in (("praxis-forge", app), ("grid-e2e", e2e)):
        for name, command in commands_of(application).items():
            if name and hasattr(command, "commands"):
                continue
            shared = GLOBAL_FLAGS if name and application is app else ()
            rows = [
                (
                    f"`{', '.join(p.opts) if p.opts[0].startswith('-') else p.metavar or p.name.upper()}`",
                    str(p.default or ""),
                    p.help,
                )
                for p in command.params
                if p.name not in shared and not p.hidden
            ]
            yield section(
                f"{program} {name}".strip(), command.help, ("Argument", "Default", "Description"), rows
            )


def metrics():
    def registry(owner):
        return next(value for value in vars(owner).values() if isinstance(value, Metrics))

    operator = registry(OperatorMetrics(lambda: False))
    MeshMetrics(operator, lambda: None)
    edge = registry(EdgeMetrics())
    register_worker_metrics(edge, int, int)
    programs = {
        "praxis-edge": edge,
        "grid-operator": operator,
        "grid-overlay-sync": registry(SyncMetrics(lambda: None, float)),
    }
    for program, found in programs.items():
        rows = [
            (f"`{m.name}`", type(m).__name__.lower(), ", ".join(label.name for label in m.labels), m.help)
            for m in found._all.values()
        ]
        yield section(program, "", ("Metric", "Type", "Labels", "Description"), rows)


PAGES = {
    "forge-yaml": ("forge.yaml reference", forge_yaml),
    "commands": ("Command reference", commands),
    "crds": ("Custom resource reference", crds),
    "filters": ("Gateway filter reference", filters),
    "metrics": ("Metric reference", metrics),
}


def page(name):
    title, sections = PAGES[name]
    return (
        "\n\n".join([f"# {title}", "<!-- Generated by `make docs`; edit the source. -->", *sections()]) + "\n"
    )


if __name__ == "__main__":
    for name in PAGES:
        (ROOT / f"docs/reference/{name}.md").write_text(page(name), "utf-8")
