"""Convert field names and values for CEL.

Names that are not CEL identifiers are escaped (`a-b` to `a__dash__b`, `in` to `__in__`) or else inaccessible.
Since Kubernetes 1.31, a reserved word such as `namespace` also works as it is.
Rules see only declared fields, and only name and generateName in metadata.
"""

import base64
import binascii
import re
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import durationpy

from forge.embedded.api.schema.model import JSON, Schema

RESERVED: Final = frozenset(
    (
        "true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function", "if",
        "import", "let", "loop", "package", "namespace", "return", "var", "void", "while",
    )
)  # fmt: skip
IDENTIFIER: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*", re.ASCII)


def escape(name: str) -> str:
    """Escape a field name for CEL, or return "" if that is impossible."""
    if name in RESERVED:
        return f"__{name}__"
    spelled = name.replace("__", "__underscores__")
    for char, word in ((".", "__dot__"), ("-", "__dash__"), ("/", "__slash__")):
        spelled = spelled.replace(char, word)
    return spelled if IDENTIFIER.fullmatch(spelled) else ""


def find_field(schema: Schema, spelled: str) -> Schema | None:
    """Return the schema of the property that a CEL rule writes as *spelled*, or None if it is undeclared.

    *spelled* is the escaped name, such as `a__dash__b` for `a-b`.
    """
    direct = schema.properties.get(spelled)
    if direct is not None and (escape(spelled) == spelled or spelled in RESERVED):
        return direct
    return next((below for name, below in schema.properties.items() if escape(name) == spelled), None)


def to_cel_value(value: Any, schema: Schema, *, root: bool = False, times: bool = False) -> Any:
    """Convert a value for CEL, dropping undeclared fields and escaping names. *times* parses dates too."""
    if schema.int_or_string or value is None:
        return value
    if isinstance(value, list):
        return [to_cel_value(item, schema.items, times=times) for item in value] if schema.items else value
    if isinstance(value, dict):
        return _map(value, schema, root=root, times=times)
    if isinstance(value, str) and schema.type == "string" and schema.raw.get("format") == "byte":
        try:
            return base64.b64decode(value)
        except binascii.Error:
            return b""
    if isinstance(value, str) and times:
        return _time(value, schema.raw.get("format"))
    if isinstance(value, str) and schema.raw.get("format") == "duration":
        return _without_days(value)
    return _double(value) if schema.type == "number" and isinstance(value, int) else value


def _time(text: str, format_: object) -> object:
    """Return a date or a duration as its Python value. Any other text stays as it is."""
    with suppress(ValueError, OverflowError):
        if format_ == "duration":
            return durationpy.from_str(text)
        if format_ in ("date", "date-time"):
            return datetime.fromisoformat(text.upper() if format_ == "date-time" else f"{text}T00:00:00Z")
    return text


def _without_days(duration: str) -> str:
    """Kubernetes allows days and weeks in a field, which CEL's `duration()` cannot read."""
    parsed = _time(duration, "duration") if "d" in duration or "w" in duration else None
    return f"{parsed.total_seconds():f}s" if isinstance(parsed, timedelta) else duration


def _double(value: int) -> float:
    try:
        return float(value)
    except OverflowError:
        return float("inf") if value > 0 else float("-inf")


def _map(value: JSON, schema: Schema, *, root: bool, times: bool) -> JSON:
    if schema.additional is not None:
        return {key: to_cel_value(inner, schema.additional, times=times) for key, inner in value.items()}
    seen = {}
    for key, inner in value.items():
        below = schema.properties.get(key)
        name = escape(key)
        if below is None or not name or inner is None:  # Kubernetes treats a null field as absent
            continue
        if key == "metadata" and (root or schema.embedded):
            seen[name] = _visible_metadata(inner)
        else:
            seen[name] = to_cel_value(inner, below, times=times)
        if key in RESERVED:
            seen[key] = seen[name]
    return seen


def _visible_metadata(metadata: Any) -> JSON:
    """Return the part of an object's metadata that CEL rules may read: `name` and `generateName`."""
    given = metadata if isinstance(metadata, dict) else {}
    return {key: given[key] for key in ("name", "generateName") if key in given}
