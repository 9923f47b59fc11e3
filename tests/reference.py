"""Generate docs/reference and the CRDs from the models: `make docs`."""

import annotationlib
import argparse
import inspect
import json
import os
import re
from pathlib import Path

import pytest
import yaml
from pydantic.json_schema import GenerateJsonSchema

import pytest_praxis_forge as plugin
from e2e.main import main as e2e
from edge.admin.status_metrics import register_gauges
from edge.config.model import Gateway
from edge.config.short_form import ShortForm
from edge.filters.registry import FILTERS
from edge.main import main as edge_main
from edge.simulator import settings as simulator
from edge.simulator.metrics import SimMetrics
from edge.telemetry.metrics import EdgeMetrics, register_worker_metrics
from forge import api
from forge.cli.main import app
from forge.cli.options import GLOBAL_FLAGS
from forge.spec.schema import schema as forge_schema
from forge.spec.steps import STEP_TYPES
from forge.stack.step import BaseStep
from grid.admin.main import main as admin_main
from grid.contract import inference
from grid.crd import schema as crd_schema
from grid.mesh.metrics import MeshMetrics
from grid.reconcile.main import main as operator_main
from grid.reconcile.metrics import OperatorMetrics
from grid.sync.main import main as sync_main
from grid.sync.metrics import SyncMetrics
from grid.telemetry.metrics import Metrics
from tests.forge.kit.command_tree import commands_of
from tests.kit.guides import anchor

ROOT = Path(__file__).parents[1]
FIELDS = ("Field", "Type", "Default", "Description")
ARGUMENTS = ("Argument", "Default", "Description")
STEPS_PATH = "spec.stacks.*.steps[]"
TYPER_PROGRAMS = {"praxis-forge": app, "grid-e2e": e2e}
FILTERS_INTRO = """\
Every filter also takes the [common settings](gateway-config.md#filterentry). Filters of the *head* phase run
before the request body is read, and those of the *body* phase once it is complete.

A typical order is `request_id`, `access_log`, `tracing`, `forwarded_headers`, `ip_acl`, `cors`, `jwt_auth`,
`api_key_auth`, `rate_limit`, `concurrency_limit`, `body_limit`, `headers`, `timeout`, `mcp`, `json_body_field`,
`model_authorization`, `quota`, one of `router`, `grid_route` and `provider_route`, then `circuit_breaker`,
`credential_inject`, `upstream_rewrite` and `load_balancer`."""
# The variables that no flag or help text declares. test_reference.py compares them with the source.
VARIABLES = {
    "praxis-forge": {
        "FORGE_KIND": "The kind program to run, instead of the one on PATH.",
        "COLUMNS": "The width to which `status` fits its table. Default: the terminal's, and none in a pipe.",
        "FORGE_TESTED_LAB": "Set by `praxis-forge test`, to hand its Compose flags to the command.",
        "FORGE_MIN_UPTIME": "The seconds that a program without a probe must stay up to be ready. Default: 4, plus its wait for a CPU.",
        "COMPOSE_FILE": "It selects no file, and Forge warns about it; use `--compose-file`. While it is set, `down -v` refuses to run without that flag.",
        "COMPOSE_PROJECT_NAME": "It selects no lab; use `--name`. If it names another project than the lab's, commands that change the lab refuse to run, and the others warn.",
        "DOCKER_CONTEXT": "The Docker context that names the engine, unless `DOCKER_HOST` is set.",
        "DOCKER_HOST": "The address of the Docker engine.",
        "DOCKER_CONFIG": "The Docker client's configuration, with its plugins and proxies, instead of `~/.docker`.",
        "PWD": "Forge sets it to a Compose file's folder when Compose reads that file.",
        "CONTAINER_HOST": "The address of the Podman engine.",
        "KUBECONFIG": "Your kubeconfig files, instead of `~/.kube/config`.",
        "XDG_STATE_HOME": "Holds what all labs share, such as subnet claims, instead of `~/.local/state`.",
        "XDG_CACHE_HOME": "Holds downloads, instead of `~/.cache`.",
        "HOME": "The base of the default kubeconfig, state and cache paths.",
        "PATH": "Where tools are found.",
        "PYTHONPATH": "Passed on to the embedded runtime's supervisor.",
        "NO_COLOR": "Turns colour off unless empty.",
        "FORCE_COLOR": "Turns colour on without a terminal, unless empty or `NO_COLOR` is set.",
        "TERM": "`dumb` turns off colour and live progress.",
        "GITHUB_ACTIONS": "`true` also prints configuration problems as file annotations.",
        "CI": "If set, `status` withholds reasons that it cannot mask on a terminal too.",
        "FORGE_SEED": "The seed of `lab.fault.random`, to replay a schedule.",
        "FORGE_DIRECT_NETWORK": "`1` in the `env` of an embedded service exempts it from the relays between services.",
        "PORT": "In the `.env` beside a Procfile, the first port of its processes.",
        "RES_OPTIONS": "Set by Forge for embedded programs, so that the lab's names come before search domains.",
        "FORGE_CLUSTER": "Set by Forge for an `exec` step: the name of its cluster.",
        "FORGE_NODE": "Set by Forge for an `exec` step with `nodes`: the name of the node.",
        "FORGE_CAPTURED": "Set by Forge for the `unless` and `undo` of an `exec` step: what it captured.",
        "PRAXIS_FORGE_ID": "Set by Forge to recognise the processes of an embedded lab.",
        "FORGE_ENGINE_CALL": "Set by Forge to recognise the `docker` or `podman` process of one call.",
    },
    "grid-e2e": {"PROBE_SECRETS": "Set by grid-e2e in its probe pods: the directory of mounted Secrets."},
    "praxis-edge": {
        "PRAXIS_CONFIG": "The configuration file, unless `--config` is given.",
        "UV_THREADPOOL_SIZE": "Concurrent DNS lookups; 16 if unset.",
        "HTTPS_PROXY": "The proxy for clusters and issuers with `proxy: environment`, and for the short form's `https://` APIs.",
        "NO_PROXY": "The hosts and domains that `HTTPS_PROXY` does not apply to. Both are read in lower case too.",
    },
    "praxis-sim": {
        "PRAXIS_SIM_BEARER": "The token that requests must carry.",
        "POD_IP": "The default of `--host` and `--admin-host`.",
        "HOSTNAME": "The default of `--instance`.",
    },
    "grid-operator": {"KUBERNETES_SERVICE_HOST": "Set by Kubernetes; selects the Pod's service account."},
    "grid-admin": {
        "KUBECONFIG": "The cluster that `status` reads if this machine has no site, instead of `~/.kube/config`.",
        "KUBERNETES_SERVICE_HOST": "Set by Kubernetes; selects the Pod's service account.",
        "HOME": "Where `status` looks for `sites` and `.kube/config`.",
    },
    "grid-overlay-sync": {
        "KUBECONFIG": "The default of `--kubeconfig`.",
        "KUBERNETES_SERVICE_HOST": "Set by Kubernetes; selects the Pod's service account.",
    },
}


