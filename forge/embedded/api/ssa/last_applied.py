"""Interoperation with the last-applied annotation of client-side `kubectl apply`.

When kubectl switches to server-side apply, it inherits the annotated fields. The annotation is kept current
so that it can switch back.
"""

import json
from typing import Final

from forge.embedded.api.schema.model import JSON, Schema
from forge.embedded.api.ssa.fieldset import Path
from forge.embedded.api.ssa.typed import fields, type_errors

ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"


def field_paths(live: JSON, schema: Schema) -> set[Path]:
    """Return the field paths in the last-applied annotation, or an empty set if it is unreadable."""
    try:
        last = json.loads(_annotations(live).get(ANNOTATION) or "")
    except ValueError, TypeError, RecursionError:
        return set()
    if not isinstance(last, dict) or type_errors(last, schema):
        return set()
    return set(fields(last, schema))


def refresh(obj: JSON, applied: JSON) -> JSON:
    """Return *obj* with its last-applied annotation set to *applied*, if it has that annotation."""
    annotations = _annotations(obj)
    if ANNOTATION not in annotations:
        return obj
    metadata = {**obj["metadata"], "annotations": {**annotations, ANNOTATION: _text(applied)}}
    return {**obj, "metadata": metadata}


def _annotations(obj: JSON) -> JSON:
    metadata = obj.get("metadata")
    found = metadata.get("annotations") if isinstance(metadata, dict) else None
    return found if isinstance(found, dict) else {}


def _text(applied: JSON) -> str:
    """Serialize *applied* as the value of kubectl's last-applied-configuration annotation.

    If *applied* has that annotation itself, it is left out.
    """
    metadata = dict(applied.get("metadata") or {})
    if "annotations" in metadata:
        metadata["annotations"] = {k: v for k, v in _annotations(applied).items() if k != ANNOTATION}
    kept = {**applied, "metadata": metadata}
    return json.dumps(kept, sort_keys=True, separators=(",", ":"), ensure_ascii=False) + "\n"
