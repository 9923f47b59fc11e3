"""Options of the `mcp` filter."""

from typing import Annotated, Literal

from pydantic import AfterValidator

from edge.config.paths import check_match_path
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `mcp` filter.

    Error statuses: 400, 403, 405. A request with an `Origin` needs a `cors` filter that allows it.

    path: the path of the MCP endpoint.
    on_invalid: whether a POST that is not a valid message gets 400, or passes on as an ordinary request.
    """

    path: Annotated[str, AfterValidator(check_match_path)] = "/mcp"
    on_invalid: Literal["reject", "continue"] = "reject"