def sentence(text):
    """Capitalise a description and end it with a full stop. A leading identifier stays as it is."""
    text = re.sub(r"^[a-z](?=[a-z'-]*[ .,;])", lambda m: m[0].upper(), (text or "").strip())
    return text and text.removesuffix(".") + "."


def prose(text):
    """One line, with angle brackets outside code escaped."""
    return re.sub(r"`[^`]*`|<", lambda m: "&lt;" if m[0] == "<" else m[0], " ".join((text or "").split()))


def section(title, text, header, rows):
    rows = [[prose(cell).replace("|", r"\|") for cell in row] for row in rows]
    table = "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows))
    return "\n\n".join(filter(None, (f"## {title}", prose(text), rows and table)))


def variants(node, definitions):
    """The non-null alternatives of a schema. References are followed only if they are in *definitions*."""
    if node.get("$ref") == "#/$defs/Reuse":  # every list takes it; its own section says so
        return []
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


def split_docstring(model):
    """A model's own text, and the descriptions that its docstring gives as `name: text` or `one, other: text`."""
    name = f"(?:{'|'.join(model.get('properties', ()))})"
    text, *parts = re.split(rf"\n({name}(?:, {name})*): ", model.get("description", ""))
    pairs = zip(parts[::2], parts[1::2], strict=True)
    return text, {name: note for names, note in pairs for name in names.split(", ")}


def type_text(field, definitions):
    """The description of a field's type."""
    return next(filter(None, (split_docstring(one)[0] for one in variants(field, definitions))), "")


