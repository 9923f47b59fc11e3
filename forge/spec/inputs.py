"""Replace each `${env:NAME}` in forge.yaml by the value of a variable that spec.inputs declares.

Substitution precedes validation, so an unquoted scalar may become a number. `$${env:NAME}` escapes it. Nodes
keep their original text for `config show`.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from forge.spec.expression import as_literal, as_text
from forge.spec.input_types import EXPECTED, typed_value
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, at, child, with_scalars
from forge.spec.parser.scalars import Scalar, resolve
from forge.spec.schema_errors import SchemaViolation
from forge.spec.suggestions import did_you_mean
from forge.spec.written_fields import is_rendered, typing_at
from praxis_frozen import Frozen

_VARIABLE = re.compile(r"\$?\$\{env:([A-Za-z_][A-Za-z0-9_]*)\}")
_DECLARED: Path = ("spec", "inputs")
_NAMING_FIELDS = {"name", "namespace", "image", "nodeImage", "clusterPrefix", "release", "target", "key"}
_FREE_FORM = {"env", "args", "data", "values", "properties", "kindConfig", "patch"}


class _Input(Frozen):
    """An entry of `spec.inputs`.

    Attributes:
        value: None if the variable is unset and has no default.
        type: "" if the input declares none.
        typed: The value in that type, or None if there is no type or the value is not of it.
    """

    name: str
    value: str | None
    is_secret: bool
    type: str
    typed: Scalar
    description: str

    @property
    def is_usable(self) -> bool:
        return self.value is not None and (not self.type or self.typed is not None)


def substitute_inputs(root: Node, environ: Mapping[str, str]) -> tuple[dict[str, str], list[SchemaViolation]]:
    """Replace each `${env:NAME}` in the YAML tree *root* by the value of that input, in place.

    Returns the values used, by name, and any errors. A string gets an error and stays unchanged if it refers
    to an undeclared input, to one without a value of its type, or to a secret one in a field that Forge
    prints, such as a name.
    """
    declared = {one.name: one for one in _declared(root, environ)}
    used: dict[str, str] = {}
    findings: list[SchemaViolation] = []
    for path, node in _texts(root).values():
        names = _names(str(node.value))
        wrong = list(_errors(names, declared, path, is_public=_is_public(root, path)))
        findings += wrong
        if not wrong:
            used |= {name: declared[name].value or "" for name in names}
            _substitute(node, used)
    if isinstance(root, MapNode) and any(declared[name].type or "{" in used[name] for name in used):
        adapted = with_scalars(root, lambda node, path: _for_its_field(node, path, root, declared))
        root.entries.update(adapted.entries if isinstance(adapted, MapNode) else {})
    return used, findings


def substitute_in_path(root: Node, path: ScalarNode, environ: Mapping[str, str]) -> dict[str, str]:
    """Replace each `${env:NAME}` in one file path of forge.yaml, and return the values used.

    This is for a file that must be read before the other inputs are substituted, as that of `kindConfig`.
    Raises ValueError with a SchemaViolation if an input is undeclared, unusable or secret.
    """
    declared = {one.name: one for one in _declared(root, environ)}
    names = _names(str(path.value))
    for error in _errors(names, declared, (), is_public=True):
        raise ValueError(error)
    used = {name: declared[name].value or "" for name in names}
    if used:
        _substitute(path, used)
    return used


def whole_input(node: ScalarNode) -> str:
    """Return the name of the input that is the scalar's whole value, or ""."""
    found = _VARIABLE.fullmatch(node.written or "")
    return found[1] if found and not found[0].startswith("$$") else ""


def retype_rejected(root: Node, rejected: Iterable[Path]) -> bool:
    """Turn each typed input that its field has rejected into text, and return whether there was one."""
    has_changed = False
    for path in rejected:
        node = at(root, path)
        if isinstance(node, ScalarNode) and node.is_typed_input and not isinstance(node.value, str):
            node.value = node.text
            has_changed = True
    return has_changed


