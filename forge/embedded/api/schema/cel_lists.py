"""Give lists of type `set` and `map` their meaning in CEL rules.

If the left operand is such a list, Kubernetes ignores the order in `==` and `!=`, and `+` is a union. This
also holds for lists inside a compared object, and for the items that `in` searches. Indexes and loops keep
the stored order. Neither engine has such lists or lets us replace an operator, so the operators become calls.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from forge.embedded.api.schema.cel_names import escape
from forge.embedded.api.schema.cel_source import outline, split_outside_brackets
from forge.embedded.api.schema.model import Schema

type Layout = Mapping[str, Any]
"""Where a value has unordered lists: the layouts of its parts that have any, by field name or a key below."""
type Scope = Mapping[str, Layout]

_ITEMS: Final = "[]"
_VALUES: Final = "{}"
_OPTIONAL: Final = "?"
_LIST_KEYS: Final = "="
"""Marks an unordered list, and holds the fields that identify an item of a map list."""

_WEAKER_THAN_RELATION: Final = re.compile(r"&&|\|\||(?<!\.)\?|[:,]")
_RELATION: Final = re.compile(r"[=!]=|[<>]=?|\bin\b")
_PLUS: Final = re.compile(r"\+")
_STEP: Final = re.compile(
    r"(?P<dot>\.\s*\??)?\s*(?P<name>\w*)\s*\((?P<arguments>#*)\)"
    r"|[\[{](?P<inside>#*)[\]}]"
    r"|\.\s*\??\s*(?P<field>\w+)"
    r"|\w+|\S"
)
_LOOP_VARIABLES: Final = re.compile(
    r"(?:all|exists\w*|transform\w+)\s*\(\s*(?P<key>\w+)\s*,\s*(?P<value>\w+)\s*,"
    r"|(?:all|exists\w*|map|filter|sortBy|optMap|optFlatMap|bind)\s*\(\s*(?P<item>\w+)\s*,"
)


def with_list_operators(code: str, schema: Schema, *, optional_old: bool) -> str:
    """Return a rule's code, whose literals are set aside, with calls for the operators on unordered lists."""
    layout = _layout(schema)
    if not layout:
        return code
    # Kubernetes converts an optional oldSelf without its schema, so all of its lists are ordered.
    return _expression(code, {"self": layout, "oldSelf": {} if optional_old else layout})[0]


def _layout(schema: Schema | None) -> Layout:
    if schema is None:
        return {}
    layout: dict[str, Any] = _holding(_ITEMS, _layout(schema.items))
    layout |= _holding(_VALUES, _layout(schema.additional))
    for name, below in schema.properties.items():
        inner = _layout(below)
        layout |= _holding(name, inner) | _holding(escape(name), inner)
    if not schema.list_atomic:
        layout[_LIST_KEYS] = [escape(key) for key in schema.list_keys]
    return layout


def _holding(key: str, inner: Layout) -> dict[str, Layout]:
    return {key: inner} if inner else {}


def _expression(code: str, scope: Scope) -> tuple[str, Layout]:
    """Return the rewritten code, and the layout of its value. That of `a ? b : c` is a branch's."""
    parts = split_outside_brackets(code, _WEAKER_THAN_RELATION)
    rewritten = [_relation(part, scope) for part in parts[::2]]
    parts[::2] = [text for text, _ in rewritten]
    return "".join(parts), next((layout for _, layout in reversed(rewritten) if layout), {})


def _relation(code: str, scope: Scope) -> tuple[str, Layout]:
    parts = split_outside_brackets(code, _RELATION)
    parts[::2], layouts = zip(*(_sum(part, scope) for part in parts[::2]), strict=True)
    match parts:
        case [operand]:
            return operand, layouts[0]
        # Kubernetes refuses a CRD that compares two optional lists, because it cannot estimate the cost.
        case [left, "==" | "!=" as operator, right] if layouts[0] and _OPTIONAL not in layouts[0]:
            negation = "!" if operator == "!=" else ""
            return f"{negation}k8s_equal({_literal(layouts[0])}, [({left}), ({right})])", {}
        case [item, "in", items] if _ITEMS in layouts[1]:
            return f"k8s_contains({_literal(layouts[1][_ITEMS])}, [({items}), ({item})])", {}
        case _:
            return "".join(parts), {}


