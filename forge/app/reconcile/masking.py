"""Mask secrets in the progress and errors of a run, which quote tools, API servers and logs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace

from forge.app.lab import DIRECTORY, Lab
from forge.app.reconcile.journal import Journal
from forge.errors import ForgeError, OperationFailed
from forge.host.files import LabFiles
from forge.plan.interfaces.progress import Progress
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.resources import StepResource
from forge.plan.values import Action, Condition, Desired, Key
from forge.scheduler import SchedulerCallbacks
from forge.spec.load import Loaded
from forge.spec.redaction.origins import known_inputs, known_values

_MAX_PROGRESS = 400
"""Characters. A line is cut only after masking, because half a secret is not recognized."""


def masked(
    work: SchedulerCallbacks, loaded: Loaded, desired: Mapping[Key, Desired], journal: Journal, lab: Lab
) -> SchedulerCallbacks:
    """Wrap the callbacks. An error's own sentences keep unclassified inputs, such as a port in use."""
    inputs = known_inputs(loaded)

    @contextmanager
    def masking(key: Key, progress: Progress) -> Iterator[Progress]:
        resource = desired[key].resource if key in desired else None
        reads_none = isinstance(resource, StepResource) and not resource.reads
        captured = set() if reads_none else {value.encode() for value in journal.state.secret_captures}
        redactor = replace(inputs, secret=inputs.secret | captured).redactor()
        try:
            yield lambda text: progress(redactor.text(text)[:_MAX_PROGRESS])
        except ForgeError as error:
            known = known_values(loaded)
            known.secret |= captured
            sentences = error.what, error.why, error.hint
            error.what, error.why, error.hint = map(known.redactor(only_secret=True).text, sentences)
            error.detail = tuple(map(known.redactor().text, error.detail))
            if isinstance(error, OperationFailed) and error.log:
                error.hint += _save_log(lab, error.log[0], known.redactor().text(error.log[1]))
            raise

    def act(action: Action, progress: Progress) -> None:
        with masking(action.change.key, progress) as report:
            work.act(action, report)

    def gate(key: Key, condition: Condition, progress: Progress) -> None:
        with masking(key, progress) as report:
            work.await_gate(key, condition, report)

    return replace(work, act=act, await_gate=gate)


def contains_secret(value: str, loaded: Loaded, journal: Journal, adapters: LabAdapters) -> bool:
    """Whether a captured value has a secret input, a generated secret or a secret capture in it."""
    known = known_inputs(loaded)
    known.secret.update(captured.encode() for captured in journal.state.secret_captures)
    for secret in loaded.environment.spec.secrets:
        with suppress(OperationFailed):  # not generated yet
            known.secret.add(adapters.material.read_secret(secret.name).rstrip(b"\r\n"))
    return known.redactor(only_secret=True).text(value, patterns=False) != value


def _save_log(lab: Lab, name: str, text: str) -> str:
    """Write a tool's output and return the end of a hint. A failed write must not hide the error."""
    path = f"logs/{name}.failed.log"
    try:
        LabFiles(lab.root, lab.state_dir).write(f"{DIRECTORY}/{path}", text.encode(), 0o600)
    except ForgeError as error:
        return f"; the whole output could not be saved: {error.why}"
    return f"; the whole output is in {lab.state_dir / path}"
