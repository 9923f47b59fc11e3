"""Options of the `upstream_rewrite` filter."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Prefix = Annotated[str, Field(max_length=1024, pattern=r"^(/[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]*)*$")]
ModelName = Annotated[str, Field(pattern=r"^[!-~]{1,256}$")]


class ClusterRewrite(StrictModel):
    """One cluster's rewrites.

    name: the cluster.
    strip_prefix: removed from the start of the path; a path without it gets 404.
    add_prefix: put before the remaining path.
    models: the provider's model name for each name that clients use.
    """

    name: str
    strip_prefix: Prefix = ""
    add_prefix: Prefix = ""
    models: dict[str, ModelName] = Field(default_factory=dict)


class Options(StrictModel):
    """Responses are unchanged. Error statuses: 400, 404.

    clusters: the rewrites for each cluster; requests to others are unchanged.
    """

    clusters: Annotated[list[ClusterRewrite], Field(min_length=1)]
