"""Options of the `model_authorization` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Pattern = Annotated[str, Field(min_length=1, max_length=256)]


class Options(StrictModel):
    """Options of the `model_authorization` filter.

    In a pattern, `*` matches anything. Error status: 403.

    tenants: the model patterns that each tenant may use.
    default: the model patterns for unlisted tenants.
    tools: MCP tool patterns per tenant. An unlisted tenant may call none.
    """

    tenants: dict[str, list[Pattern]] = Field(default_factory=dict)
    default: list[Pattern] = Field(default_factory=list)
    tools: dict[str, list[Pattern]] = Field(default_factory=dict)
