"""Render the configuration for `config show`, masking possible secrets by default."""

import re
from collections.abc import Mapping
from typing import Any

import yaml

from forge.spec.expression import as_literal
from forge.spec.fields import DEFAULT_ZONE
from forge.spec.load import Loaded
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path, plain
from forge.spec.parser.scalars import resolve
from forge.spec.redaction.free_text import is_embedded_file, is_free_text, without_random_words, without_words
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.origins import KnownValues, known_values
from forge.spec.redaction.values import MASK, without_secrets
from forge.spec.rules.mounts import CERTIFICATE_FOLDER

_SHORTEST_SECRET = 4
"""A shorter secret would also match unrelated arguments."""


def show(loaded: Loaded, *, resolved: bool = False, reveal: bool = False) -> str:
    """Return the configuration as `config show` prints it: as YAML, with possible secrets masked.

    *resolved* adds the defaults and the derived names, and *reveal* turns the masking off.
    """
    text = yaml_text(config(loaded, resolved=resolved, reveal=reveal))
    if resolved:
        names = yaml_text(derived_names(loaded.environment)).splitlines()
        text += "\n# Names Forge derives:\n" + "".join(f"#   {line}\n" for line in names)
    return text


def config(loaded: Loaded, *, resolved: bool = False, reveal: bool = False) -> dict[str, Any]:
    """Return the configuration that `config show` prints, as a dict.

    *resolved* adds the defaults. Possible secrets are masked unless *reveal* is true.
    """
    if resolved:
        whole = _with_inputs(_with_defaults(loaded.environment), {} if reveal else _hidden_inputs(loaded))
    else:
        whole = plain(loaded.source.root, written=True)
    shown = whole if reveal else _masked(whole, known_values(loaded))
    return dict(shown) if isinstance(shown, Mapping) else {}


def derived_names(environment: Environment) -> dict[str, Any]:
    """Return the names that the lab's network, containers, KIND clusters and kubeconfig contexts get."""
    name, spec = environment.metadata.name, environment.spec
    clusters = {
        c.name: {"context": c.context}
        if c.driver == "existing"
        else {"kind": spec.runtime.kind_name(c.name), "context": spec.runtime.kind_context(c.name)}
        for c in spec.clusters
    }
    return {
        "network": f"{name}-net",
        "containers": {s.name: f"{name}-{s.name}" for s in spec.services},
        "clusters": clusters,
    }


def yaml_text(data: object) -> str:
    """Dump block-style YAML, keeping key order and quoting strings that YAML 1.2 would retype."""
    return yaml.dump(data, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=100)


def _masked(config: object, known: KnownValues) -> object:
    secrets = {one for one in known.texts(only_secret=True) - known.names if len(one) >= _SHORTEST_SECRET}
    return _mask_free_text(without_secrets(config), (), secrets, known.public)


def _mask_free_text(value: object, path: Path, secrets: set[str], public: set[str]) -> object:
    """Mask the secrets that no key announces: embedded files, random words, and copies of known secrets."""
    if isinstance(value, Mapping):
        return {key: _mask_free_text(inner, (*path, key), secrets, public) for key, inner in value.items()}
    if isinstance(value, list):
        return [_mask_free_text(inner, (*path, index), secrets, public) for index, inner in enumerate(value)]
    if not isinstance(value, str) or not is_free_text(path):
        return value
    if is_embedded_file(path, value):
        return MASK
    return without_random_words(without_words(value, secrets), public)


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