def fields(node, definitions, prefix="", linked=None):
    """Rows for *node*. The types in *definitions* are expanded; those in *linked* only lend their text."""
    for one in variants(node, definitions):
        if "items" in one:
            yield from fields(one["items"], definitions, f"{prefix[:-1]}[].")
        if values := map_values(one):
            yield from fields(values, definitions, f"{prefix}*.")
        notes = split_docstring(one)[1]
        for name, field in one.get("properties", {}).items():
            default = "" if field.get("default") in (None, [], {}) else f"`{json.dumps(field['default'])}`"
            default = "" if default.startswith("`{") else default
            text = (
                sentence(notes.get(name))
                or field.get("description")
                or type_text(field, linked or definitions)
            )
            yield (
                f"`{prefix}{name}`",
                type_name(field, definitions),
                "required" if name in one.get("required", ()) else default,
                text.partition("\n\n")[0],
            )
            yield from fields(field, definitions, f"{prefix}{name}.")


class WithFactoryDefaults(GenerateJsonSchema):
    """Also shows the defaults that come from a `default_factory`."""

    def get_default_value(self, schema):
        factory = schema.get("default_factory")
        return factory() if factory else super().get_default_value(schema)


def types_by_path(node, definitions, path, found):
    """Add to *found* the first path at which forge.yaml has each type, parents before their fields."""
    for one in variants(node, {}):
        name = one.get("$ref", "").rpartition("/")[2]
        if name and name not in found:
            found[name] = path
            types_by_path(definitions[name], definitions, path, found)
        if "items" in one:
            types_by_path(one["items"], definitions, f"{path}[]", found)
        if values := map_values(one):
            types_by_path(values, definitions, f"{path}.*", found)
        for key, field in sorted(one.get("properties", {}).items()):
            types_by_path(field, definitions, f"{path}.{key}".lstrip("."), found)


def forge_yaml_titles(schema):
    """The title of each type's section, in the order of the page."""
    definitions = schema["$defs"]
    steps = {}
    for shape in STEP_TYPES:
        steps[shape.__name__] = definitions[shape.__name__]["properties"]["type"]["const"]
    titles = {"Environment": "Top level"}
    paths = dict.fromkeys(steps, STEPS_PATH)  # known already, so that `for-each` does not claim them
    types_by_path(schema, definitions, "", paths)
    for name in steps:
        types_by_path(definitions[name], definitions, STEPS_PATH, paths)
    for name in sorted(paths, key=lambda name: (paths[name], steps.get(name))):
        titles[name] = f"`{paths[name]}`"
        if name in steps:
            titles[name] += f": {steps[name]}"
    return titles | {"Reuse": "Any list entry"}


def link_to_sections(text, titles):
    """Point the links to types at the sections that have those types."""
    for name, title in titles.items():
        text = text.replace(f"[{name}](#{name.lower()})", f"[{name}](#{anchor(title)})")
    return text


def forge_yaml():
    yield "The sections are ordered by path. `[]` is an entry of a list, and `*` is a name that you choose."
    schema = forge_schema()
    nodes = {"Environment": schema, **schema["$defs"]}
    titles = forge_yaml_titles(schema)
    assert titles.keys() == nodes.keys()
    templated_fields = {shape.__name__: shape.TEMPLATED for shape in STEP_TYPES}
    for name, title in titles.items():
        text = nodes[name].get("description")
        if templated := templated_fields.get(name):
            text += f" Templates work in {', '.join(f'`{BaseStep.key_of(field)}`' for field in templated)}."
        rows = fields(nodes[name], {}, linked=schema["$defs"])
        if name == "Reuse":  # alternatives, of which each requires its own key
            rows = [(key, kind, "", about) for key, kind, _, about in rows]
        yield link_to_sections(section(title, text, FIELDS, rows), titles)


def crds():
    yield "A duration is a whole number and a unit: `300ms`, `10s`, `5m` or `1h`."
    for file in sorted((ROOT / "grid/deploy/crds").glob("*.yaml")):
        crd = yaml.load(file.read_bytes(), yaml.CSafeLoader)["spec"]
        schema = crd["versions"][0]["schema"]["openAPIV3Schema"]
        for part in ("spec", "status"):
            node = schema["properties"][part]
            yield section(f"{crd['names']['kind']} {part}", node.get("description"), FIELDS, fields(node, {}))


def gateway_config():
    yield "The file that `praxis-edge` reads. Each filter's options are in the [filter reference](filters.md)."
    schema = Gateway.model_json_schema()
    for name, node in {"Gateway": schema, **schema["$defs"]}.items():
        yield section(name, split_docstring(node)[0], FIELDS, fields(node, {}, linked=schema["$defs"]))


