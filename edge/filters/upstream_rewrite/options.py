"""Options of the `upstream_rewrite` filter."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Prefix = Annotated[str, Field(max_length=1024, pattern=r"^(/[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]*)*$")]
ModelName = Annotated[str, Field(pattern=r"^[!-~]{1,256}$")]


class ClusterRewrite(StrictModel):
    """One cluster's rewrites. `models` maps the client's model names to the provider's."""

    name: str
    strip_prefix: Prefix = ""
    add_prefix: Prefix = ""
    models: dict[str, ModelName] = Field(default_factory=dict)


class Options(StrictModel):
    clusters: Annotated[list[ClusterRewrite], Field(min_length=1)]
