"""Run and validate x-kubernetes-validations (CEL) rules.

A rule that references `oldSelf` runs only if there is an old value, unless it sets optionalOldSelf. Other
rules are skipped for values that an update leaves unchanged (ratcheting).
"""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from forge.embedded import cel_support
from forge.embedded.api.schema.causes import duplicate, forbidden, invalid, required
from forge.embedded.api.schema.cel import CelError
from forge.embedded.api.schema.cel_names import to_cel_value
from forge.embedded.api.schema.cel_rule import CompiledRule, compile_rule
from forge.embedded.api.schema.field_path import FieldPath
from forge.embedded.api.schema.model import ABSENT, JSON, Cause, Schema, ValidationRule
from forge.embedded.api.ssa.shapes import json_equal
from forge.frozen import Frozen

FIELD_PATH: Final = re.compile(r"\.([A-Za-z_][\w-]*)|\['([^']*)'\]|\[(\d+)\]")


class RuleInput(Frozen):
    """The values of `self` and `oldSelf`, and whether an old value exists."""

    this: Any
    old: Any
    existed: bool


def run_rules(obj: JSON, schema: Schema, old: JSON | None) -> Iterator[Cause]:
    """Yield the violations of a custom resource's CEL rules, outermost first.

    *old* is None on create. Yields nothing if no CEL engine is installed.
    """
    if cel_support.is_available():
        yield from _run(obj, schema, FieldPath(), ABSENT if old is None else old, root=True)


def has_rules(schema: Schema) -> bool:
    if schema.rules:
        return True
    below = [schema.items, schema.additional, *(s for n, s in schema.properties.items() if n != "metadata")]
    return any(has_rules(s) for s in below if s is not None)


def unenforced_warnings(schemas: Iterable[Schema]) -> list[str]:
    """Return a warning for the client if the schemas have CEL rules but no CEL engine is installed.

    Returns [] otherwise.
    """
    return [cel_support.WARNING] if not cel_support.is_available() and any(map(has_rules, schemas)) else []


def _run(value: Any, schema: Schema, location: FieldPath, old: Any, *, root: bool = False) -> Iterator[Cause]:
    if value is None:
        return
    if schema.rules:
        yield from _run_at(value, schema, location, old, root=root)
    if isinstance(value, list) and schema.items is not None:
        before = _old_items(value, schema, old)
        for index, item in enumerate(value):
            yield from _run(item, schema.items, location.index(index), before[index])
    if isinstance(value, dict):
        past = old if isinstance(old, dict) else {}
        for key in sorted(value):
            below = schema.child(key)
            if below is not None and not (key == "metadata" and (root or schema.embedded)):
                yield from _run(value[key], below, location.key(key), past.get(key, ABSENT))


def _old_items(value: list[Any], schema: Schema, old: Any) -> list[Any]:
    if schema.list_type != "map" or not isinstance(old, list):
        return [ABSENT] * len(value)

    def name(item: Any) -> str:
        return repr([item.get(k) for k in schema.list_keys]) if isinstance(item, dict) else ""

    past = {name(item): item for item in old}
    return [past.get(name(item), ABSENT) for item in value]


def _run_at(value: Any, schema: Schema, location: FieldPath, old: Any, *, root: bool) -> Iterator[Cause]:
    values = RuleInput(
        to_cel_value(value, schema, root=root),
        None if old is ABSENT else to_cel_value(old, schema, root=root),
        existed=old is not ABSENT and old is not None,
    )
    unchanged = old is not ABSENT and json_equal(value, old)
    for rule in schema.rules:
        try:
            program = compile_rule(rule.rule, schema, rule.optional_old)
        except CelError as error:
            # A CRD stored by another installation may have rules that this one cannot compile.
            yield invalid(location.field, schema.type, _error_message(str(error), rule))
            continue
        if program.transition and not values.existed and not rule.optional_old:
            continue
        if unchanged and not program.transition:
            continue
        if message := _evaluate(rule, program, values, schema):
            yield _cause(rule.reason, _resolve_field_path(location, rule.field_path), schema.type, message)


def _cause(reason: str, field: str, kind: str, message: str) -> Cause:
    if reason == "FieldValueRequired":
        return required(field, message)
    if reason == "FieldValueForbidden":
        return forbidden(field, message)
    return duplicate(field, kind) if reason == "FieldValueDuplicate" else invalid(field, kind, message)


