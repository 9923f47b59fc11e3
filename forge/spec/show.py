"""Render the configuration for `config show`, masking possible secrets by default."""

import re
from collections.abc import Mapping
from typing import Any

import yaml

from forge.spec.expression import as_literal
from forge.spec.fields import DEFAULT_ZONE
from forge.spec.load import Loaded
from forge.spec.model import KIND_NETWORK, Environment
from forge.spec.parser.nodes import Path, plain
from forge.spec.parser.scalars import resolve
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.origins import KnownValues, known_values
from forge.spec.redaction.values import MASK, fields_of, without_secrets
from forge.spec.rules.mounts import CERTIFICATE_FOLDER

_WITH_FILES = frozenset({"values", "data", "patch"})
"""The fields of forge.yaml in which a text of several lines is usually a program's configuration file."""


def show(
    loaded: Loaded, *, resolved: bool = False, reveal: bool = False, known: KnownValues | None = None
) -> str:
    """Return the configuration as `config show` prints it: as YAML, with possible secrets masked.

    *resolved* adds the defaults and the derived names, and *reveal* turns the masking off.
    """
    text = yaml_text(config(loaded, resolved=resolved, reveal=reveal, known=known))
    if resolved:
        names = yaml_text(derived_names(loaded.environment)).splitlines()
        text += "\n# Names Forge derives:\n" + "".join(f"#   {line}\n" for line in names)
    return text


def config(
    loaded: Loaded, *, resolved: bool = False, reveal: bool = False, known: KnownValues | None = None
) -> dict[str, Any]:
    """Return the configuration that `config show` prints, as a dict.

    *resolved* adds the defaults. Possible secrets are masked unless *reveal* is true. *known* is the lab's
    set of secrets, if more than forge.yaml has been read.
    """
    if resolved:
        whole = _with_inputs(_with_defaults(loaded.environment), {} if reveal else _hidden_inputs(loaded))
    else:
        whole = plain(loaded.source.root, written=True)
    shown = whole
    if not reveal:
        redactor = (known or known_values(loaded)).redactor(only_secret=True)
        shown = _masked(without_secrets(whole), (), redactor)
    return dict(shown) if isinstance(shown, Mapping) else {}


def derived_names(environment: Environment) -> dict[str, Any]:
    """Return the names that the lab's network, containers, KIND clusters and kubeconfig contexts get."""
    name, spec = environment.metadata.name, environment.spec
    clusters = {
        c.name: {"context": c.context}
        if c.driver == "existing"
        else {"kind": spec.runtime.kind_name(c.name), "context": spec.context_of(c)}
        for c in spec.clusters
    }
    return {
        "network": KIND_NETWORK if spec.uses_kind_network else f"{name}-net",
        "containers": {s.name: f"{name}-{s.name}" for s in spec.services},
        "clusters": clusters,
    }


def yaml_text(data: object) -> str:
    """Dump block-style YAML, keeping key order and quoting strings that YAML 1.2 would retype."""
    return yaml.dump(data, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=100)


def _masked(value: object, path: Path, redactor: LogRedactor) -> object:
    """Mask the secrets that no key announces: embedded files, and the values of the lab's set."""
    if isinstance(value, Mapping):
        return {key: _masked(inner, (*path, key), redactor) for key, inner in value.items()}
    if isinstance(value, list):
        return [_masked(inner, (*path, index), redactor) for index, inner in enumerate(value)]
    if not isinstance(value, str):
        return value
    is_file = "\n" in value.strip() and not _WITH_FILES.isdisjoint(fields_of(path))
    return MASK if is_file else redactor.text(value, patterns=False)


def _with_defaults(environment: Environment) -> dict[str, Any]:
    """Dump the configuration with all defaults, except runtime values such as the subnet."""
    whole: dict[str, Any] = environment.model_dump(by_alias=True, mode="json", exclude_none=True)
    spec = whole["spec"]
    if "network" in spec:
        spec["network"].setdefault("dnsZone", DEFAULT_ZONE)
    services = {s.name: s for s in environment.spec.services}
    for service, shown in zip(environment.spec.services, spec["services"], strict=True):
        for dependency, entry in zip(service.depends_on, shown["dependsOn"], strict=True):
            entry["condition"] = service.condition_for(dependency, services[dependency.name])
        for port in shown["ports"]:
            port.setdefault("bindAddress", "0.0.0.0")  # noqa: S104 - the documented default
    for authority in spec.get("certificates", {}).get("authorities", ()):
        authority.setdefault("commonName", authority["name"])
    for leaf in spec.get("certificates", {}).get("leaves", ()):
        leaf.setdefault("commonName", leaf["name"])
        leaf.setdefault("directory", f"{CERTIFICATE_FOLDER}/{leaf['name']}")
    return whole


def _hidden_inputs(loaded: Loaded) -> dict[str, str]:
    """Return a mapping from value to name for the inputs whose values `config show` must not print.

    Inputs with `secret: false` are left out. So are values of under 6 characters, which would match unrelated
    text, unless they are secret.
    """
    marked = {entry.name for entry in loaded.environment.spec.inputs if entry.secret}
    marked.update(filter(may_name_secret, loaded.compose_variables))
    hidden = {v: name for name, v in loaded.private_inputs.items() if len(v) >= (1 if name in marked else 6)}
    return hidden | {as_literal(value): name for value, name in hidden.items()}


def _with_inputs(value: object, inputs: Mapping[str, str]) -> object:
    """Return a copy of configuration data with each input's value replaced by its `${env:NAME}` reference.

    *inputs* maps each value to the input's name. Text that already reads `${env:` is escaped as `$${env:`.
    """
    if isinstance(value, Mapping):
        return {key: _with_inputs(inner, inputs) for key, inner in value.items()}
    if isinstance(value, list):
        return [_with_inputs(inner, inputs) for inner in value]
    if isinstance(value, str) or str(value) in inputs:
        sought = "|".join(map(re.escape, [*sorted(inputs, key=len, reverse=True), "${env:"]))
        return re.sub(
            sought, lambda m: f"${{env:{inputs[m[0]]}}}" if m[0] in inputs else "$${env:", str(value)
        )
    return value


class _Dumper(yaml.SafeDumper):
    """A SafeDumper that quotes strings which either YAML 1.1 or 1.2 would read as another type."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002 - overrides the base method
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:  # noqa: ARG002 - overrides the base method
        super().increase_indent(flow, False)  # noqa: FBT003 - indent list items


def _text(dumper: yaml.SafeDumper, value: str) -> yaml.ScalarNode:
    style = "|" if "\n" in value else "'" if value and resolve(value) != value else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=style)


_Dumper.add_representer(str, _text)
