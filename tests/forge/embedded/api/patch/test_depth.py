"""Every patch type rejects excessive nesting."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from forge.embedded.api.openapi.builtin import builtin
from forge.embedded.api.patch.errors import PatchRejected
from forge.embedded.api.patch.json import apply_json
from forge.embedded.api.patch.merge import apply_merge
from forge.embedded.api.patch.strategic import apply_strategic


def too_deep() -> dict[str, Any]:
    made: dict[str, Any] = {}
    for _ in range(sys.getrecursionlimit()):  # an API server in this process raises the limit
        made = {"a": made}
    return made


def strategic(doc: Any, patch: Any) -> Any:
    schema = builtin("", "v1", "ConfigMap")
    assert schema is not None
    return apply_strategic(doc, patch, schema)


PATCHES: list[Any] = [
    pytest.param(lambda: apply_merge({}, too_deep()), id="merge"),
    pytest.param(lambda: apply_json(too_deep(), []), id="JSON"),
    pytest.param(lambda: strategic({}, too_deep()), id="strategic"),
]


@pytest.mark.parametrize("patch", PATCHES)
def test_too_deep(patch: Callable[[], Any]) -> None:
    with pytest.raises(PatchRejected) as refused:
        patch()
    assert (refused.value.code, refused.value.message) == (400, "error decoding patch: exceeded max depth")
