"""The body fields by which a client could choose another model than the one that the gateway has checked."""

from __future__ import annotations

from typing import Final

import msgspec

from edge.filters.json_object import fold_key, read_members

# OpenRouter reads the first two, and a LiteLLM proxy the others.
FIELDS: Final = (
    "models",
    "preset",
    "fallbacks",
    "context_window_fallbacks",
    "content_policy_fallbacks",
    "router_settings_override",
    "user_config",
    "model_list",
    "deployment_id",
    "api_base",
    "base_url",
)
FORM_FIELDS: Final = ("models", "fallbacks")
_FOLDED: Final = frozenset(map(fold_key, FIELDS))


def chooses_model(key: str) -> bool:
    return fold_key(key) in _FOLDED


def without_other_models(body: bytes | bytearray) -> bytes:
    """Return *body* without those fields. Raises ValueError or RecursionError."""
    members = read_members(body)
    return msgspec.json.encode({key: value for key, value in members.items() if not chooses_model(key)})
