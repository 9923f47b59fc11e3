"""Options of the `cors` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Origin = Annotated[str, Field(max_length=300, pattern=r"^(\*|[a-z][a-z0-9+.-]*://[a-z0-9.:\[\]-]+)$")]


class Options(StrictModel):
    """Options of the `cors` filter.

    Put it before `api_key_auth` and `jwt_auth`, since a preflight carries no key.

    allow_origins: exact origins such as `https://app.example`, or `*` for any.
    max_age_secs: seconds that a browser may cache a preflight.
    """

    allow_origins: Annotated[list[Origin], Field(min_length=1)]
    max_age_secs: Annotated[int, Field(ge=0, le=86_400)] = 600
