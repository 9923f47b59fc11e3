"""Replace each `${env:NAME}` in forge.yaml by the value of a variable that spec.inputs declares.

Substitution precedes validation, so an unquoted scalar may become a number. `$${env:NAME}` escapes it. Nodes
keep their original text for `config show`.
"""

import re
from collections.abc import Iterator, Mapping

from forge.frozen import Frozen
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, at, child
from forge.spec.parser.scalars import resolve
from forge.spec.schema_errors import SchemaViolation
from forge.spec.suggestions import did_you_mean

_VARIABLE = re.compile(r"\$?\$\{env:([A-Za-z_][A-Za-z0-9_]*)\}")
_DECLARED: Path = ("spec", "inputs")
_NAMING_FIELDS = {"name", "namespace", "image", "nodeImage", "clusterPrefix", "release", "target", "key"}
_FREE_FORM = {"env", "args", "data", "values", "properties", "kindConfig"}


class _Input(Frozen):
    """An entry of `spec.inputs`. `value` is None if the variable is unset and has no default."""

    name: str
    value: str | None
    is_secret: bool


def substitute_inputs(root: Node, environ: Mapping[str, str]) -> tuple[dict[str, str], list[SchemaViolation]]:
    """Replace each `${env:NAME}` in the YAML tree *root* by the value of that input, in place.

    Returns the values used, by name, and any errors. A string gets an error and stays unchanged if it refers
    to an undeclared input, to an unset one without a default, or to a secret one in a field that Forge
    prints, such as a name.
    """
    declared = {i.name: i for i in _declared(root, environ)}
    secret = {name for name, one in declared.items() if one.is_secret}
    used: dict[str, str] = {}
    findings: list[SchemaViolation] = []
    for path, node in _texts(root).values():
        wrong = [
            _input_error(name, declared, path) for name in _names(node) if not _has_value(name, declared)
        ]
        if _is_public(path):
            wrong += [_exposed(name, path) for name in _names(node) if name in secret]
        findings += wrong
        if not wrong:
            names = _names(node)
            used |= {name: declared[name].value or "" for name in names}
            _substitute(node, {name: declared[name].value or "" for name in names})
    return used, findings


def substitute_in_path(root: Node, path: ScalarNode, environ: Mapping[str, str]) -> dict[str, str]:
    """Replace each `${env:NAME}` in one file path of forge.yaml, and return the values used.

    This is for a file that must be read before the other inputs are substituted, as that of `kindConfig`.
    Raises ValueError with a SchemaViolation if an input is undeclared, unset or secret.
    """
    declared = {one.name: one for one in _declared(root, environ)}
    for name in _names(path):
        if not _has_value(name, declared):
            raise ValueError(_input_error(name, declared, ()))
        if declared[name].is_secret:
            raise ValueError(_exposed(name, ()))
    used = {name: declared[name].value or "" for name in _names(path)}
    if used:
        _substitute(path, used)
    return used


def _declared(root: Node, environ: Mapping[str, str]) -> Iterator[_Input]:
    node = at(root, _DECLARED)
    for item in node.items if isinstance(node, ListNode) else ():
        name, default = child(item, "name"), child(item, "default")
        if isinstance(name, ScalarNode) and isinstance(name.value, str):
            given = default.value if isinstance(default, ScalarNode) else None
            fallback = given if isinstance(given, str) else None
            mark = child(item, "secret")
            is_secret = isinstance(mark, ScalarNode) and mark.value is True
            yield _Input(name.value, environ.get(name.value, fallback), is_secret)


def _texts(root: Node) -> dict[int, tuple[Path, ScalarNode]]:
    """Return each scalar outside spec.inputs that contains `${env:`, with its path, by the node's identity.

    Scalars from a Compose file or Procfile are skipped. Through YAML aliases, a scalar may have several
    paths. The path of a field that Forge prints is then preferred, so that a secret input is refused there.
    """
    found: dict[int, tuple[Path, ScalarNode]] = {}
    left: list[tuple[Path, Node]] = [((), root)]
    while left:
        path, node = left.pop()
        if path == _DECLARED:
            continue
        if isinstance(node, MapNode):
            left += [((*path, key), value) for key, value in node.entries.items()]
        elif isinstance(node, ListNode):
            left += [((*path, index), item) for index, item in enumerate(node.items)]
        elif isinstance(node.value, str) and "${env:" in node.value and not node.span.is_compose:
            earlier = found.get(id(node))
            if earlier is None or (_is_public(path) and not _is_public(earlier[0])):
                found[id(node)] = (path, node)
    return found


def _names(node: ScalarNode) -> list[str]:
    found = _VARIABLE.finditer(str(node.value))
    return [m[1] for m in found if not m[0].startswith("$$")]


def _is_public(path: Path) -> bool:
    """Whether the forge.yaml field at *path* holds a name, and so appears in plans, labels and the state."""
    return bool(path) and path[-1] in _NAMING_FIELDS and _FREE_FORM.isdisjoint(path)


def _exposed(name: str, path: Path) -> SchemaViolation:
    message = f"the input {name} is secret, but Forge prints and stores this field"
    return SchemaViolation("FG0134", message, path, "use another input here, or remove `secret: true`")


def _has_value(name: str, declared: Mapping[str, _Input]) -> bool:
    return name in declared and declared[name].value is not None


def _input_error(name: str, declared: Mapping[str, _Input], path: Path) -> SchemaViolation:
    if name in declared:
        message = f"the variable {name} is not set, and its input has no default"
        return SchemaViolation(
            "FG0134", message, path, f"set it: export {name}=..., or give the input a default"
        )
    near = did_you_mean(name, list(declared))
    help_ = near if near.startswith("did") else f"declare it: spec.inputs: [{{name: {name}}}]"
    return SchemaViolation("FG0134", f"the variable {name} is not declared under spec.inputs", path, help_)


def _substitute(node: ScalarNode, values: Mapping[str, str]) -> None:
    written = str(node.value)
    text = _VARIABLE.sub(lambda m: m[0][1:] if m[0].startswith("$$") else values[m[1]], written)
    whole = _VARIABLE.fullmatch(written) is not None and not written.startswith("$$")
    node.written, node.text = written, text
    node.value = resolve(text) if whole and node.plain else text
