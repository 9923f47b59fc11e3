"""Options of the `rate_limit` filter."""

from typing import Annotated, Literal

from pydantic import Field, model_validator

from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `rate_limit` filter.

    Error status: 429.

    mode: one bucket for all requests, for each client address or for each tenant.
    rate: requests per second.
    burst: the requests that a full bucket allows at once; at least `rate`.
    ipv6_prefix_len: the leading bits that identify one IPv6 client; a subscriber usually has a /64.
    max_entries: the maximum number of buckets; while all are in use, new clients get 429.
    """

    mode: Literal["global", "per_ip", "per_tenant"]
    rate: Annotated[float, Field(gt=0, le=1e6, allow_inf_nan=False)]
    burst: Annotated[int, Field(ge=1, le=1_000_000)]
    ipv6_prefix_len: Annotated[int, Field(ge=1, le=128)] = 64
    max_entries: Annotated[int, Field(ge=1, le=1_000_000)] = 100_000

    @model_validator(mode="after")
    def _check_burst(self) -> Options:
        if self.burst < self.rate:
            raise ValueError("burst must be at least rate")
        return self
