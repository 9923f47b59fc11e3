"""OpenAI-style responses for `GET /v1/models` and `/v1/models/NAME`. They reveal no topology."""

import json
import re
from collections.abc import Iterable, Mapping

from edge.wire.messages import Response


class AllowedModels:
    """The model names that match a tenant's patterns, where `*` matches anything."""

    def __init__(self, patterns: Iterable[str]) -> None:
        parts = [".*".join(map(re.escape, pattern.split("*"))) for pattern in patterns]
        # Without patterns nothing matches, not even the empty name.
        self._matches = re.compile("|".join(parts) if parts else r"(?!)", re.DOTALL).fullmatch

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self._matches(name) is not None


def list_response(names: Iterable[str], context_lengths: Mapping[str, int]) -> Response:
    return _json({"object": "list", "data": [_model(name, context_lengths) for name in names]})


def model_response(name: str, context_lengths: Mapping[str, int]) -> Response:
    return _json(_model(name, context_lengths))


def _model(name: str, context_lengths: Mapping[str, int]) -> dict[str, object]:
    """Build one model's entry for the `/v1/models` response, with its context length if configured.

    The OpenAI API requires `created` and `owned_by`, so those get placeholder values.
    """
    model: dict[str, object] = {"id": name, "object": "model", "created": 0, "owned_by": "grid"}
    # The OpenAI API has no field for the context length. Clients read either OpenRouter's name for it or
    # vLLM's, so both are set.
    if name in context_lengths:
        model["context_length"] = context_lengths[name]
        model["max_model_len"] = context_lengths[name]
    return model


def _json(value: object) -> Response:
    body = json.dumps(value, separators=(",", ":")).encode()
    return Response(200, body, ((b"content-type", b"application/json"), (b"cache-control", b"no-store")))