def short_form():
    yield "The short file that `praxis-edge` reads. [The guide](../guides/gateway/standalone-gateway.md) has examples."
    schema = ShortForm.model_json_schema()
    own = {"ShortForm": schema}
    for name in ("Model", "Server", "Fallback", "Spending", "Caps"):
        own[name] = schema["$defs"][name]
    own["Fallback"] = own["Fallback"] | {"properties": {}}
    for name, node in own.items():
        text = section(name, split_docstring(node)[0], FIELDS, fields(node, {}, linked=schema["$defs"]))
        text = text.replace("](#jwt)", "](filters.md#jwt_auth)")
        yield re.sub(r"\]\(#(?!model|server|fallback|spending|caps)", "](gateway-config.md#", text)


def filters():
    yield FILTERS_INTRO
    first_name = {}
    for name, kind in FILTERS.items():
        if first_name.setdefault(kind, name) != name:
            yield f"## {name}\n\nAnother name for `{first_name[kind]}`."
            continue
        schema = kind.config.model_json_schema(schema_generator=WithFactoryDefaults)
        own = {title: node for title, node in schema.get("$defs", {}).items() if title != "Cluster"}
        summary = inspect.getmodule(kind).__doc__.splitlines()[0]
        phase = "body" if hasattr(kind, "on_body") else "head"
        notes = split_docstring(schema)[0].removeprefix(f"Options of the `{name}` filter.\n\n")
        text = f"{summary} Phase: *{phase}*. {notes}"
        yield section(name, text, FIELDS, fields(schema, own)).replace("](#", "](gateway-config.md#")


def parser_of(main):
    """The parser that *main* builds, caught before it parses anything."""

    class Built(Exception):
        pass

    def stop(parser, *_):
        raise Built(parser)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(argparse.ArgumentParser, "parse_args", stop)
        patch.setattr(os, "environ", {})
        with pytest.raises(Built) as built:
            main()
    return built.value.args[0]


def argparse_programs():
    mains = (edge_main, lambda: simulator.parse([], {}), operator_main, admin_main, sync_main)
    return {parser.prog: parser for parser in map(parser_of, mains)}


def argparse_sections(parser):
    rows, children = [], []
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            children += action.choices.values()
        elif action.dest != "help":
            default = "" if action.nargs == 0 or action.default is None else str(action.default)
            text = sentence(re.sub(r" \((default: )?%\(default\)s\)", "", action.help or ""))
            if text and action.choices:
                text += f" One of {', '.join(f'`{choice}`' for choice in action.choices)}."
            name = ", ".join(action.option_strings) or action.dest.upper()
            rows.append((f"`{name}`", "required" if action.required else default, text))
    yield section(parser.prog, parser.description, ARGUMENTS, rows)
    for child in children:
        yield from argparse_sections(child)


def commands():
    for program, application in TYPER_PROGRAMS.items():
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
            yield section(f"{program} {name}".strip(), command.help, ARGUMENTS, rows)
    for parser in argparse_programs().values():
        yield from argparse_sections(parser)


def environment():
    found = {program: {} for program in VARIABLES}
    for program, application in TYPER_PROGRAMS.items():
        for command in commands_of(application).values():
            for p in command.params:
                if p.envvar:
                    found[program].setdefault(p.envvar, f"The default of `{p.opts[-1]}`. {p.help}")
    for name, text in simulator._HELP.items():
        flag = name.replace("_", "-")
        found["praxis-sim"][f"PRAXIS_SIM_{name.upper()}"] = f"The default of `--{flag}`: {text}"
    epilog = argparse_programs()["grid-operator"].epilog
    for name, text in re.findall(r"(?m)^  ([A-Z_]+)  +(.+)", epilog):
        found["grid-operator"][name] = re.sub(r"\((?!required)(.+)\)$", r"(default: \1)", text)
    for program, declared in found.items():
        rows = [(f"`{name}`", sentence(text)) for name, text in (declared | VARIABLES[program]).items()]
        yield section(program, "" if rows else "It reads none.", ("Variable", "Description"), rows)


def call_text(name, function):
    """A signature without annotations."""
    signature = inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
    bare = [p.replace(annotation=p.empty) for p in signature.parameters.values() if p.name != "self"]
    return f"`{name}{signature.replace(parameters=bare, return_annotation=signature.empty)}`"


def members(owner):
    for name, member in vars(owner).items():
        if isinstance(member, property) and not name.startswith("_") and member.__doc__:
            yield f"`{name}`", member.__doc__
        elif inspect.isfunction(member) and not name.startswith("_"):
            yield call_text(name, member), member.__doc__


