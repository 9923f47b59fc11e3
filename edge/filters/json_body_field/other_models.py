"""Find and remove request fields and tools by which a client could run a model that was not authorized.

Examples are OpenRouter's `models` and LiteLLM's `fallbacks`.
"""

import json
from typing import Final

import msgspec

from edge.filters.json_object import Members, fold_key, read_elements, read_members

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

# A tool or plugin that the API runs itself may call a model: Anthropic's advisor, OpenAI's image generation,
# OpenRouter's fusion. Some do so even if the client names none.
_TOOL_LISTS: Final = ("tools", "plugins")
_TOOL_FIELDS: Final = frozenset(map(fold_key, ("model", "models", "analysis_models", "allowed_models")))
_TOOLS_WITH_OWN_MODELS: Final = (
    "fusion",
    "openrouter:advisor",
    "openrouter:fusion",
    "openrouter:image_generation",
    "openrouter:subagent",
)
_CLIENT_TOOL_KEYS: Final = frozenset(
    ("cache_control", "description", "function", "input_schema", "name", "strict", "type")
)
_CLIENT_TOOL_TYPES: Final = (b'"function"', b'"custom"')
_MAX_TOOLS: Final = 4096  # reading more would stall the other requests


def chooses_model(key: str) -> bool:
    return fold_key(key) in _FOLDED


def lists_tools(key: str) -> bool:
    return fold_key(key) in _TOOL_LISTS


def has_model_tool(tools: msgspec.Raw) -> bool:
    """Return whether a list of tools has one that runs a model. Raises ValueError or RecursionError."""
    return any(_runs_model(tool) for tool in _entries(tools))


def without_other_models(body: bytes | bytearray) -> bytes:
    """Return *body* without the fields and tools that could run another model.

    Raises ValueError or RecursionError.
    """
    kept: Members = {}
    has_lost_all_tools = False
    for key, value in read_members(body).items():
        if chooses_model(key):
            continue
        if not lists_tools(key) or not has_model_tool(value):
            kept[key] = value
            continue
        tools = [tool for tool in _entries(value) if not _runs_model(tool)]
        if tools:
            kept[key] = msgspec.Raw(msgspec.json.encode(tools))
        elif key == "tools":
            has_lost_all_tools = True
    if has_lost_all_tools:
        kept.pop("tool_choice", None)  # APIs refuse it without tools
    return msgspec.json.encode(kept)


def _entries(tools: msgspec.Raw) -> list[msgspec.Raw]:
    if not _begins_with(tools, b"["):
        return []
    entries = read_elements(tools)
    if len(entries) > _MAX_TOOLS:
        raise ValueError(f"a request may list at most {_MAX_TOOLS} tools")
    return entries


def _runs_model(tool: msgspec.Raw) -> bool:
    if not _begins_with(tool, b"{"):
        return False
    members = read_members(tool)
    is_run_by_client = "type" not in members or bytes(members["type"]) in _CLIENT_TOOL_TYPES
    if is_run_by_client and _CLIENT_TOOL_KEYS.issuperset(members):
        return False
    for key, value in members.items():
        name = fold_key(key)
        if name in _TOOL_FIELDS:
            return True
        if name in ("type", "id") and _begins_with(value, b'"'):
            if json.loads(bytes(value)) in _TOOLS_WITH_OWN_MODELS:
                return True
        # The parameters of a client's function are a schema, which the API does not act on.
        elif name == "parameters" and not is_run_by_client and _names_model(value):
            return True
    return False


def _names_model(parameters: msgspec.Raw) -> bool:
    if not _begins_with(parameters, b"{"):
        return False
    return any(fold_key(key) in _TOOL_FIELDS for key in read_members(parameters))


def _begins_with(value: msgspec.Raw, first: bytes) -> bool:
    return memoryview(value)[:1] == first
