"""Request parameters that the operator sets or drops for one upstream."""

from __future__ import annotations

import json
from typing import Annotated, Any

from pydantic import AfterValidator, Field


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
