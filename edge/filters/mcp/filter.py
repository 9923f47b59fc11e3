"""Parse a JSON-RPC message sent to the MCP endpoint (Streamable HTTP), for authorization and routing."""

from importlib import import_module
from typing import ClassVar, Final

import msgspec

from edge.chain import Exchange, McpMessage, Request, Response, Traits, refuse
from edge.config.paths import normalise
from edge.filters.context import FilterContext
from edge.filters.json_object import read_members, read_value
from edge.filters.json_size import check_member_count
from edge.filters.mcp.options import Options
from grid.contract.overlay import is_identifier

_INVALID: Final = "The body must be one JSON-RPC 2.0 message, and tools/call needs an id and params.name."


class Mcp:
    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"MCP message"}))

    def __init__(self, options: Options) -> None:
        self._path = options.path.encode()
        self._rejects = options.on_invalid == "reject"

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> Mcp:
        import_module("aiohttp")  # `grid_route` lists tools with it, and no request may wait for an import
        return cls(options)

    def on_body(self, exchange: Exchange) -> Response | None:
        request = exchange.request
        if normalise(request.path).rstrip(b"/").lower() != self._path.rstrip(b"/").lower():
            return None
        if b"origin" in request.fields:
            # MCP requires servers to check the Origin header, because a web page could otherwise reach a
            # local endpoint through DNS rebinding.
            if exchange.allowed_origin is None and exchange.identity is None:
                return refuse(
                    exchange, 403, "origin_not_allowed", "Requests from this origin are not allowed."
                )
            if exchange.allowed_origin is not None:
                # The upstream MCP server checks Origin too, and does not know which origins this gateway
                # allows.
                del request.fields[b"origin"]
        # In MCP, GET listens to a session and DELETE ends one. This endpoint is stateless and has no
        # sessions.
        if request.method != b"POST":
            return refuse(exchange, 405, "method_not_allowed", fields=((b"allow", b"POST"),))
        try:
            exchange.mcp = _read_message(request, self._path)
        except ValueError, RecursionError:
            return refuse(exchange, 400, "invalid_body", _INVALID) if self._rejects else None
        request.set_target(self._path + request.target[len(request.path) :])
        return None


def _read_message(request: Request, path: bytes) -> McpMessage:
    """Parse the request body as an MCP JSON-RPC message. Raises ValueError or RecursionError.

    The body is replaced with a new encoding, so that the server cannot read a duplicate key differently.
    """
    check_member_count(request.body)
    members = read_members(request.body)
    method, id_ = read_value(members, "method"), read_value(members, "id")
    if read_value(members, "jsonrpc") != "2.0":
        raise ValueError("not JSON-RPC")
    if "method" not in members and ("result" in members) != ("error" in members):
        request.body = msgspec.json.encode(members)
        return McpMessage("", None, path=path)
    if not isinstance(method, str):
        raise ValueError("not a JSON-RPC request")
    if id_ is not None and not isinstance(id_, (str, int)):
        raise ValueError("invalid id")
    params = {} if read_value(members, "params") is None else read_members(members["params"])
    tool = None
    if method == "tools/call":
        name = read_value(params, "name")
        if id_ is None or not isinstance(name, str) or not is_identifier(name):
            raise ValueError("invalid tool call")
        tool = name
    request.body = msgspec.json.encode({**members, "params": params} if params else members)
    version = read_value(params, "protocolVersion")
    return McpMessage(method, id_, tool, version if isinstance(version, str) else None, path=path)
