"""JSON paths in CRDs: printer columns, selectable fields and the scale subresource."""

import re
from typing import Any

_FIELD = r"\.((?:\\.|[^.\[\]\\])+)|\['([^']*)'\]"


def find(document: Any, path: str) -> tuple[Any, ...]:
    """Return the non-null values at *path*. An invalid path matches nothing, since CRDs may store one."""
    # This import would take a tenth of a cluster's start-up time, and many clusters never need it.
    from forge import jsonpath

    try:
        return jsonpath.parse(path).values(document)
    except jsonpath.InvalidJsonPath:
        return ()


def field_names(path: str) -> list[str]:
    """Split a path of plain fields, such as `.spec.replicas`. Returns [] for any other path."""
    if not re.fullmatch(f"(?:{_FIELD})+", path):
        return []
    return [re.sub(r"\\(.)", r"\1", name) or quoted for name, quoted in re.findall(_FIELD, path)]
