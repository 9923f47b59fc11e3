"""Run and validate x-kubernetes-validations (CEL) rules.

A rule that references `oldSelf` runs only if there is an old value, unless it sets optionalOldSelf. Other
rules are skipped for values that an update leaves unchanged (ratcheting).
"""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from typing import Any, Final

from forge.embedded.api.schema.causes import duplicate, forbidden, invalid, required
from forge.embedded.api.schema.cel import CelError, CelUnsupported
from forge.embedded.api.schema.cel_names import to_cel_value
from forge.embedded.api.schema.cel_rule import compile_rule
from forge.embedded.api.schema.field_path import FieldPath
from forge.embedded.api.schema.model import ABSENT, JSON, Cause, Schema, ValidationRule
from forge.embedded.api.schema.skipped_rules import note_skipped
from forge.embedded.api.ssa.shapes import json_equal

FIELD_PATH: Final = re.compile(r"\.([A-Za-z_][\w-]*)|\['([^']*)'\]|\[(\d+)\]")


def run_rules(obj: JSON, schema: Schema, old: JSON | None) -> Iterator[Cause]:
    """Yield the violations of a custom resource's CEL rules, outermost first.

    *old* is None on create. A rule that cannot be evaluated is noted as skipped.
    """
    return _run(obj, schema, FieldPath(), ABSENT if old is None else old, root=True)


def has_rules(schema: Schema) -> bool:
    if schema.rules:
        return True
    below = [schema.items, schema.additional, *(s for n, s in schema.properties.items() if n != "metadata")]
    return any(has_rules(s) for s in below if s is not None)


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
    existed = old is not ABSENT and old is not None
    unchanged = old is not ABSENT and json_equal(value, old)

    @cache
    def converted(*, times: bool) -> tuple[Any, Any]:
        before = None if old is ABSENT else to_cel_value(old, schema, root=root, times=times)
        return to_cel_value(value, schema, root=root, times=times), before

    def evaluate(expression: str, rule: ValidationRule) -> Any:
        program = compile_rule(expression, schema, rule.optional_old)
        return program.evaluate(*converted(times=program.parses_times), existed=existed)

    for rule in schema.rules:
        try:
            is_transition = compile_rule(rule.rule, schema, rule.optional_old).transition
        # A CRD that was stored with the other engine may have a rule that this one cannot compile.
        except (CelError, CelUnsupported) as error:
            note_skipped(rule.rule, str(error).partition("\n")[0])
            continue
        if (is_transition and not existed and not rule.optional_old) or (unchanged and not is_transition):
            continue
        if message := _violation(rule, evaluate):
            yield _cause(rule.reason, _resolve_field_path(location, rule.field_path), schema.type, message)


def _cause(reason: str, field: str, kind: str, message: str) -> Cause:
    if reason == "FieldValueRequired":
        return required(field, message)
    if reason == "FieldValueForbidden":
        return forbidden(field, message)
    return duplicate(field, kind) if reason == "FieldValueDuplicate" else invalid(field, kind, message)


def _violation(rule: ValidationRule, evaluate: Callable[[str, ValidationRule], Any]) -> str:
    """Run one CEL validation rule, and return the message for the client, or "" if the rule refuses nothing.

    As in Kubernetes, an error such as a missing field refuses the object.
    """
    try:
        result = evaluate(rule.rule, rule)
    except CelUnsupported as error:
        note_skipped(rule.rule, str(error))
        return ""
    except CelError as error:
        return _error_message(str(error), rule)
    if not isinstance(result, bool):
        note_skipped(rule.rule, "its result is not true or false")
    return (_computed_message(rule, evaluate) or _message(rule)) if result is False else ""


def _computed_message(rule: ValidationRule, evaluate: Callable[[str, ValidationRule], Any]) -> str:
    """Evaluate messageExpression. Returns "" if it is missing, fails or is not a single line."""
    if not rule.message_expression:
        return ""
    try:
        message = evaluate(rule.message_expression, rule)
    except CelError, CelUnsupported:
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
    be matched with their old values, so rules in it may not use `oldSelf`.
    """
    for index, rule in enumerate(schema.rules):
        where = f"{path}.x-kubernetes-validations[{index}]"
        yield from _validate_text(rule, where)
        try:
            message = _compile_error(rule, rule.rule, "bool", schema)
        except CelUnsupported as error:
            note_skipped(rule.rule, str(error))
            continue
        if message:
            yield Cause(f"{where}.rule", "FieldValueInvalid", f"Invalid value: {_go_repr(rule)}: {message}")
        elif within and rule.rule.strip() and compile_rule(rule.rule, schema, rule.optional_old).transition:
            detail = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {within}"
            yield invalid(f"{where}.rule", rule.rule, detail)
        with suppress(CelUnsupported):  # the rule's plain message is used instead
            if message := _compile_error(rule, rule.message_expression, "string", schema):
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
