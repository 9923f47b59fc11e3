"""The `secret` step."""

from base64 import b64encode
from collections.abc import Iterable, Mapping
from operator import not_
from typing import TYPE_CHECKING, Literal, final

from pydantic import Field

from forge.plan.objects import Object
from forge.spec.fields import DataKey, Flag, NonBlank, RelativePath, SecretName, Text
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.spec.step_checks import undeclared_secrets
from forge.stack.apply import duplicate_entries
from forge.stack.copying import ACCOUNT_TOKEN, DataStep
from forge.stack.inputs import File, GeneratedSecret, StepInput
from forge.stack.step import StepSources
from forge.stack.template import with_secret_values

if TYPE_CHECKING:
    from forge.spec.model import Environment


@final
class SecretStep(DataStep):
    """Creates a Secret."""

    KIND = "Secret"
    READS_SECRETS = ("data",)

    type: Literal["secret"] = Field(description="Create a Secret.")
    secret_type: NonBlank = Field(
        default="Opaque", description="Kubernetes Secret type. A copy has its source's."
    )
    data: Mapping[DataKey, Text] = Field(
        default_factory=dict,
        repr=False,
        description="Literal entries; may use templates, also {{ secrets.NAME }}.",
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

    def files_of_secrets(self) -> Iterable[tuple[str, str]]:
        return self.files.items()

    def content(self, sources: StepSources, copied: Object) -> Object:
        read_secret = sources.lab.material.read_secret
        data = {key: with_secret_values(value, read_secret) for key, value in self.data.items()}
        data |= {key: sources.files.read(path) for key, path in self.files.items()}
        data |= {key: read_secret(name) for key, name in self.secrets.items()}
        encoded = {key: b64encode(value).decode() for key, value in data.items()}
        # Kubernetes refuses or deletes a token's Secret that has no account in its own cluster.
        keeps_type = "secret_type" not in self.model_fields_set and copied.get("type") != ACCOUNT_TOKEN
        type_ = copied.get("type", self.secret_type) if keeps_type else self.secret_type
        return {"type": type_, "data": copied.get("data", {}) | encoded}

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        yield from duplicate_entries(source, path, data=self.data, files=self.files, secrets=self.secrets)
        yield from undeclared_secrets(self.secrets, source, path)

    def refuses_foreign_objects(self) -> bool:
        return not self.overwrite
