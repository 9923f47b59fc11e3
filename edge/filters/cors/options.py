"""Options of the `cors` filter."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Origin = Annotated[str, Field(max_length=300, pattern=r"^(\*|[a-z][a-z0-9+.-]*://[a-z0-9.:\[\]-]+)$")]


class Options(StrictModel):
    """Exact origins such as `https://app.example`, or `*`, and how long a preflight may be cached."""

    allow_origins: Annotated[list[Origin], Field(min_length=1)]
    max_age_secs: Annotated[int, Field(ge=0, le=86_400)] = 600
