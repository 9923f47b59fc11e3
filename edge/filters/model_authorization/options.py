"""Options of the `model_authorization` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.limits import MODELS, Setting, Value, name_list, read_setting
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

    def grants(self) -> Setting:
        """Return the model patterns that this filter applies."""
        tenants = {tenant: _value(patterns) for tenant, patterns in self.tenants.items()}
        return read_setting(MODELS, _value(self.default), tenants)

    def limits(self) -> dict[str, Setting]:
        """Return the grants that the file states. An omitted default denies here, but states nothing."""
        grants = self.grants()
        return {MODELS: grants if "default" in self.model_fields_set else Setting(None, grants.tenants)}


def _value(patterns: list[str]) -> Value:
    return None if "*" in patterns else name_list(patterns)
