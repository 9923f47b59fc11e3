"""JSON Patch (RFC 6902) on the jsonpatch library, with kube-apiserver's limits and deviations.

`replace` creates a missing member, negative indexes count from the end, a missing `value` counts as null, and
so does a missing member in `test`. Every operation that cannot be applied gives the same error.
"""

import copy
import re
from typing import Any, Final

from jsonpatch import JsonPatchException, apply_patch
from jsonpointer import JsonPointer, JsonPointerException

from forge.embedded.api.patch.errors import PatchRejected, apply_error, decode_error, json_kind, too_deep
from forge.embedded.api.schema.model import JSON

MAX_OPERATIONS: Final = 10_000  # kube-apiserver's limit
MAX_COPIED_BYTES: Final = 3 * 1024 * 1024  # total bytes that `copy` may add; equals the request size limit
OP: Final = "handlers.jsonPatchOp"


def apply_json(doc: JSON, ops: Any) -> JSON:
    """Return a copy of *doc* with the JSON Patch operations *ops* applied. Raises PatchRejected."""
    _decode(ops)
    if len(ops) > MAX_OPERATIONS:
        raise PatchRejected(
            f"Request entity too large: The allowed maximum operations in a JSON patch is"
            f" {MAX_OPERATIONS}, got {len(ops)}",
            413,
            "RequestEntityTooLarge",
        )
    try:
        return _apply_all(copy.deepcopy(doc), ops)
    except JsonPatchException, JsonPointerException, ValueError:
        raise apply_error() from None
    except RecursionError:
        raise too_deep() from None


def _decode(ops: Any) -> None:
    if not isinstance(ops, list):
        raise decode_error(f"json: cannot unmarshal {json_kind(ops)} into Go value of type []{OP}")
    for op in ops:
        if op is None:
            continue
        if not isinstance(op, dict):
            raise decode_error(f"json: cannot unmarshal {json_kind(op)} into Go value of type {OP}")
        for key in ("op", "path", "from"):
            if not isinstance(op.get(key, ""), str):
                kind = json_kind(op[key])
                raise decode_error(
                    f"json: cannot unmarshal {kind} into Go struct field jsonPatchOp.{key} of type string"
                )
    if None in ops:
        raise apply_error()


def unknown_fields(ops: Any) -> list[str]:
    """Report unknown operation fields, as in `json patch unknown field "[0].foo"`."""
    found = []
    for index, op in enumerate(ops if isinstance(ops, list) else ()):
        extra = set(op) - {"op", "path", "from", "value"} if isinstance(op, dict) else set()
        found += [f'json patch unknown field "[{index}].{name}"' for name in sorted(extra)]
    return found


def _apply_all(doc: JSON, ops: list[JSON]) -> JSON:
    copied = 0
    for op in ops:
        name, value = op.get("op", ""), op.get("value")
        # Split into remove and add, because a negative target index refers to the list after the removal.
        if name in ("move", "copy"):
            value = _pointer(doc, op.get("from", "")).resolve(doc)
            if name == "move":
                _apply(doc, "remove", op["from"], None)
            else:
                copied += len(repr(value))
                value = copy.deepcopy(value)
            name = "add"
        if name not in ("add", "remove", "replace", "test") or copied > MAX_COPIED_BYTES:
            raise apply_error()
        _apply(doc, name, op.get("path", ""), value)
    return doc


def _apply(doc: JSON, name: str, path: str, value: Any) -> None:
    pointer = _pointer(doc, path, inserting=name == "add")
    parent, key = pointer.to_last(doc)
    if isinstance(parent, dict) and key not in parent:
        if name == "test" and value is None:
            return
        if name == "replace":
            name = "add"
    apply_patch(doc, [{"op": name, "path": pointer.path, "value": value}], in_place=True)
    if name == "test" and not _has_same_booleans(pointer.resolve(doc), value):
        raise apply_error()


def _has_same_booleans(found: Any, wanted: Any) -> bool:
    """Whether two values that are equal in Python also have booleans in the same places.

    In Python true equals 1, and the `test` operation of jsonpatch 1.33 checks no more than that equality.
    """
    if isinstance(found, dict):
        return all(_has_same_booleans(found[key], wanted[key]) for key in found)
    if isinstance(found, list):
        return all(map(_has_same_booleans, found, wanted, strict=False))
    return isinstance(found, bool) == isinstance(wanted, bool)


def _pointer(doc: JSON, path: str, *, inserting: bool = False) -> JsonPointer:
    """Parse a JSON Pointer into *doc*, converting negative list indexes to the standard form.

    Raises PatchRejected for the root path "".
    """
    pointer = JsonPointer(re.sub("~(?![01])", "~0", path))  # Go takes a stray ~ literally
    parts = list(pointer.parts)
    if not parts:
        raise apply_error()
    parent: Any = doc
    for position, part in enumerate(parts):
        is_last = position == len(parts) - 1
        may_append = inserting and is_last
        if isinstance(parent, list) and not (may_append and part == "-"):
            index = int(part)
            parts[position] = str(index if index >= 0 else index + len(parent) + may_append)
        if not is_last:
            parent = pointer.walk(parent, parts[position])
    return JsonPointer.from_parts(parts)
