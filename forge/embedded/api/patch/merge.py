"""JSON merge patch (RFC 7386).

Like kube-apiserver and unlike the RFC, it also strips nulls from objects in a list, unless the list replaces
an object.
"""

from typing import Any

from forge.embedded.api.patch.errors import decode_error, json_kind, too_deep
from forge.embedded.api.schema.model import JSON


def apply_merge(doc: JSON, patch: Any) -> JSON:
    """Return *doc* with *patch* merged in. Raises PatchRejected if the patch is not an object."""
    if not isinstance(patch, dict):
        raise decode_error(
            f"json: cannot unmarshal {json_kind(patch)} into Go value of type map[string]interface {{}}"
        )
    try:
        return _merge(doc, patch)
    except RecursionError:
        raise too_deep() from None


def _merge(doc: JSON, patch: JSON) -> JSON:
    merged = dict(doc)
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        elif not isinstance(merged.get(key), dict):
            merged[key] = _without_nulls(value)
        else:
            merged[key] = _merge(merged[key], value) if isinstance(value, dict) else value
    return merged


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _without_nulls(v) for k, v in value.items() if v is not None}
    return [_without_nulls(v) for v in value] if isinstance(value, list) else value
