"""The limit on how deeply a JSON or YAML document may be nested, which prevents stack overflows.

It is checked on all input. kube-apiserver allows 10,000 levels. Our document code is recursive, so the limit
is lower, and Python's recursion limit is raised until any accepted document can also be patched and rendered.
"""

import sys
from typing import Any

LEVELS = 1_000
# PyYAML uses four frames per level. The rest is headroom for request handling.
_FRAMES = 8_000
MESSAGE = "exceeded max depth"


def raise_recursion_limit() -> None:
    """Raise Python's recursion limit so that the most deeply nested valid document can be processed.

    This is safe because Python frames do not consume the C stack.
    """
    sys.setrecursionlimit(max(sys.getrecursionlimit(), _FRAMES))


def is_exceeded(value: Any) -> bool:
    """Return whether the dicts and lists in *value* are nested deeper than the limit of 1,000 levels."""
    level, depth = [value], 0
    while level := [inner for outer in level for inner in _children(outer)]:
        depth += 1
        if depth > LEVELS:
            return True
    return False


def may_be_exceeded(text: str) -> bool:
    """Check cheaply whether JSON *text* has enough opening brackets to exceed the nesting limit."""
    return text.count("{") + text.count("[") > LEVELS


def _children(value: Any) -> Any:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()
