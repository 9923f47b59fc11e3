"""Type-check a CEL rule against its schema and compile it.

The engine sees only maps, so this module rejects undeclared fields and mismatched scalar comparisons. It also
rewrites the source to convert time strings and to wrap an optional oldSelf.
"""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, Final

from forge.embedded import cel_engines
from forge.embedded.api.schema import cel_rust
from forge.embedded.api.schema.cel import (
    CelError,
    CelProgram,
    CelUnsupported,
    MixedNumbers,
    compile_expression,
    signature,
)
from forge.embedded.api.schema.cel_lists import with_list_operators
from forge.embedded.api.schema.cel_names import find_field
from forge.embedded.api.schema.cel_rust import RustRule
from forge.embedded.api.schema.cel_source import with_code_edited, with_untyped_bounds
from forge.embedded.api.schema.cel_tree import CelNode
from forge.embedded.api.schema.model import Schema
from praxis_frozen import Frozen

type Scope = Mapping[str, Schema | None]
type Edit = tuple[int, int, str]
TIMES: Final = {
    "date-time": "timestamp({})",
    "date": "timestamp({} + 'T00:00:00Z')",
    "duration": "duration({})",
}
ORDERED: Final = ("_<_", "_<=_", "_>_", "_>=_")
COMPARED: Final = (*ORDERED, "_==_", "_!=_")


class CompiledRule(Frozen):
    """A compiled CEL validation rule of a CRD.

    Attributes:
        present: The program to run when the validated value has an old value.
        absent: The program to run when it has none, as on create.
        result: The CEL type of the rule's result, such as `bool`.
        transition: True if the rule references oldSelf.
        parses_times: True if the engine needs dates and durations as Python values, and not as text.
    """

    present: CelProgram
    absent: CelProgram
    result: str
    transition: bool
    parses_times: bool = False

    def evaluate(self, this: Any, old: Any, *, existed: bool) -> Any:
        program = self.present if existed else self.absent
        return program.evaluate({"self": this, "oldSelf": old})


@lru_cache(maxsize=1024)
def compile_rule(expression: str, schema: Schema, optional_old: bool) -> CompiledRule | RustRule:
    """Compile a rule for values of *schema*. Raises CelError or CelUnsupported."""
    engine = cel_engines.installed_engine()
    if engine is None:
        raise CelUnsupported("no CEL engine is installed")
    rewritten = with_code_edited(expression, lambda code: _with_shared_functions(code, schema, optional_old))
    if engine is cel_engines.Engine.RUST:
        return cel_rust.compile_rule(expression, rewritten, optional_old=optional_old)
    self_type = signature(schema)
    try:
        plain = compile_expression(expression, self_type, "dyn" if optional_old else self_type)
    except MixedNumbers:
        expression = with_code_edited(expression, with_untyped_bounds)
        rewritten = with_code_edited(rewritten, with_untyped_bounds)
        plain = compile_expression(expression, self_type, "dyn" if optional_old else self_type)
    scope: Scope = {"self": schema, "oldSelf": None if optional_old else schema}
    for node, message in type_errors(plain.tree, scope):
        raise CelError(f"compilation failed: {_format_error(expression, node.at, message)}")
    result = (_scalar(plain.tree, scope) or plain.result) if plain.result == "dyn" else plain.result
    self_type = signature(schema, times_are_text=True)
    plain = compile_expression(rewritten, self_type, "dyn" if optional_old else self_type)
    timed = list(_time_edits(plain.tree, scope, rewritten))
    if not timed and not optional_old:
        return CompiledRule(plain, plain, result, plain.tree.mentions("oldSelf"))
    old = [n for n in plain.tree.walk() if n.kind == "ident" and n.name == "oldSelf"] if optional_old else []
    programs = [
        compile_expression(_apply_edits(rewritten, [*timed, *(_ident(n, text) for n in old)]), "dyn", "dyn")
        for text in ("optional.of({})", "optional.none()")
    ]
    return CompiledRule(programs[0], programs[1], result, plain.tree.mentions("oldSelf"))


def _with_shared_functions(code: str, schema: Schema, optional_old: bool) -> str:
    """Replace the operators on unordered lists, and `substring`, whose bounds cel-expr-python gets wrong."""
    code = re.sub(r"\bsubstring(?=\s*\()", "k8s_substring", code)
    return with_list_operators(code, schema, optional_old=optional_old)


