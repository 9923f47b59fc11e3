"""Restrict an API key to the models that it lists.

This built-in filter runs directly before routing, in a chain where some API key has a model list or an expiry
time.
"""

from fnmatch import fnmatchcase
from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse


class KeyGrants:
    """The built-in filter that refuses a request for a model that its API key does not list.

    A key with a model list may not send a body whose model no filter has read, since that could name any
    model.
    """

    traits: ClassVar[Traits] = Traits()

    def on_body(self, exchange: Exchange) -> Response | None:
        granted = exchange.key_models
        if granted is None:
            return None
        model = exchange.logical_model or exchange.model
        is_allowed = not exchange.request.body if model is None else model in granted
        if not is_allowed:
            return refuse(exchange, 403, "model_not_allowed", param="model")
        patterns = exchange.allowed_models
        if patterns is not None:  # the tenant's grant applies too
            granted = frozenset(name for name in granted if _matches(name, patterns))
        exchange.allowed_models = granted
        return None

    def on_recheck(self, exchange: Exchange) -> Response | None:
        return self.on_body(exchange)


def _matches(name: str, patterns: frozenset[str]) -> bool:
    """Return whether a model name matches any grant pattern, in which only `*` is special."""
    return any(fnmatchcase(name, each.replace("[", "[[]").replace("?", "[?]")) for each in patterns)
