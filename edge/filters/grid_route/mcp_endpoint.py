"""Answer the MCP requests that name no tool, so that the edge looks like one stateless MCP server."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from edge.chain import McpMessage, Response
from edge.version import version

_GATEWAY_VERSION: Final = version()
_VERSIONS: Final = ("2025-03-26", "2025-06-18", "2025-11-25")
_METHOD_NOT_FOUND: Final = -32601
_INVALID_PARAMS: Final = -32602


def respond(message: McpMessage, tools: Iterable[str]) -> Response:
    """Serve the handshake, ping and the tool list. Overlays carry tool names but no schemas."""
    if message.id is None:
        return Response(202)
    match message.method:
        case "initialize":
            result: dict[str, object] = {
                "protocolVersion": message.version if message.version in _VERSIONS else _VERSIONS[-1],
                "capabilities": {"tools": {}},
                "serverInfo": {"name": "praxis-edge", "version": _GATEWAY_VERSION},
            }
        case "ping":
            result = {}
        case "tools/list":
            result = {"tools": [{"name": name, "inputSchema": {"type": "object"}} for name in tools]}
        case _:
            return _json_rpc(message, error={"code": _METHOD_NOT_FOUND, "message": "Method not found"})
    return _json_rpc(message, result=result)


def unknown_tool(message: McpMessage) -> Response:
    """Not a 404, which tells an MCP client that its session has ended."""
    return _json_rpc(message, error={"code": _INVALID_PARAMS, "message": f"Unknown tool: {message.tool}"})


def _json_rpc(message: McpMessage, **outcome: object) -> Response:
    body = json.dumps({"jsonrpc": "2.0", "id": message.id, **outcome}).encode()
    return Response(200, body, ((b"content-type", b"application/json"), (b"cache-control", b"no-store")))