def _declared(root: Node, environ: Mapping[str, str]) -> Iterator[_Input]:
    entries = at(root, _DECLARED)
    for entry in entries.items if isinstance(entries, ListNode) else ():
        name, default, type_ = (_value(entry, key) for key in ("name", "default", "type"))
        if not isinstance(name, str):
            continue
        spelled = child(entry, "default")
        fallback = spelled.text if isinstance(spelled, ScalarNode) and default is not None else None
        value = environ.get(name, default if isinstance(default, str) else fallback)
        if type_ not in EXPECTED:
            type_ = "boolean" if isinstance(default, bool) else ""
        typed = typed_value(value, str(type_)) if type_ and value is not None else None
        if isinstance(typed, bool):
            value = as_text(typed)  # so that `X == true` holds for X=1
        is_secret = _value(entry, "secret") is True
        yield _Input(name, value, is_secret, str(type_), typed, str(_value(entry, "description") or ""))


def _value(entry: Node, key: str) -> Scalar:
    node = child(entry, key)
    return node.value if isinstance(node, ScalarNode) else None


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
            if earlier is None or (_is_public(root, path) and not _is_public(root, earlier[0])):
                found[id(node)] = (path, node)
    return found


def _names(text: str) -> list[str]:
    return [found[1] for found in _VARIABLE.finditer(text) if not found[0].startswith("$$")]


def _is_public(root: Node, path: Path) -> bool:
    """Whether the forge.yaml field at *path* holds a name, and so appears in plans, labels and the state."""
    if path[:2] == ("spec", "kubeconfigs"):
        return True
    if path[:2] == ("spec", "clusters") and path[3:] == ("context",):
        driver = at(root, (*path[:3], "driver"))
        return not isinstance(driver, ScalarNode) or driver.value != "existing"
    return bool(path) and path[-1] in _NAMING_FIELDS and _FREE_FORM.isdisjoint(path)


def _errors(
    names: Iterable[str], declared: Mapping[str, _Input], path: Path, *, is_public: bool
) -> Iterator[SchemaViolation]:
    for name in names:
        if name not in declared:
            near = did_you_mean(name, list(declared))
            help_ = near if near.startswith("did") else f"declare it: spec.inputs: [{{name: {name}}}]"
            yield SchemaViolation(
                "FG0134", f"the variable {name} is not declared under spec.inputs", path, help_
            )
            continue
        if not declared[name].is_usable:
            yield _unusable(declared[name], path)
        if is_public and declared[name].is_secret:
            message = f"the input {name} is secret, but Forge prints and stores this field"
            yield SchemaViolation("FG0134", message, path, "use another input here, or remove `secret: true`")


def _unusable(one: _Input, path: Path) -> SchemaViolation:
    purpose = f" ({' '.join(one.description.split())})" if one.description else ""
    if one.value is None:
        message = f"the variable {one.name}{purpose} is not set, and its input has no default"
        help_ = f"set it: export {one.name}=..., or give the input a default"
        return SchemaViolation("FG0134", message, path, help_)
    message = f"the input {one.name}{purpose} must be {EXPECTED[one.type]}"
    return SchemaViolation("FG0134", message, path, "correct the variable, or give the input `type: string`")


def _filled(written: str, value_of: Callable[[str], str]) -> str:
    return _VARIABLE.sub(lambda m: m[0][1:] if m[0].startswith("$$") else value_of(m[1]), written)


def _substitute(node: ScalarNode, values: Mapping[str, str]) -> None:
    node.written = str(node.value)
    node.text = _filled(node.written, values.__getitem__)
    node.value = resolve(node.text) if node.plain and whole_input(node) else node.text


def _for_its_field(node: ScalarNode, path: Path, root: Node, declared: Mapping[str, _Input]) -> ScalarNode:
    """Return a substituted scalar with its input's type, and with braces that no template reads.

    This makes a copy, because an alias may share the scalar with another kind of field.
    """
    if node.written is None or any(name not in declared for name in _names(node.written)):
        return node
    whole = declared.get(whole_input(node))
    if whole is not None and whole.type:
        typing = typing_at(root, path)
        value = typing(whole.typed) if typing else whole.typed
        node = replace(node, value=value, is_typed_input=True)
    if isinstance(node.value, str) and "{" in node.value and is_rendered(root, path):
        text = _filled(str(node.written), lambda name: as_literal(declared[name].value or ""))
        return replace(node, value=text, text=text)
    return node
