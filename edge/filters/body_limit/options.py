"""Options of the `body_limit` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `body_limit` filter.

    Error status: 413.

    max_bytes: the largest request body allowed, in bytes.
    """

    max_bytes: Annotated[int, Field(ge=0, le=1 << 30)]
