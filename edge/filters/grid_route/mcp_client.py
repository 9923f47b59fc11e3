"""Ask an MCP server for its protocol version and its tools, as a client without capabilities."""

import json
import random
from contextlib import AbstractAsyncContextManager, suppress
from typing import TYPE_CHECKING, Final

from edge.routing.mcp_message import KNOWN_VERSIONS
from edge.routing.mcp_response import MAX_BYTES, Json, ResponseReader, listed_tools
from edge.wire.messages import Request
from edge.wire.pool import Cluster, Endpoint
from praxis_frozen import Frozen
from praxis_version import VERSION

if TYPE_CHECKING:
    import aiohttp

IMPLEMENTATION: Final = {"name": "praxis-edge", "version": VERSION}
_UNSUPPORTED: Final = (400, 404, 405, 501)  # as from a gateway that forwards only calls
_MAX_PAGES: Final = 100


class Listing(Frozen):
    """An MCP server's protocol version and tool definitions.

    `version` is None if the server agreed to no known version. `tools` is None if it refused to list them.
    """

    version: str | None
    tools: dict[str, Json] | None


async def list_tools(cluster: Cluster, request: Request) -> Listing:
    """Fetch an MCP server's protocol version and tools, using the target and headers of *request*.

    Raises OSError, ValueError or aiohttp's errors.
    """
    import aiohttp  # only gateways with MCP tools need an HTTP client

    healthy = [each for each in cluster.endpoints if each.healthy] or list(cluster.endpoints)
    *others, last = random.sample(healthy, min(len(healthy), cluster.caps.attempts))
    async with aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar(), auto_decompress=False) as http:
        for endpoint in others:
            with suppress(aiohttp.ClientConnectorError):
                return await _Client(http, cluster, endpoint, request).list_tools()
        return await _Client(http, cluster, last, request).list_tools()


class _Client:
    def __init__(
        self, http: aiohttp.ClientSession, cluster: Cluster, endpoint: Endpoint, request: Request
    ) -> None:
        self._http, self._tls = http, cluster.tls
        self._url = f"{'https' if cluster.tls else 'http'}://{endpoint}{request.target.decode()}"
        self._headers = {name.decode(): value.decode() for name, value in request.fields.items()} | {
            "host": cluster.authority,
            "accept": "application/json, text/event-stream",
            "accept-encoding": "identity",
        }
        self._session_id: str | None = None
        self._requests = self._bytes = 0

    async def list_tools(self) -> Listing:
        """Initialize the connection to the MCP server and list its tools.

        The server's session ID is not sent with the listing, so that a server is listed only if a client's
        stateless call can work too.
        """
        hello = {"protocolVersion": KNOWN_VERSIONS[-1], "capabilities": {}, "clientInfo": IMPLEMENTATION}
        result = (await self._call("initialize", hello)).get("result")
        agreed = result.get("protocolVersion") if isinstance(result, dict) else None
        if agreed in KNOWN_VERSIONS:
            self._headers["mcp-protocol-version"] = agreed
            async with self._send("POST", {"jsonrpc": "2.0", "method": "notifications/initialized"}):
                pass
        tools = await self._read_pages()
        if self._session_id is not None:
            self._headers["mcp-session-id"] = self._session_id
            async with self._send("DELETE", None):
                pass
            if tools is None:
                raise ValueError("the server needs sessions: make it stateless")
        return Listing(self._headers.get("mcp-protocol-version"), tools)

    async def _read_pages(self) -> dict[str, Json] | None:
        tools: dict[str, Json] = {}
        params: Json = {}
        for _ in range(_MAX_PAGES):
            response = await self._call("tools/list", params)
            page = listed_tools(response)
            if page is None:
                if not params:
                    return None
                raise ValueError("the server refused its own cursor")
            tools |= {tool["name"]: tool for tool in page if _is_valid(tool)}
            params = {"cursor": response["result"].get("nextCursor")}
            if not params["cursor"]:
                return tools
            if self._bytes > MAX_BYTES:
                break
        raise ValueError(f"the list has more than {_MAX_PAGES} pages or 4 MiB")

    async def _call(self, method: str, params: Json) -> Json:
        """Send a JSON-RPC request to the MCP server, and return its response.

        The result is empty for HTTP 400, 404, 405 or 501, which mean that the method is not supported. Raises
        ValueError for any other status but 200.
        """
        self._requests += 1
        message = {"jsonrpc": "2.0", "id": self._requests, "method": method, "params": params}
        async with self._send("POST", message) as reply:
            if reply.status in _UNSUPPORTED:
                return {}
            if reply.status != 200:
                raise ValueError(f"HTTP {reply.status} for {method}")
            if method == "initialize":
                self._session_id = reply.headers.get("mcp-session-id")
            reader, response = ResponseReader(is_stream=reply.content_type == "text/event-stream"), None
            while response is None:
                piece = await reply.content.readany()
                response = reader.feed(piece, last=not piece)
            self._bytes += reader.size
            return response

    def _send(self, method: str, message: Json | None) -> AbstractAsyncContextManager[aiohttp.ClientResponse]:
        return self._http.request(
            method,
            self._url,
            json=message,
            headers=self._headers,
            allow_redirects=False,
            ssl=self._tls.context() if self._tls else True,
            server_hostname=self._tls.server_name if self._tls else None,
        )


def _is_valid(tool: Json) -> bool:
    """Return whether a tool definition is valid JSON and has an input schema of type object.

    SDKs reject a whole list for one bad definition, which would hide the other servers' tools.
    """
    try:
        json.dumps(tool, allow_nan=False)
    except ValueError:
        return False
    schema = tool.get("inputSchema")
    return isinstance(schema, dict) and schema.get("type") == "object"
