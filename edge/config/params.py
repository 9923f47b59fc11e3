"""Request parameters that the operator sets or drops for one upstream."""

from __future__ import annotations

import json
from typing import Annotated, Any

from pydantic import AfterValidator, Field

OUTPUT_LIMITS = ("max_tokens", "max_completion_tokens", "max_output_tokens")


def _check_name(name: str) -> str:
    if name in ("model", "stream"):
        raise ValueError(f"{name} cannot be set or dropped, because the gateway or the client relies on it")
    return name


def _check_values(params: dict[str, Any]) -> dict[str, Any]:
    try:
        json.dumps(params, allow_nan=False)
    except (TypeError, ValueError):
        raise ValueError("must hold only values that JSON has") from None
    return params


ParamName = Annotated[str, Field(min_length=1, max_length=128), AfterValidator(_check_name)]
SetParams = Annotated[dict[ParamName, Any], Field(max_length=128), AfterValidator(_check_values)]
DropParams = Annotated[list[ParamName], Field(max_length=128)]


def output_limit(set_params: dict[str, Any], drop_params: list[str]) -> int | None:
    """Return the output limit that replaces the client's: 0 for no limit, or None if the client's stays."""
    limits = [set_params[name] for name in OUTPUT_LIMITS if type(set_params.get(name)) is int]
    if limits:
        return max(0, *limits)
    return 0 if "max_tokens" in drop_params else None
