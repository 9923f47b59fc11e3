"""The `configmap` step."""

from base64 import b64encode
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Literal, final

from pydantic import Field

from forge.plan.objects import Object
from forge.spec.fields import DataKey, RelativePath, Text
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.stack.apply import duplicate_entries
from forge.stack.copying import DataStep
from forge.stack.inputs import File, StepInput
from forge.stack.step import StepSources

if TYPE_CHECKING:
    from forge.spec.model import Environment


@final
class ConfigMapStep(DataStep):
    """Creates a ConfigMap."""

    KIND = "ConfigMap"

    type: Literal["configmap"] = Field(description="Create a ConfigMap.")
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict, repr=False, description="Literal entries; may use templates."
    )
    files: Mapping[DataKey, RelativePath] = Field(
        default_factory=dict, description="Entries read from files, as key: path."
    )

    def inputs(self) -> Iterable[StepInput]:
        return (File(path, ("files", key)) for key, path in self.files.items())

    def content(self, sources: StepSources, copied: Object) -> Object:
        own = {*self.data, *self.files}
        data = {key: value for key, value in copied.get("data", {}).items() if key not in own} | dict(
            self.data
        )
        binary = {key: value for key, value in copied.get("binaryData", {}).items() if key not in own}
        for key, path in self.files.items():
            content = sources.files.read(path)
            try:
                data[key] = content.decode()
            # A ConfigMap's `data` holds only UTF-8 text. Other files go into `binaryData`, as with kubectl.
            except UnicodeDecodeError:
                binary[key] = b64encode(content).decode()
        return {"data": data, "binaryData": binary}

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        return duplicate_entries(source, path, data=self.data, files=self.files)
