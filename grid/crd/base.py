"""The base model and field types shared by Grid's custom resources.

Like the API server, the models drop unknown fields and reject wrong types. Attributes are the field names in
snake case. `kubectl explain` shows a field's description, or else the docstring of its model.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError
from pydantic.alias_generators import to_camel

from grid.crd.durations import DURATION

Duration = Annotated[str, Field(pattern=DURATION)]
Count = Annotated[int, Field(ge=0, le=2**32 - 1)]
Ratio = Annotated[float, Field(ge=0, le=1)]
Name = Annotated[str, Field(min_length=1)]


# Interned `model_fields_set` values: thousands of instances share a few combinations.
_FIELD_SETS: dict[frozenset[str], set[str]] = {}
_MAX_FIELD_SETS = 4096


class ResourceModel(BaseModel):
    """Immutable base model for a custom resource or one of its fields.

    Instances share their `model_fields_set`, which would otherwise double their size. Copy the set before
    changing it, as `model_copy` does.
    """

    model_config = ConfigDict(
        frozen=True,
        extra="ignore",
        alias_generator=to_camel,
        populate_by_name=True,
        ser_json_inf_nan="null",
        defer_build=True,  # most models are only validated as a part of another
    )

    def model_post_init(self, _: Any) -> None:
        fields_set = self.__pydantic_fields_set__
        if len(_FIELD_SETS) < _MAX_FIELD_SETS:
            object.__setattr__(
                self, "__pydantic_fields_set__", _FIELD_SETS.setdefault(frozenset(fields_set), fields_set)
            )


class Metadata(ResourceModel):
    """The subset of Kubernetes ObjectMeta that Grid uses."""

    name: Name
    namespace: str = ""
    uid: str = ""
    generation: int = 0
    labels: Mapping[str, str] = Field(default_factory=dict)
    deletion_timestamp: str = ""
    finalizers: tuple[str, ...] = ()

    @property
    def deletion_message(self) -> str:
        """A status message naming the finalizers that block deletion; empty if not being deleted."""
        if not self.deletion_timestamp:
            return ""
        return f"deletion is waiting for finalizers: {', '.join(self.finalizers)}"


class Condition(ResourceModel):
    """A standard Kubernetes status condition (meta/v1 Condition)."""

    type: Annotated[str, Field(min_length=1, max_length=316)] = Field(
        description="The aspect that the condition reports, such as Ready."
    )
    status: Literal["True", "False", "Unknown"] = Field(description="Whether the condition holds.")
    reason: Annotated[
        str, Field(min_length=1, max_length=1024, pattern=r"^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$")
    ] = Field(description="The cause of the status, in CamelCase.")
    message: Annotated[str, Field(max_length=32768)] = Field(
        default="", description="Details for a person to read."
    )
    observed_generation: int | None = Field(
        default=None, ge=0, description="The metadata.generation that it reflects."
    )
    last_transition_time: str = Field(description="When the status last changed, in RFC 3339.")


class SecretRef(ResourceModel):
    """A reference to one key of a Secret. The default key depends on the referring field."""

    namespace: Name = Field(description="The Secret's namespace.")
    name: Name = Field(description="The Secret's name.")
    key: Name | None = Field(default=None, description="The data key; the parent field gives the default.")


class ClientCertificateRef(ResourceModel):
    """A reference to a Secret with a client certificate and its private key."""

    namespace: Name = Field(description="The Secret's namespace.")
    name: Name = Field(description="The Secret's name.")
    certificate_key: Name = Field(default="tls.crt", description="The data key of the PEM certificate.")
    private_key_key: Name = Field(default="tls.key", description="The data key of the PEM private key.")


class EndpointTls(ResourceModel):
    """TLS settings for an https endpoint: the CA to trust and an optional client certificate."""

    ca_secret_ref: SecretRef = Field(
        description="The CA that verifies the endpoint; key `ca.crt` by default."
    )
    client_certificate_secret_ref: ClientCertificateRef | None = None


class SiteSelector(ResourceModel):
    """A label selector for GridSites: a site must have all the given labels.

    The field that holds the selector says what an empty one means.
    """

    match_labels: Mapping[str, str] = Field(
        default_factory=dict, description="The labels that a GridSite must all have."
    )

    def matches(self, labels: Mapping[str, str]) -> bool:
        return all(labels.get(label) == value for label, value in self.match_labels.items())


class ResourceInvalid(Exception):
    """A custom resource failed validation. `problems` lists every error as `field.path: message`."""

    def __init__(self, kind: str, name: str, problems: tuple[str, ...]) -> None:
        super().__init__(f"{kind} {name}: {'; '.join(problems)}")
        self.kind = kind
        self.name = name
        self.problems = problems


def read[V: ResourceModel](model: type[V], kind: str, document: Mapping[str, Any]) -> V:
    """Parse *document* with the given model. Raises ResourceInvalid listing every error."""
    try:
        return model.model_validate(document)
    except ValidationError as invalid:
        problems = tuple(f"{_path(error['loc'])}: {error['msg']}" for error in invalid.errors())
        raise ResourceInvalid(kind, _name(document), problems) from None


def _path(location: tuple[int | str, ...]) -> str:
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location).lstrip(".")


def _name(document: Mapping[str, Any]) -> str:
    metadata = document.get("metadata")
    name = metadata.get("name") if isinstance(metadata, Mapping) else None
    return name if isinstance(name, str) else "(unnamed)"
