"""The base class of the `secret` and `configmap` steps, which may copy an object of any cluster."""

import hmac
import json
from abc import abstractmethod
from collections.abc import Iterable
from dataclasses import replace
from operator import not_
from typing import ClassVar

from pydantic import Field

from forge.errors import OperationFailed, Unhealthy
from forge.plan.data_safety.ownership import annotation
from forge.plan.interfaces.files import Files
from forge.plan.objects import Object, ObjectRef
from forge.spec.fields import StepLabel, StepObjectName
from forge.spec.object_metadata import ObjectMetadata
from forge.stack.apply import ApplyStep, apply_documents, document
from forge.stack.manifests import ManifestDocument
from forge.stack.objects.handover import with_metadata
from forge.stack.polling import await_object
from forge.stack.step import Origin, StepSources
from forge.stack.task import StepResult, StepTask

ACCOUNT_TOKEN = "kubernetes.io/service-account-token"  # noqa: S105 - a type of Secret
_COPIED = "dev.praxis.forge/copied"
"""The annotation of a copy that holds a keyed hash of what was copied."""
_COPIED_FIELDS = ("type", "data", "binaryData")


class DataStep(ObjectMetadata, ApplyStep):
    """A step that creates one Secret or ConfigMap, from its own entries and those of the object in `from`."""

    KIND: ClassVar[str]
    SHOWN = ("name",)
    TEMPLATED = ("data", "files", "labels", "annotations")
    DRIFT = "the object that it copies has changed"
    IS_RECHECKED = True

    name: StepObjectName = Field(description="Name of the object.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")
    from_: Origin | None = Field(
        default=None,
        alias="from",
        exclude_if=not_,
        description="An object to copy and follow. The step's own entries take precedence.",
    )

    @abstractmethod
    def content(self, sources: StepSources, copied: Object) -> Object:
        """Return the object's fields beside `metadata`. *copied* has the type and data of the source."""

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("v1", self.KIND, self.namespace or "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        if self.from_ is None:
            return (document(ref, sources, self, **self._filled_fields(sources, {})),)
        copied = self._copied(sources)
        if copied is None:
            raise OperationFailed("FG0884", f"{sources.name}: {self._missing(sources)}", changed=False)
        made = document(ref, sources, self, **self._filled_fields(sources, copied))
        marks = {"annotations": {_COPIED: _digest(copied, sources)}}
        return (replace(made, object=with_metadata(made.object, marks)),)

    def _filled_fields(self, sources: StepSources, copied: Object) -> Object:
        # Forge would own an empty `data`, and take it for drift when Kubernetes fills in an account's token.
        return {name: value for name, value in self.content(sources, copied).items() if value}

    def run(self, task: StepTask) -> StepResult:
        """Apply the object. Raises Unhealthy FG0884 if the source of a copy does not appear in time."""

        def missing() -> str:
            return self._missing(task.sources) if self._copied(task.sources) is None else ""

        if self.from_ is not None and (reason := await_object(task, missing)):
            hint = "check `from`, or give the step a longer timeout"
            raise Unhealthy(
                "FG0884", f"{task.name}: there is nothing to copy", why=reason, hint=hint, changed=False
            )
        return apply_documents(task, self.documents(task.sources))

    def copied_from(self) -> Origin | None:
        return self.from_

    def may_be_edited(self) -> bool:
        return self.from_ is not None

    def is_edited(self, sources: StepSources) -> bool:
        """Whether the object in `from` has changed since it was copied. If it is missing, the copy stays."""
        copied = self._copied(sources) if self.from_ else None
        if copied is None:
            return False
        (ref,) = self.objects(sources)
        live = sources.lab.kube(sources.resource.cluster).get(*ref.address)
        # A later step that applies or deletes the copy removes the annotation.
        return live is not None and annotation(live, _COPIED) not in ("", _digest(copied, sources))

    def remark(self, sources: StepSources) -> str:
        if self.from_ is None or self._copied(sources) is not None:
            return ""
        cluster, ref = self._source(sources)
        return f"its source {ref} is missing in cluster {cluster}, so the copy stays as it is"

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        return ()

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False

    def _source(self, sources: StepSources) -> tuple[str, ObjectRef]:
        origin = self.from_ or Origin()
        ref = ObjectRef("v1", self.KIND, origin.namespace or self.namespace or "", origin.name or self.name)
        return origin.cluster or sources.resource.cluster, ref

    def _copied(self, sources: StepSources) -> Object | None:
        cluster, ref = self._source(sources)
        live = sources.lab.kube(cluster).get(*ref.address)
        # A controller fills in an account's token after its Secret was created.
        if live is None or (live.get("type") == ACCOUNT_TOKEN and "token" not in (live.get("data") or {})):
            return None
        return {key: live[key] for key in _COPIED_FIELDS if live.get(key)}

    def _missing(self, sources: StepSources) -> str:
        cluster, ref = self._source(sources)
        return f"cluster {cluster} has no {ref} yet"


def _digest(copied: Object, sources: StepSources) -> str:
    return hmac.digest(sources.resource.key, json.dumps(copied, sort_keys=True).encode(), "sha256").hex()[:16]
