"""Collect the CEL rules that a request could not check, so that its response can name them in warnings."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_MAX_WARNINGS = 10
_MAX_RULE = 200
_warnings: ContextVar[list[str] | None] = ContextVar("skipped_rules", default=None)


@contextmanager
def collecting_skipped_rules() -> Iterator[list[str]]:
    """Yield a list that gets a warning for each rule that is skipped within the block."""
    warnings: list[str] = []
    with _warnings.set(warnings):
        yield warnings


def note_skipped(rule: str, why: str) -> None:
    warnings = _warnings.get()
    # A header holds one line of ASCII.
    shown = json.dumps(" ".join(rule.split())[:_MAX_RULE])
    warning = f"the validation rule {shown} was not checked: {json.dumps(why)[1:-1]}"
    if warnings is not None and warning not in warnings and len(warnings) < _MAX_WARNINGS:
        warnings.append(warning)
