"""The `deployment` step."""

from collections.abc import Iterable
from typing import Annotated, Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.spec.fields import Integer, NonBlank, StepLabel, Text
from forge.spec.object_metadata import ObjectMetadata
from forge.stack.apply import ApplyStep, document
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources


@final
class DeploymentStep(ObjectMetadata, ApplyStep):
    """Creates a single-container Deployment."""

    SHOWN = ("name", "image")
    TEMPLATED = ("image", "args", "labels", "annotations")

    type: Literal["deployment"] = Field(description="Create a single-container Deployment.")
    name: StepLabel = Field(description="Name of the Deployment and of its app label.")
    image: NonBlank = Field(description="Image of the container.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")
    args: tuple[Text, ...] = Field(default=(), repr=False, description="Arguments of the container.")
    replicas: Annotated[Integer, Field(ge=0, le=1000)] = Field(
        default=1,
        exclude_if=lambda count: count == 1,  # keeps the fingerprints of released labs
        description="Number of pods, 0 to 1000.",
    )

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("apps/v1", "Deployment", self.namespace or "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        labels, args = {"app": self.name}, {"args": list(self.args)} if self.args else {}
        container = {"name": self.name, "image": self.image, **args}
        template = {"metadata": {"labels": {**self.labels, **labels}}, "spec": {"containers": [container]}}
        spec = {"replicas": self.replicas, "selector": {"matchLabels": labels}, "template": template}
        return (document(ref, sources, self, spec=spec),)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False
