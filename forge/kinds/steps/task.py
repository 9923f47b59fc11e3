"""The input and result of a step handler."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from forge.errors import Interrupted
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.resources import StepResource
from forge.spec.steps import Step
from forge.stack.expand import RenderedStep
from forge.stack.manifests import ManifestDocument

APPLIED_BY = "dev.praxis.forge/resource"
"""Annotation with the key of the step that last applied an object. Only that step may delete it."""


class StepDeadline:
    """A cancellation signal that also fires after `seconds` (None for no limit)."""

    def __init__(self, cancel: Cancel, seconds: float | None) -> None:
        self._cancel = cancel
        self._deadline = None if seconds is None else time.monotonic() + seconds

    @property
    def left(self) -> float:
        """Seconds remaining; one hour if there is no limit."""
        return 3600.0 if self._deadline is None else max(0.0, self._deadline - time.monotonic())

    @property
    def is_late(self) -> bool:
        """Whether the deadline passed without a cancellation."""
        return self.left <= 0.0 and not self._cancel.is_set()

    def is_set(self) -> bool:
        return self._cancel.is_set() or self.left <= 0.0

    def wait(self, timeout: float | None = None) -> bool:
        return self._cancel.wait(self.left if timeout is None else min(timeout, self.left)) or self.is_set()


@dataclass(frozen=True, slots=True)
class StepTask:
    """One rendered step, or one for-each iteration, ready to run.

    key: the step's resource key. identity: the cluster's id. deadline: the run's cancel plus the step's
    timeout.
    """

    rendered: RenderedStep
    resource: StepResource
    key: str
    context: ApplyContext
    files: Files
    identity: str
    deadline: StepDeadline

    @property
    def step(self) -> Step:
        return self.rendered.step

    @property
    def cluster(self) -> str:
        return self.resource.cluster

    @property
    def kube(self) -> Kube:
        return self.context.kube(self.cluster)

    @property
    def name(self) -> str:
        """The step's name in errors, such as `wait in stack base of cluster east`."""
        return f"{self.rendered.name} in stack {self.resource.stack} of cluster {self.cluster}"

    def stopped(self) -> Interrupted:
        return Interrupted("FG0757", f"{self.name} was interrupted", signal_number=2)

    def apply(self, documents: Sequence[ManifestDocument]) -> StepResult:
        """Apply the documents, annotated with this step's key."""
        refs = self.kube.apply(
            [_annotate(d.object, self.key) for d in documents],
            owner=self.context.owner,
            places=[d.place for d in documents],
            intend=lambda refs: self.context.intend(ApplyIntent(self.identity, refs)),
            progress=self.context.progress,
            cancel=self.deadline,
        )
        return StepResult(tuple(ref.with_ttl_of(d.object) for ref, d in zip(refs, documents, strict=True)))


@dataclass(frozen=True, slots=True)
class StepResult:
    """The objects, captures and releases that a step produced. expires_at: Unix seconds of its next rerun."""

    objects: tuple[ObjectRef, ...] = ()
    captures: Mapping[str, str] = field(default_factory=dict)
    expires_at: float | None = None
    releases: tuple[HelmRelease, ...] = ()

    def __add__(self, other: StepResult) -> StepResult:
        expiries = [e for e in (self.expires_at, other.expires_at) if e is not None]
        captures = {**self.captures, **other.captures}
        objects, releases = (*self.objects, *other.objects), (*self.releases, *other.releases)
        return StepResult(objects, captures, min(expiries, default=None), releases)


def _annotate(obj: Object, key: str) -> Object:
    meta = dict(obj.get("metadata") or {})
    meta["annotations"] = {**(meta.get("annotations") or {}), APPLIED_BY: key}
    return {**obj, "metadata": meta}


def is_applied_by(obj: Object, key: str) -> bool:
    """Whether the step with this key was the last to apply the object."""
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return bool(annotations.get(APPLIED_BY) == key)
