"""Recognize a helm step whose stored fingerprint was taken with its properties as text."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.fingerprint import keyed_hash
from forge.plan.interfaces.files import Files
from forge.plan.resources import StepResource
from forge.spec.expression import as_text
from forge.stack.changes.fingerprint import fingerprint

RETYPED = "a property now reaches the chart as it was typed, and no longer as text"


def was_applied_as_text(step: StepResource, applied: str, files: Files) -> bool:
    """Whether the step is unchanged since the fingerprint *applied*, apart from the types of its values."""
    if not any(leaf.TYPED for leaf in step.step.leaves()):
        return False
    as_before = replace(step, scope={**step.scope, "cluster": _all_text(step.scope["cluster"])})
    with suppress(ForgeError):
        return keyed_hash(fingerprint(as_before, files.within(step.root).unwatched()), step.key) == applied
    return False


def _all_text(value: object) -> object:
    if isinstance(value, Mapping):
        return {key: _all_text(one) for key, one in value.items()}
    if isinstance(value, (list, tuple)):
        return list(map(_all_text, value))
    return None if value is None else as_text(value)
