"""Options of the `provider_route` filter."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, model_validator

from edge.config.headers import HeaderName
from edge.config.paths import check_match_path
from edge.config.strict import StrictModel
from grid.contract.digest import stable_id
from grid.contract.names import INFERENCE_MODEL

Text = Annotated[str, Field(min_length=1, max_length=256)]


def _check_paths(paths: list[str]) -> list[str]:
    return [path for path in paths if check_match_path(path)]


Paths = Annotated[
    list[Annotated[str, Field(max_length=256)]],
    Field(min_length=1, max_length=64),
    AfterValidator(_check_paths),
]
_INFERENCE_PATHS = (
    "/v1/chat/completions",
    "/v1/completions",
    "/v1/embeddings",
    "/v1/messages",
    "/v1/responses",
)


class CandidateRef(StrictModel):
    """The fields from which a candidate's stable ID is computed."""

    kind: Text = INFERENCE_MODEL
    name: Text
    site: Text
    cluster: Text


class SecretRef(StrictModel):
    name: Text
    namespace: Text
    key: Text


class CredentialRef(StrictModel):
    """A reference to a credential of `credential_inject`."""

    strategy: Literal["bearer_token", "api_key"] = "bearer_token"
    secretRef: SecretRef  # noqa: N815  # the reference implementation's spelling


class RouteOptions(StrictModel):
    """A route for one candidate, given by ID or by its fields. The model and raw path must match exactly."""

    candidate_id: Text | None = None
    candidate: CandidateRef | None = None
    model: Text
    paths: Paths
    cluster: Text
    credential: CredentialRef | None = None

    @model_validator(mode="after")
    def _one_name(self) -> RouteOptions:
        if (self.candidate_id is None) == (self.candidate is None):
            raise ValueError("needs exactly one of candidate_id, candidate")
        return self

    @property
    def stable_id(self) -> str:
        of = self.candidate
        return self.candidate_id or "" if of is None else stable_id(of.kind, of.name, of.site, of.cluster)


class Options(StrictModel):
    """Provider routes. `provider_id` is sent to the backend, and with `emit_demo_attribution` to the edge.

    topology_paths: the paths that the routes of a topology allow.
    """

    provider_id: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]{1,128}$")]
    model_header: HeaderName = "X-Model"
    routes: Annotated[list[RouteOptions], Field(min_length=1, max_length=1024)] = Field(default_factory=list)
    topology_paths: Paths = Field(default_factory=lambda: list(_INFERENCE_PATHS))
    emit_demo_attribution: bool = False

    @model_validator(mode="after")
    def _distinct(self) -> Options:
        served = [(route.stable_id, route.model) for route in self.routes]
        if len(set(served)) != len(served):
            raise ValueError("a candidate is listed twice for the same model")
        return self
