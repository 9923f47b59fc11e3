"""Name and describe a request's span by OpenTelemetry's conventions for HTTP, generative AI and MCP."""

from typing import Final

from edge.chain import Exchange
from edge.telemetry.model_calls import api_path, runs_model
from edge.telemetry.spans import Attributes

_MAX_TEXT: Final = 256
_OPERATIONS: Final = (  # by the end of the path: the operation, and whose API it is
    (b"/chat/completions", "chat", "openai"),
    (b"/completions", "text_completion", "openai"),
    (b"/embeddings", "embeddings", "openai"),
    (b"/responses", "chat", "openai"),
    (b"/messages", "chat", "anthropic"),
)
_MCP_METHODS: Final = ("initialize", "notifications/initialized", "ping", "tools/call", "tools/list")


def describe(exchange: Exchange) -> tuple[str, Attributes]:
    """Return the name and attributes of the request's span.

    A model or tool name is included only once the request is routed. Until then it is unchecked client text.
    """
    request, tokens, usage, mcp = exchange.request, exchange.tokens, exchange.usage, exchange.mcp
    method, is_routed = request.method.decode("latin-1"), exchange.cluster is not None
    model = exchange.model if is_routed else None
    found: dict[str, str | int | float | None] = {
        "http.request.method": method,
        "url.path": request.path[:_MAX_TEXT].decode("latin-1"),
        "url.scheme": "https" if exchange.peer.secure else "http",
        "http.response.status_code": exchange.status,
        "error.type": _error_type(exchange),
        "gen_ai.request.model": model,
        "gen_ai.response.model": exchange.sent_model or None,
        "praxis.logical_model": exchange.logical_model,
        "praxis.request_id": exchange.request_id,
        "praxis.outcome": str(exchange.end),
        "praxis.cluster": exchange.cluster,
        "praxis.candidate": exchange.candidate,
        "praxis.route.reason": None if exchange.decision is None else str(exchange.decision),
        "praxis.failovers": len(exchange.attempts),
    }
    if tokens is not None and usage is not None:
        found["gen_ai.usage.input_tokens"], found["gen_ai.usage.output_tokens"] = tokens
        found["gen_ai.usage.cache_read.input_tokens"] = usage.cache_read or None
        found["gen_ai.usage.cache_write.input_tokens"] = usage.cache_write or None
    name = [method, None]
    if mcp is not None and mcp.method in _MCP_METHODS:
        name = [mcp.method, mcp.tool if is_routed else None]
        found["mcp.method.name"], found["gen_ai.tool.name"] = name
        found["gen_ai.operation.name"] = None if mcp.tool is None else "execute_tool"
    elif api := _api(exchange):
        name = [api[0], model]
        found["gen_ai.operation.name"], found["gen_ai.provider.name"] = api
        if exchange.first_event_at is not None:
            found["gen_ai.request.stream"] = True
            found["gen_ai.response.time_to_first_chunk"] = exchange.first_event_at - exchange.started_at
    return " ".join(filter(None, name)), {key: value for key, value in found.items() if value is not None}


def _api(exchange: Exchange) -> tuple[str, str] | None:
    if not runs_model(exchange.request, exchange.model):
        return None
    path = api_path(exchange.request)
    return next(((operation, api) for end, operation, api in _OPERATIONS if path.endswith(end)), None)


def _error_type(exchange: Exchange) -> str | None:
    if exchange.refusal is not None:
        return exchange.refusal
    if exchange.fault is not None:
        return str(exchange.fault.cause)
    return str(exchange.status) if (exchange.status or 0) >= 500 else None
