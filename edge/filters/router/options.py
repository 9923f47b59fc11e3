"""Options of the `router` filter."""

from typing import Annotated

from pydantic import Field, field_validator, model_validator

from edge.config.headers import HeaderMatches
from edge.config.paths import check_match_path
from edge.config.strict import StrictModel


class RouteOptions(StrictModel):
    """One route, with `path` or `path_prefix`.

    path: the exact path, after normalisation.
    path_prefix: a prefix of whole path segments.
    host: the host without its port; `*.name` matches one extra label.
    methods: the methods that match; any if empty.
    headers: header values that must match exactly.
    cluster: the cluster that gets the request.
    """

    path: str | None = None
    path_prefix: str | None = None
    host: Annotated[str, Field(max_length=253)] | None = None
    methods: list[str] = Field(default_factory=list)
    headers: HeaderMatches = Field(default_factory=dict)
    cluster: str

    _check_path = field_validator("path", "path_prefix")(check_match_path)

    @model_validator(mode="after")
    def _check_exactly_one(self) -> RouteOptions:
        if (self.path is None) == (self.path_prefix is None):
            raise ValueError("needs exactly one of path, path_prefix")
        return self


class Options(StrictModel):
    """Options of the `router` filter.

    Exact paths win, then longer prefixes, then more constraints. Error status: 404.

    routes: each has `path` or `path_prefix`. Among equals, the first wins.
    """

    routes: Annotated[list[RouteOptions], Field(min_length=1, max_length=10_000)]
