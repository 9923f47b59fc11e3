"""Options of the `static_response` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.headers import HeaderField
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `static_response` filter.

    Without `conditions`, it must be last in its chain.

    status: the response's HTTP status.
    headers: the response's headers.
    body: the response's body.
    """

    status: Annotated[int, Field(ge=200, le=599)]
    headers: list[HeaderField] = Field(default_factory=list)
    body: Annotated[str, Field(max_length=1 << 20)] = ""
