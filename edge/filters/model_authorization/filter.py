"""Allow a request only if its model or MCP tool matches one of its tenant's name patterns.

An unlisted tenant gets the default model patterns, usually none. A request without a body, such as a model
listing, passes with `allowed_models` set. A body whose model was not extracted could target any model,
including a backend's default, so it needs the pattern `*`.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, McpMessage, Response, Traits, refuse
from edge.config.limits import MODELS, Setting, Value
from edge.filters.context import FilterContext
from edge.filters.model_authorization.options import Options
from grid.contract.names import entry_name

_CACHE_SIZE: Final = 1024
_ALL_MODELS: Final = "*"


@dataclass(frozen=True, slots=True)
class ModelGrant:
    """A tenant's model patterns, with a cache of the names that matched."""

    patterns: frozenset[str]
    matches: re.Pattern[str]
    allowed: set[str] = field(default_factory=set, repr=False, compare=False)

    def covers(self, model: str) -> bool:
        if self.matches.fullmatch(model) is None:
            return False
        if len(self.allowed) < _CACHE_SIZE:
            self.allowed.add(model)
        return True


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(
        reads=frozenset({"tenant", "model"}), writes=frozenset({"allowed_models"}), security=True
    )


@dataclass(frozen=True, slots=True)
class ModelAuthorization(_FilterMetadata):
    """The filter of model and tool grants.

    people: the grants of the people behind a key who have an entry, narrowed by those of their key.
    tools: the tool patterns by tenant; None in a filter that only applies inherited model grants.
    """

    grants: Mapping[str, ModelGrant]
    default: ModelGrant
    people: Mapping[str, ModelGrant]
    tools: Mapping[str, ModelGrant] | None

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> ModelAuthorization:
        tools = {tenant: _grant(tuple(given)) for tenant, given in options.tools.items()}
        return cls.of_models(context.inherited.narrow(MODELS, options.grants()), tools)

    @classmethod
    def of_models(cls, models: Setting, tools: Mapping[str, ModelGrant] | None = None) -> ModelAuthorization:
        grants = {tenant: _grant(patterns) for tenant, patterns in models.tenants.items()}
        people = {name: _grant(models.of_person(MODELS, name)) for name in models.tenants if "/" in name}
        return cls(grants, _grant(models.default), people, tools)

    def on_body(self, exchange: Exchange) -> Response | None:
        if exchange.mcp is not None:
            return self._authorize_tool(exchange, exchange.mcp)
        grant = _find(self.grants, self.people, exchange) or self.default
        exchange.allowed_models = grant.patterns
        model = exchange.logical_model or exchange.model
        if model is None:
            allowed = not exchange.request.body or _ALL_MODELS in grant.patterns
        else:
            allowed = model in grant.allowed or grant.covers(model)
        if allowed:
            return None
        return refuse(exchange, 403, "model_not_allowed", param="model")

    def on_recheck(self, exchange: Exchange) -> Response | None:
        return self.on_body(exchange)

    def _authorize_tool(self, exchange: Exchange, message: McpMessage) -> Response | None:
        if self.tools is None:
            return None
        grant = _find(self.tools, self.tools, exchange)
        if grant is None or (message.tool is not None and not grant.covers(message.tool)):
            return refuse(
                exchange, 403, "tool_not_allowed", "The tool does not exist or you do not have access to it."
            )
        message.allowed_tools = grant.patterns
        return None


def _find(
    grants: Mapping[str, ModelGrant], people: Mapping[str, ModelGrant], exchange: Exchange
) -> ModelGrant | None:
    """Return the grant of the request's tenant, or None if it has no entry."""
    key_tenant = exchange.key_tenant
    if key_tenant is not None and exchange.tenant in people:
        return people[exchange.tenant or ""]
    name = entry_name(grants, key_tenant or exchange.tenant or "")
    return None if name is None else grants[name]


def _grant(value: Value) -> ModelGrant:
    patterns = value if isinstance(value, tuple) else (_ALL_MODELS,)
    parts = [".*".join(map(re.escape, pattern.split("*"))) for pattern in patterns]
    # Without patterns nothing matches, not even the empty name.
    return ModelGrant(frozenset(patterns), re.compile("|".join(parts) if parts else r"(?!)", re.DOTALL))
