"""Options of the `credential_inject` filter."""

from typing import Annotated, Literal

from pydantic import Field, model_validator

from edge.config.expand import FilePath
from edge.config.headers import HeaderName
from edge.config.strict import StrictModel, rule
from edge.config.values import VariableName

Part = Annotated[str, Field(min_length=1, max_length=256, pattern=r"^[A-Za-z0-9._-]+$")]


class Credential(StrictModel):
    """A token, which routes refer to as `namespace/name/key`.

    name, namespace, key: one part of the reference `namespace/name/key`.
    strategy: send the token as `Authorization: Bearer`, or bare in `header`.
    header: the request header for `api_key`.
    file: the file with the token, of up to 16 KiB.
    env: the environment variable with the token, in place of `file`.
    clusters: the only clusters that may get it; they do unless the route names another.
    """

    name: Part
    namespace: Part = "default"
    key: Part = "token"
    strategy: Literal["bearer_token", "api_key"] = "bearer_token"
    header: HeaderName = "x-api-key"
    file: FilePath | None = None
    env: VariableName | None = None
    clusters: Annotated[list[str], Field(min_length=1, max_length=1024)] = Field(default_factory=list)

    @rule
    def _check_one_source(self) -> None:
        if (self.file is None) == (self.env is None):
            raise ValueError("needs exactly one of file, env")

    @property
    def reference(self) -> str:
        return f"{self.namespace}/{self.name}/{self.key}"


class Options(StrictModel):
    """Options of the `credential_inject` filter.

    Error status: 503.

    credentials: the providers' tokens; required unless the gateway has a `topology`.
    default: the `namespace/name/key` of the credential for routes that name none, except to a topology's
        clusters.
    """

    credentials: Annotated[list[Credential], Field(min_length=1, max_length=1024)] = Field(
        default_factory=list
    )
    default: str | None = None

    @model_validator(mode="after")
    def _check_references(self) -> Options:
        references = [credential.reference for credential in self.credentials]
        if len(set(references)) != len(references):
            raise ValueError("a credential appears twice")
        if self.default is not None and self.default not in references:
            raise ValueError(f"default {self.default!r} is not one of {', '.join(references[:8])}")
        clusters = [cluster for credential in self.credentials for cluster in set(credential.clusters)]
        if len(set(clusters)) != len(clusters):
            raise ValueError("a cluster appears in two credentials")
        if any(each.clusters and each.reference == self.default for each in self.credentials):
            raise ValueError("the default goes to every cluster, so it cannot list clusters")
        return self