def _literal(layout: Layout) -> str:
    """Return a CEL string with the layout as JSON. A map literal could exceed the parser's depth limit."""
    return json.dumps(json.dumps(layout))


def _sum(code: str, scope: Scope) -> tuple[str, Layout]:
    terms, layouts = zip(
        *(_term(part, scope) for part in split_outside_brackets(code, _PLUS)[::2]), strict=True
    )
    layout = layouts[0]
    if len(terms) > 1 and _LIST_KEYS in layout:
        return f"k8s_union({json.dumps(layout[_LIST_KEYS])}, [({'), ('.join(terms)})])", layout
    return "+".join(terms), layout


def _term(code: str, scope: Scope) -> tuple[str, Layout]:
    """Follow a chain such as `self.a[0].all(...)` through the layout, and rewrite what is in its brackets."""
    layout: Layout = {}
    rewritten, done = "", 0
    for index, step in enumerate(_STEP.finditer(outline(code))):
        text = code[step.start() : step.end()]
        inner: Layout = {}
        bracket = "inside" if step["arguments"] is None else "arguments"
        if step[bracket] is not None:
            start, end = step.span(bracket)
            inside, inner = _expression(code[start:end], {**scope, **_loop_variables(text, layout)})
            rewritten += code[done:start] + inside
            done = end
        if index == 0:
            layout = inner if text.lstrip().startswith("(") else scope.get(text, {})
        elif step["dot"]:
            layout = _result(step["name"], layout, inner)
        elif step["field"] or text.startswith("["):
            layout = _part(layout, step["field"] or _ITEMS, is_optional=text[1:].lstrip().startswith("?"))
        else:
            layout = {}
    return rewritten + code[done:], layout


def _loop_variables(call: str, over: Layout) -> Scope:
    found = _LOOP_VARIABLES.match(call.lstrip(". \t\r\n"))
    if found is None:
        return {}
    if found["item"]:
        return {found["item"]: over.get(_ITEMS) or over.get(_OPTIONAL, {})}
    return {found["key"]: {}, found["value"]: _part(over, _ITEMS, is_optional=False)}


def _part(layout: Layout, name: str, *, is_optional: bool) -> Layout:
    whole = layout.get(_OPTIONAL, layout)
    part: Layout = whole.get(name) or whole.get(_VALUES, {})
    return _holding(_OPTIONAL, part) if is_optional or _OPTIONAL in layout else part


def _result(method: str, receiver: Layout, argument: Layout) -> Layout:
    results: Scope = {
        "value": receiver.get(_OPTIONAL, {}),
        "orValue": receiver.get(_OPTIONAL, {}),
        "filter": _holding(_ITEMS, receiver.get(_ITEMS, {})),
        "map": _holding(_ITEMS, argument),
    }
    return results.get(method, {})


def equal(layout: Layout, left: Any, right: Any) -> bool:
    if left == right:
        return True
    if not layout or type(left) is not type(right):
        return False
    if isinstance(left, dict) and left.keys() == right.keys():
        return all(equal(_part(layout, key, is_optional=False), left[key], right[key]) for key in left)
    if not isinstance(left, list) or len(left) != len(right):
        return False
    items = layout.get(_ITEMS, {})
    if _LIST_KEYS in layout:
        return all(contains(items, left, item) for item in right)
    return all(equal(items, mine, theirs) for mine, theirs in zip(left, right, strict=True))


def contains(item_layout: Layout, items: list[Any], wanted: Any) -> bool:
    return wanted in items or any(equal(item_layout, item, wanted) for item in items)


def union(keys: list[str], lists: list[list[Any]]) -> list[Any]:
    """Join unordered lists. An item with the value or the *keys* of an earlier one takes its place."""
    merged = {}
    for items in lists:
        for item in items:
            merged[repr([item.get(key) for key in keys] if keys else item)] = item
    return list(merged.values())
