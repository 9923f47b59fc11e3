"""Options of the `access_log` filter."""

from typing import Annotated, Literal

from pydantic import Field

from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `access_log` filter.

    Responses of 500 and above are always logged.

    client: how much of the client address is logged.
    sample_rate: the fraction of requests logged.
    min_duration_ms: skip requests that took fewer milliseconds.
    """

    client: Literal["truncated", "full", "none"] = "truncated"
    sample_rate: Annotated[float, Field(gt=0, le=1)] = 1.0
    min_duration_ms: Annotated[int, Field(ge=0)] = 0