def type_errors(node: CelNode, scope: Scope) -> Iterator[tuple[CelNode, str]]:
    """Yield each node of a CEL expression that does not fit the CRD's schema, with an error message.

    It finds undeclared fields, field access on scalars, and comparisons of different scalar types. Inner
    nodes come first.
    """
    for part, inner in _children(node, scope):
        yield from type_errors(part, inner)
    if node.kind == "select":
        of = type_of(node.parts[0], scope)
        if (
            of is not None
            and of.type == "object"
            and of.additional is None
            and find_field(of, node.name) is None
        ):
            yield node, f"undefined field '{node.name}'"
        elif kind := _scalar(node.parts[0], scope):
            yield node, f"type '{kind}' does not support field selection"
    if node.kind == "call" and node.name in COMPARED:
        kinds = [_scalar(part, scope) for part in node.parts]
        if all(kinds) and not _comparable(node.name, kinds):
            yield node, f"found no matching overload for '{node.name}' applied to '({', '.join(kinds)})'"


def _children(node: CelNode, scope: Scope) -> Iterator[tuple[CelNode, Scope]]:
    """Yield each child of a CEL syntax node, with the schemas of the variables that it can see.

    The loop variable of a comprehension such as `all` is not visible in the list that it iterates over.
    """
    if node.kind != "comprehension" or not node.parts:
        yield from ((part, scope) for part in node.parts)
        return
    over = type_of(node.parts[0], scope)
    yield node.parts[0], scope
    inner = {**scope, node.name: over.items if over is not None and over.type == "array" else None}
    if node.value_name:
        inner |= {node.name: None, node.value_name: None if over is None else over.items or over.additional}
    yield from ((part, inner) for part in node.parts[1:])


def type_of(node: CelNode, scope: Scope) -> Schema | None:
    """Infer the schema of the value of a CEL expression node, or return None if it is unknown."""
    if node.kind == "ident":
        return scope.get(node.name)
    if node.kind == "select" and not node.tests:
        of = type_of(node.parts[0], scope)
        if of is None or of.type != "object":
            return None
        return of.additional if of.additional is not None else find_field(of, node.name)
    if node.kind == "call" and node.name == "_[_]" and len(node.parts) > 1:
        of = type_of(node.parts[0], scope)
        return None if of is None else (of.items if of.type == "array" else of.additional)
    return None


def _scalar(node: CelNode, scope: Scope) -> str:
    """Return the CEL type of a scalar field or literal, otherwise ""."""
    if node.kind == "literal":
        return node.name
    found = type_of(node, scope)
    if found is None or found.type in ("array", "object"):
        return ""
    kind = signature(found)
    return "" if kind == "dyn" else kind


def _comparable(operator: str, kinds: list[str]) -> bool:
    left, right = kinds
    return left == right or (operator in ORDERED and {left, right} <= {"int", "double", "uint"})


def _time_edits(node: CelNode, scope: Scope, expression: str) -> Iterator[Edit]:
    """Yield edits to a CEL rule's source that wrap time fields in `timestamp()` or `duration()`.

    These are the string fields whose schema format is date, date-time or duration.
    """
    for part, inner in _children(node, scope):
        yield from _time_edits(part, inner, expression)
    found = type_of(node, scope)
    text = TIMES.get(found.raw.get("format") or "") if found is not None and found.type == "string" else None
    if text is None or node.at < 0:
        return
    if node.kind == "ident":
        yield _ident(node, text)
        return
    start = min(n.at for n in node.walk() if n.at >= 0)
    if node.kind == "select":
        yield start, node.at + 1 + len(node.name), text
    else:
        inside = max(n.at for n in node.parts[1].walk())
        yield start, expression.find("]", inside) + 1, text


def _ident(node: CelNode, text: str) -> Edit:
    return node.at, node.at + len(node.name), text


def _apply_edits(expression: str, edits: list[Edit]) -> str:
    """Return a CEL *expression* with parts of its text wrapped, as in `timestamp(self.at)`.

    Each edit is a start offset, an end offset and a format string that receives the text between them.
    """
    # Each edit makes the expression longer, which would shift the offsets of all edits to its right.
    for start, end, text in sorted(set(edits), reverse=True):
        expression = expression[:start] + text.format(expression[start:end]) + expression[end:]
    return expression


def _format_error(expression: str, at: int, message: str) -> str:
    """Format an error with its source line and a caret, like cel-go."""
    before = expression[:at]
    line, column = before.count("\n") + 1, at - (before.rfind("\n") + 1)
    text = expression.split("\n")[line - 1]
    return f"ERROR: <input>:{line}:{column + 1}: {message}\n | {text}\n | {'.' * column}^"
