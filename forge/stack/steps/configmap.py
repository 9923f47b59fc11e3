"""The `configmap` step."""

from base64 import b64encode
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.spec.fields import DataKey, Label, ObjectName, RelativePath, Text
from forge.spec.object_metadata import ObjectMetadata
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.stack.apply import ApplyStep, document, duplicate_entries
from forge.stack.inputs import File, StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources

if TYPE_CHECKING:
    from forge.spec.model import Environment


@final
class ConfigMapStep(ObjectMetadata, ApplyStep):
    """Creates a ConfigMap."""

    SHOWN = ("name",)
    TEMPLATED = ("data", "files", "labels", "annotations")

    type: Literal["configmap"] = Field(description="Create a ConfigMap.")
    name: ObjectName = Field(description="Name of the ConfigMap.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict, repr=False, description="Literal entries; may use templates."
    )
    files: Mapping[DataKey, RelativePath] = Field(
        default_factory=dict, description="Entries read from files, as key: path."
    )

    def inputs(self) -> Iterable[StepInput]:
        return (File(path, ("files", key)) for key, path in self.files.items())

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("v1", "ConfigMap", self.namespace or "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        data, binary = dict(self.data), {}
        for key, path in self.files.items():
            content = sources.files.read(path)
            try:
                data[key] = content.decode()
            # A ConfigMap's `data` holds only UTF-8 text. Other files go into `binaryData`, as with kubectl.
            except UnicodeDecodeError:
                binary[key] = b64encode(content).decode()
        return (document(ref, sources, self, data=data, **({"binaryData": binary} if binary else {})),)

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        return duplicate_entries(source, path, data=self.data, files=self.files)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False
