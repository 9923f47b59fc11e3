"""Options of the `mcp` filter."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator

from edge.config.paths import check_match_path
from edge.config.strict import StrictModel


class Options(StrictModel):
    """The MCP endpoint. With `on_invalid: continue`, other requests to it pass on as ordinary ones."""

    path: Annotated[str, AfterValidator(check_match_path)] = "/mcp"
    on_invalid: Literal["reject", "continue"] = "reject"
