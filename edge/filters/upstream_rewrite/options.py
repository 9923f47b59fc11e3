"""Options of the `upstream_rewrite` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.headers import HeaderName
from edge.config.params import DropParams, SetParams
from edge.config.strict import StrictModel

Prefix = Annotated[str, Field(max_length=1024, pattern=r"^(/[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]*)*$")]
ModelName = Annotated[str, Field(pattern=r"^[!-~]{1,256}$")]


class Params(StrictModel):
    """Changes to the top level of a JSON body.

    set: the fields to add or replace, except in requests that only count tokens. An output limit such as
        `max_tokens` is a ceiling on the client's, and is sent under the name that the request's API has.
    default: the fields to add where the client sent none, or null. `set` and `drop` then apply to them too.
    drop: the fields to remove.
    """

    set: SetParams = Field(default_factory=dict)
    default: SetParams = Field(default_factory=dict)
    drop: DropParams = Field(default_factory=list)


class ClusterRewrite(StrictModel):
    """One cluster's rewrites.

    name: the cluster.
    strip_prefix: removed from the start of the path; a path without it gets 404.
    add_prefix: put before the remaining path.
    models: the provider's model name for each name that clients use. `usage` prices that name.
    query: replaces the request's query, such as Azure's `api-version=2024-10-21`.
    params: changes to the body for each model name that clients use, or `*` for all others.
    keep_headers: the only request headers to pass on; all if unset. `credential_inject` must come later.
    """

    name: str
    strip_prefix: Prefix = ""
    add_prefix: Prefix = ""
    models: dict[str, ModelName] = Field(default_factory=dict)
    query: Annotated[str, Field(max_length=1024, pattern=r"^[A-Za-z0-9._~%&=+-]*$")] = ""
    params: dict[str, Params] = Field(default_factory=dict)
    keep_headers: list[HeaderName] | None = None


class Options(StrictModel):
    """Options of the `upstream_rewrite` filter.

    Responses are unchanged. Error statuses: 400, 404.

    clusters: the rewrites for each cluster; requests to others are unchanged.
    allow_background: false refuses a response with `background: true`, for a gateway that cannot retrieve it.
    replace_aliases: send `/rerank`, `/v2/rerank` and `/v1/reranking` on as `/v1/rerank`.
    """

    clusters: Annotated[list[ClusterRewrite], Field(min_length=1)]
    allow_background: bool = True
    replace_aliases: bool = False
