"""MCP servers for tests: the official Python SDK's, and a scripted one for what that cannot do."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager

import uvicorn
from mcp.server.mcpserver import MCPServer

from tests.edge.kit.two_hops import response

JSON = b"content-type: application/json"


@asynccontextmanager
async def calculator(**transport):
    """Serve `add` and `undeclared` with the Python SDK, and yield the port."""
    tools = MCPServer("calculator")

    @tools.tool(description="Add two numbers.")
    def add(a: int, b: int) -> int:
        return a + b

    @tools.tool()
    def undeclared() -> int:
        return 0

    app = tools.streamable_http_app(**{"stateless_http": True, **transport})
    server = uvicorn.Server(uvicorn.Config(app, log_config=None, ws="none"))
    with socket.create_server(("127.0.0.1", 0)) as listening:
        serving = asyncio.ensure_future(server.serve([listening]))
        try:
            yield listening.getsockname()[1]
        finally:
            server.should_exit = True
            await serving


def tool(name, **fields):
    return {"name": name, "inputSchema": {"type": "object", "required": [f"of-{name}"]}, **fields}


def scripted(*tools, version="2025-11-25"):
    """A backend's `answer` that lists one tool a page and refuses versions after *version*."""

    async def answer(request, wire):
        asked = json.loads(request.body)
        if request.fields.get(b"mcp-protocol-version", b"").decode() > version:
            return await wire.send(response(400))
        if "id" not in asked:
            return await wire.send(response(202, body=b""))
        at = int(asked["params"].get("cursor", 0))
        page = {"tools": tools[at : at + 1]} | ({"nextCursor": str(at + 1)} if tools[at + 1 :] else {})
        result = {"initialize": {"protocolVersion": version}, "tools/list": page}.get(asked["method"], {})
        body = json.dumps({"jsonrpc": "2.0", "id": asked["id"], "result": result}).encode()
        return await wire.send(response(200, JSON, body=body))

    return answer