def _evaluate(rule: ValidationRule, program: CompiledRule, values: RuleInput, schema: Schema) -> str:
    """Run one CEL validation rule, and return "" if it passes or else the message for the client.

    A rule that cannot be evaluated fails with the evaluation error.
    """
    try:
        if program.evaluate(values.this, values.old, existed=values.existed) is True:
            return ""
    except CelError as error:
        return _error_message(str(error), rule)
    return _evaluate_message(rule, values, schema) or _message(rule)


def _evaluate_message(rule: ValidationRule, values: RuleInput, schema: Schema) -> str:
    """Evaluate messageExpression. Returns "" if it is missing, fails or is not a single line."""
    if not rule.message_expression:
        return ""
    try:
        expression = compile_rule(rule.message_expression, schema, rule.optional_old)
        message = expression.evaluate(values.this, values.old, existed=values.existed)
    except CelError:
        return ""
    text = message.strip() if isinstance(message, str) else ""
    return "" if "\n" in text else text


def _error_message(error: str, rule: ValidationRule) -> str:
    if error == "no such overload":
        return (
            f"'{error}': call arguments did not match a supported operator, function or macro signature"
            f" for rule: {rule.message or rule.rule.strip()}"
        )
    return f"{error} evaluating rule: {rule.message or rule.rule.strip()}"


def _message(rule: ValidationRule) -> str:
    return rule.message.strip() or f"failed rule: {rule.rule.strip()}"


def _resolve_field_path(location: FieldPath, path: str) -> str:
    for name, quoted, index in FIELD_PATH.findall(path):
        location = location.index(int(index)) if index else location.key(name or quoted)
    return location.field


def validate_rules(schema: Schema, path: str, within: str = "") -> Iterator[Cause]:
    """Yield the errors in the CEL rules at *path* in a CRD, such as a rule that does not yield a boolean.

    *within* is the path of an enclosing list that has no map keys, or empty. The items of such a list cannot
    be matched with their old values, so rules in it may not use `oldSelf`. Without a CEL engine, the rules
    are not compiled.
    """
    for index, rule in enumerate(schema.rules):
        where = f"{path}.x-kubernetes-validations[{index}]"
        yield from _validate_text(rule, where)
        if not cel_support.is_available():
            continue
        if message := _compile_error(rule, rule.rule, "bool", schema):
            yield Cause(f"{where}.rule", "FieldValueInvalid", f"Invalid value: {_go_repr(rule)}: {message}")
        elif within and compile_rule(rule.rule, schema, rule.optional_old).transition:
            detail = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {within}"
            yield invalid(f"{where}.rule", rule.rule, detail)
        if rule.message_expression and (
            message := _compile_error(rule, rule.message_expression, "string", schema)
        ):
            field = f"{where}.messageExpression"
            yield Cause(field, "FieldValueInvalid", f"Invalid value: {_go_repr(rule)}: {message}")


def _validate_text(rule: ValidationRule, where: str) -> Iterator[Cause]:
    if not rule.rule.strip():
        yield required(f"{where}.rule", "rule is not specified")
    if rule.message and not rule.message.strip():
        yield invalid(f"{where}.message", rule.message, "message must be non-empty if specified")
    elif "\n" in rule.message.strip():
        yield invalid(f"{where}.message", rule.message, "message must not contain line breaks")


def _compile_error(rule: ValidationRule, expression: str, result: str, schema: Schema) -> str:
    if not expression.strip():
        return ""
    try:
        found = compile_rule(expression, schema, rule.optional_old).result
    except CelError as error:
        return str(error)
    if found not in (result, "dyn"):
        subject = "cel expression" if result == "bool" else "messageExpression"
        return f"{subject} must evaluate to a {result}"
    return ""


def _go_repr(rule: ValidationRule) -> str:
    """Format a rule like Go's `%#v`."""

    def text(value: str) -> str:
        return json.dumps(value, ensure_ascii=False)

    reason = "(*apiextensions.FieldValueErrorReason)(nil)"
    if rule.reason != "FieldValueInvalid":
        reason = "(*apiextensions.FieldValueErrorReason)(0xc000a1b2c0)"
    optional = "(*bool)(0xc000a1b2c0)" if rule.optional_old else "(*bool)(nil)"
    return (
        f"apiextensions.ValidationRule{{Rule:{text(rule.rule)}, Message:{text(rule.message)},"
        f" MessageExpression:{text(rule.message_expression)}, Reason:{reason},"
        f" FieldPath:{text(rule.field_path)}, OptionalOldSelf:{optional}}}"
    )
