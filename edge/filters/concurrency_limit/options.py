"""Options of the `concurrency_limit` filter."""

from typing import Annotated

from pydantic import Field, model_validator

from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `concurrency_limit` filter.

    Needs at least one limit. Error status: 429.

    max_requests: requests in flight, over all tenants and workers.
    max_per_tenant: requests in flight for one tenant, over all workers.
    retry_after_secs: the `Retry-After` of a refusal, in seconds.
    """

    max_requests: Annotated[int, Field(ge=1)] | None = None
    max_per_tenant: Annotated[int, Field(ge=1)] | None = None
    retry_after_secs: Annotated[int, Field(ge=1, le=3600)] = 1

    @model_validator(mode="after")
    def _check_not_empty(self) -> Options:
        if self.max_requests is None and self.max_per_tenant is None:
            raise ValueError("needs max_requests or max_per_tenant")
        return self
