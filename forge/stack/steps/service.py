"""The `service` step."""

from collections.abc import Iterable
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.spec.fields import Port, StepLabel
from forge.spec.object_metadata import ObjectMetadata
from forge.stack.apply import ApplyStep, document
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources


@final
class ServiceStep(ObjectMetadata, ApplyStep):
    """Creates a TCP Service for the pods labelled `app: <name>`, such as those of a `deployment` step."""

    SHOWN = ("name",)
    TEMPLATED = ("labels", "annotations")

    type: Literal["service"] = Field(description="Create a Service.")
    name: StepLabel = Field(description="Name of the Service, and the app label it selects.")
    port: Port = Field(description="Port of the Service and of its pods.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("v1", "Service", self.namespace or "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        port = {"port": self.port, "targetPort": self.port, "protocol": "TCP"}
        return (document(ref, sources, self, spec={"selector": {"app": self.name}, "ports": [port]}),)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False
