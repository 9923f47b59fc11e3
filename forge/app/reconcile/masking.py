"""Mask a lab's inputs in the progress and errors of a run, which quote tools, API servers and logs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.interfaces.progress import Progress
from forge.plan.values import Condition, Key, Step
from forge.scheduler import SchedulerCallbacks
from forge.spec.load import Loaded
from forge.spec.redaction.origins import known_inputs, known_values

_MAX_PROGRESS = 400
"""Characters. A line is cut only after masking, because half a secret is not recognized."""


def masked(work: SchedulerCallbacks, loaded: Loaded) -> SchedulerCallbacks:
    """Wrap the callbacks. An error's own sentences keep unclassified inputs, such as a port in use."""
    inputs = known_inputs(loaded).redactor()

    @contextmanager
    def masking(progress: Progress) -> Iterator[Progress]:
        try:
            yield lambda text: progress(inputs.text(text)[:_MAX_PROGRESS])
        except ForgeError as error:
            known = known_values(loaded)
            sentences = error.what, error.why, error.hint
            error.what, error.why, error.hint = map(known.redactor(only_secret=True).text, sentences)
            error.detail = tuple(map(known.redactor().text, error.detail))
            raise

    def act(step: Step, progress: Progress) -> None:
        with masking(progress) as report:
            work.act(step, report)

    def gate(key: Key, condition: Condition, progress: Progress) -> None:
        with masking(progress) as report:
            work.await_gate(key, condition, report)

    return replace(work, act=act, await_gate=gate)
