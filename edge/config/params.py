"""Request parameters that the operator sets or drops for one upstream."""

import json
from typing import Annotated, Any

from pydantic import AfterValidator, Field

OUTPUT_LIMITS = ("max_tokens", "max_completion_tokens", "max_output_tokens")
TIER_PARAMS = ("service_tier", "speed", "inference_geo")
SEARCH_PARAMS = ("web_search_options", "search_parameters", "plugins", "mcp_servers")
COST_PARAMS = (
    *TIER_PARAMS,
    *SEARCH_PARAMS,
    "background",
    "best_of",
    "max_tool_calls",
    "modalities",
    "n",
    "tools",
)


def _check_name(name: str) -> str:
    if name in ("model", "stream"):
        raise ValueError(f"{name} cannot be set or dropped, because the gateway or the client relies on it")
    return name


def _check_values(params: dict[str, Any]) -> dict[str, Any]:
    try:
        json.dumps(params, allow_nan=False)
    except TypeError, ValueError:
        raise ValueError("must hold only values that JSON has") from None
    return params


ParamName = Annotated[str, Field(min_length=1, max_length=128), AfterValidator(_check_name)]
SetParams = Annotated[dict[ParamName, Any], Field(max_length=128), AfterValidator(_check_values)]
DropParams = Annotated[list[ParamName], Field(max_length=128)]


def output_ceiling(set_params: dict[str, Any]) -> int:
    """Return the lowest output token limit in *set_params*, such as `max_tokens`; 0 if there is none."""
    limits = [set_params.get(name) for name in OUTPUT_LIMITS]
    return min((limit for limit in limits if type(limit) is int and limit > 0), default=0)


def output_limit(set_params: dict[str, Any], drop_params: list[str]) -> int | None:
    """Return how the operator's parameters change the client's output token limit.

    The result is None if they leave it alone, the ceiling if they set one, and 0 if the limit may be removed.
    """
    is_changed = any(name in set_params or name in drop_params for name in OUTPUT_LIMITS)
    return output_ceiling(set_params) if is_changed else None
