"""The `namespace` step."""

from collections.abc import Iterable
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.spec.fields import StepLabel
from forge.spec.object_metadata import ObjectMetadata
from forge.stack.apply import ApplyStep, document
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources


@final
class NamespaceStep(ObjectMetadata, ApplyStep):
    """Creates a Namespace, or labels one that exists."""

    SHOWN = ("name",)
    TEMPLATED = ("labels", "annotations")
    ADDS_LABELS = True

    type: Literal["namespace"] = Field(description="Create a Namespace.")
    name: StepLabel = Field(description="Name of the Namespace.")

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("v1", "Namespace", "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        return (document(ref, sources, self),)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return "metallb" in self.name

    def may_install_cni(self) -> bool:
        return True