def python_api():
    yield "`forge.api` and the pytest plugin. [Fault tests with pytest](../guides/forge/failover-tests.md) introduces them."
    yield "A duration is seconds, or text such as `500ms` or `1m30s`. Failures are the exceptions of `forge.errors`."
    fixtures = [(f"`{name}`", getattr(plugin, name).__doc__) for name in ("lab", "module_lab")]
    parser = pytest.Parser(_ispytest=True)
    plugin.pytest_addoption(parser)
    options = [(f"`{o.names()[0]}`", o.attrs()["help"]) for o in parser.getgroup("praxis-forge").options]
    yield section("pytest", "The `FORGE_` variables apply too.", ("Name", "Description"), fixtures + options)
    public = {name: getattr(api, name) for name in api.__all__}
    functions = [
        (call_text(name, one), one.__doc__) for name, one in public.items() if inspect.isfunction(one)
    ]
    yield section("Functions", "", ("Function", "Description"), functions)
    for name in dict.fromkeys(("Lab", "Faults", "Injection", "Traffic", *public)):
        if inspect.isclass(one := public[name]):
            if one.__name__ != name:
                yield section(name, f"Another name for `{one.__name__}`.", (), [])
                continue
            names = [n for n in getattr(one, "__match_args__", ()) if not n.startswith("_")]
            text = one.__doc__ + (f" Fields: {', '.join(f'`{n}`' for n in names)}." if names else "")
            own = (
                members(one)
                if one.__module__.startswith(("forge.api", "forge.app")) or name.endswith("Status")
                else ()
            )
            yield section(name, text, ("Member", "Description"), list(own))


def metrics():
    def registry(owner):
        return next(value for value in vars(owner).values() if isinstance(value, Metrics))

    operator = registry(OperatorMetrics(lambda: False))
    MeshMetrics(operator, lambda: None)
    edge = EdgeMetrics()
    edge.register_endpoint_gauges(dict, dict, dict)
    register_gauges(edge, None)
    register_worker_metrics(edge.metrics, int, int)
    programs = {
        "praxis-edge": edge.metrics,
        "grid-operator": operator,
        "grid-overlay-sync": registry(SyncMetrics(lambda: None, float)),
        "praxis-sim": SimMetrics(simulator.Settings(), None).metrics,
        "praxis-sim --metrics all": SimMetrics(simulator.Settings(metrics="all"), None).metrics,
    }
    for program, found in programs.items():
        rows = [
            (f"`{m.name}`", type(m).__name__.lower(), ", ".join(label.name for label in m.labels), m.help)
            for m in found._all.values()
        ]
        yield section(program, "", ("Metric", "Type", "Labels", "Description"), rows)


PAGES = {
    "python": ("Python reference", python_api),
    "forge-yaml": ("forge.yaml reference", forge_yaml),
    "commands": ("Command reference", commands),
    "crds": ("Custom resource reference", crds),
    "filters": ("Gateway filter reference", filters),
    "gateway-config": ("Gateway configuration reference", gateway_config),
    "gateway-short-form": ("Gateway short form reference", short_form),
    "environment": ("Environment variable reference", environment),
    "metrics": ("Metric reference", metrics),
}


def page(name):
    title, sections = PAGES[name]
    return (
        "\n\n".join([f"# {title}", "<!-- Generated by `make docs`; edit the source. -->", *sections()]) + "\n"
    )


CHART_INFERENCE = ROOT / "edge/deploy/inference.yaml"


def chart_inference():
    """Helm cannot import Python, so the gateway's chart has a copy of these defaults."""
    lines = [
        "# Generated by `make docs` from grid/contract/inference.py.",
        f"timeoutMs: {inference.TIMEOUT_S * 1000}",
        f"streamKeepaliveMs: {inference.STREAM_KEEPALIVE_S * 1000}",
        f"maxRequestBytes: {inference.MAX_REQUEST_BYTES}",
        "paths:",
        *(f"  - {path}" for path in inference.INFERENCE_PATHS),
    ]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    for crd in crd_schema.definitions():
        plural = crd["spec"]["names"]["plural"]
        (ROOT / f"grid/deploy/crds/{plural}.yaml").write_text(crd_schema.text(crd), "utf-8")
    CHART_INFERENCE.write_text(chart_inference(), "utf-8")
    for name in PAGES:
        (ROOT / f"docs/reference/{name}.md").write_text(page(name), "utf-8")
