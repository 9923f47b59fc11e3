"""The `secret` step."""

from base64 import b64encode
from collections.abc import Iterable, Mapping
from operator import not_
from typing import TYPE_CHECKING, Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.spec.fields import DataKey, Flag, Label, NonBlank, ObjectName, RelativePath, SecretName, Text
from forge.spec.object_metadata import ObjectMetadata
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.spec.step_checks import undeclared_secrets
from forge.stack.apply import ApplyStep, document, duplicate_entries
from forge.stack.inputs import File, GeneratedSecret, StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources

if TYPE_CHECKING:
    from forge.spec.model import Environment


@final
class SecretStep(ObjectMetadata, ApplyStep):
    """Creates a Secret."""

    SHOWN = ("name",)
    TEMPLATED = ("data", "files", "labels", "annotations")

    type: Literal["secret"] = Field(description="Create a Secret.")
    name: ObjectName = Field(description="Name of the Secret.")
    namespace: Label | None = Field(default=None, description="Namespace.")
    secret_type: NonBlank = Field(default="Opaque", description="Kubernetes Secret type.")
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict, repr=False, description="Literal entries; may use templates."
    )
    files: Mapping[DataKey, RelativePath] = Field(
        default_factory=dict, description="Entries read from files, as key: path."
    )
    secrets: Mapping[DataKey, SecretName] = Field(
        default_factory=dict, description="Entries that are generated secrets, key: name in spec.secrets."
    )
    overwrite: Flag = Field(
        default=False, exclude_if=not_, description="Allow modifying a Secret that this lab did not create."
    )

    def inputs(self) -> Iterable[StepInput]:
        yield from (File(path, ("files", key)) for key, path in self.files.items())
        yield from map(GeneratedSecret.named, self.secrets.values())

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef("v1", "Secret", self.namespace or "", self.name)

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        (ref,) = self.objects(sources)
        data = {key: value.encode() for key, value in self.data.items()}
        data |= {key: sources.files.read(path) for key, path in self.files.items()}
        data |= {key: sources.lab.material.read_secret(name) for key, name in self.secrets.items()}
        encoded = {key: b64encode(value).decode() for key, value in data.items()}
        return (document(ref, sources, self, type=self.secret_type, data=encoded),)

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        yield from duplicate_entries(source, path, data=self.data, files=self.files, secrets=self.secrets)
        yield from undeclared_secrets(self.secrets, source, path)

    def refuses_foreign_objects(self) -> bool:
        return not self.overwrite

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False
