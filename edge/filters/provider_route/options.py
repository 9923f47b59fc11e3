"""Options of the `provider_route` filter."""

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, model_validator

from edge.config.headers import HeaderName
from edge.config.paths import check_match_path
from edge.config.strict import StrictModel
from grid.contract.digest import stable_id
from grid.contract.inference import INFERENCE_PATHS
from grid.contract.names import INFERENCE_MODEL

Text = Annotated[str, Field(min_length=1, max_length=256)]


def _check_paths(paths: list[str]) -> list[str]:
    return [path for path in paths if check_match_path(path)]


Paths = Annotated[
    list[Annotated[str, Field(max_length=256)]],
    Field(min_length=1, max_length=64),
    AfterValidator(_check_paths),
]


class CandidateRef(StrictModel):
    """The fields from which a candidate's stable ID is computed.

    kind: `inference_model` or `mcp_tool`.
    name: the model or tool.
    site: the site that hosts it.
    cluster: its cluster in the edge's overlay.
    """

    kind: Text = INFERENCE_MODEL
    name: Text
    site: Text
    cluster: Text


class SecretRef(StrictModel):
    """Selects the credential with the same namespace, name and key.

    name, namespace, key: one part of the reference `namespace/name/key`.
    """

    name: Text
    namespace: Text
    key: Text


class CredentialRef(StrictModel):
    """A reference to a credential of `credential_inject`.

    strategy: ignored; the credential's own strategy applies.
    """

    strategy: Literal["bearer_token", "api_key"] = "bearer_token"
    secretRef: SecretRef  # noqa: N815  # Praxis AI's spelling


class RouteOptions(StrictModel):
    """A route for one candidate, given by `candidate_id` or `candidate`.

    candidate_id: the candidate's stable ID, as the edge sends it.
    model: the exact model or tool that the request must name.
    paths: the request paths allowed, matched exactly and without normalisation.
    cluster: the backend's cluster.
    """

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
    """Options of the `provider_route` filter.

    Needs `peer_identity_trust` first in its chain. Error statuses: 400, 403, 404, 429.

    provider_id: sent to the backend in `x-ai-provider-attribution`.
    model_header: ignored; the model comes from `json_body_field`.
    routes: routes by `candidate_id` or `candidate`; required unless the gateway has a `topology`.
    topology_paths: the paths that the routes of a topology allow.
    emit_demo_attribution: return `provider_id` to the edge in `x-ai-demo-provider-gateway`.
    """

    provider_id: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]{1,128}$")]
    model_header: HeaderName = "X-Model"
    routes: Annotated[list[RouteOptions], Field(min_length=1, max_length=1024)] = Field(default_factory=list)
    topology_paths: Paths = Field(default_factory=lambda: list(INFERENCE_PATHS))
    emit_demo_attribution: bool = False

    @model_validator(mode="after")
    def _distinct(self) -> Options:
        served = [(route.stable_id, route.model) for route in self.routes]
        if len(set(served)) != len(served):
            raise ValueError("a candidate is listed twice for the same model")
        return self
