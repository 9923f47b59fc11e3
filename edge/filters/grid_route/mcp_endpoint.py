"""The edge's MCP endpoint: one stateless MCP server that offers the tools of all upstream MCP servers.

Tool definitions are passed on as the upstream servers give them.
"""

import asyncio
import json
from collections.abc import Iterable
from functools import partial
from typing import Final

from edge.chain import WAIT, Chain, Exchange, McpMessage, Request, Response
from edge.filters.grid_route.balanced import start_failover
from edge.filters.grid_route.mcp_catalog import ToolCatalog
from edge.filters.grid_route.mcp_client import IMPLEMENTATION, Listing, list_tools
from edge.filters.grid_route.models_endpoint import AllowedModels
from edge.filters.grid_route.refusals import refusal
from edge.filters.grid_route.state import RoutingState
from edge.filters.grid_route.targets import CANDIDATE, GRID, REQUEST_ID, REVISION
from edge.routing.coverage import routable
from edge.routing.decision import Reason
from edge.routing.eligibility import open_to_existing, resident
from edge.routing.mcp_message import KNOWN_VERSIONS
from edge.routing.mcp_response import Json
from edge.routing.placement import Session
from edge.routing.snapshot import Snapshot
from edge.wire.handler import Peer
from grid.contract.names import MCP_TOOL
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

_VERSION: Final = b"mcp-protocol-version"
_OFFERED: Final = KNOWN_VERSIONS[1:]  # Streamable HTTP began with the second
_FORWARDING: Final = ("headers", "credential_inject", "upstream_rewrite", "load_balancer")
_INVALID_REQUEST: Final = -32600
_METHOD_NOT_FOUND: Final = -32601
_INVALID_PARAMS: Final = -32602


class McpEndpoint(Frozen):
    """Handles grid_route's MCP requests: routes tool calls, and answers the other methods itself."""

    routing: RoutingState
    catalog: ToolCatalog

    def route(
        self, exchange: Exchange, message: McpMessage, snapshot: Snapshot, session: Session | None
    ) -> Response | None:
        """Handle an MCP message: route a tool call to its server, and answer other methods locally.

        Returns None for a routed call, or else a response. Returns WAIT if tool definitions or protocol
        versions must first be fetched from the upstream servers.
        """
        sent = exchange.request.fields.get(_VERSION)
        if (
            sent is not None
            and sent.decode("latin-1") not in KNOWN_VERSIONS
            and message.method != "initialize"
        ):
            # Not error -32022, so that a client of 2026-07-28 falls back to `initialize`.
            exchange.refusal = "unsupported_protocol_version"
            why = f"Unsupported protocol version. Supported versions: {', '.join(_OFFERED)}"
            return _error(message, _INVALID_REQUEST, why, status=400)
        if message.id is None:
            return Response(202)
        if not self.routing.serves(snapshot):
            return refusal(exchange, Reason.EXPIRED)
        names: Iterable[str] = ()
        if message.method in ("initialize", "tools/list"):
            granted = None if message.allowed_tools is None else AllowedModels(message.allowed_tools)
            names = routable(snapshot, granted, self.routing.rules.policy, MCP_TOOL)
        elif message.tool is not None and sent is not None and (MCP_TOOL, message.tool) in snapshot.routes:
            names = (message.tool,)
        sites = self.routing.rules.policy.sites
        candidates = [
            each
            for name in names
            for each in open_to_existing(resident(snapshot.routes[MCP_TOOL, name].candidates, sites))
        ]
        self.catalog.refresh(candidates, self.routing.hops, partial(self._ask, exchange, snapshot))
        tools = [self.catalog[each] for each in candidates]
        # Only `tools/list` waits for a refresh. Other methods need just the protocol version, which rarely
        # changes, so they wait only for a server that has never been asked.
        is_list = message.method == "tools/list"
        fetches = {tool.fetch for tool in tools if tool.fetch is not None and (is_list or not tool.was_asked)}
        answer = partial(self._answer, exchange, message, snapshot, session, candidates)
        if not fetches:
            return answer()
        asyncio.gather(*fetches, return_exceptions=True).add_done_callback(lambda _: exchange.resume(answer))
        return WAIT

    def _answer(
        self,
        exchange: Exchange,
        message: McpMessage,
        snapshot: Snapshot,
        session: Session | None,
        candidates: list[Candidate],
    ) -> Response | None:
        if message.tool is not None:
            fields = exchange.request.fields
            if _VERSION in fields:
                fields[_VERSION] = self._common_version(fields[_VERSION].decode(), candidates).encode()
            reason = start_failover(self.routing, exchange, message.tool, snapshot, session).begin()
            # An unknown tool gets a JSON-RPC error, because an MCP client takes HTTP 404 to mean that its
            # session has ended.
            if reason is Reason.UNKNOWN:
                exchange.refusal = "tool_not_found"
                return _error(message, _INVALID_PARAMS, f"Unknown tool: {message.tool}")
            return None if reason is None else refusal(exchange, reason)
        match message.method:
            case "initialize":
                wanted = message.version if message.version in _OFFERED else _OFFERED[-1]
                agreed = max(self._common_version(wanted, candidates), _OFFERED[0])
                result = {
                    "protocolVersion": agreed,
                    "capabilities": {"tools": {}},
                    "serverInfo": IMPLEMENTATION,
                }
                return _json_rpc(message, 200, result=result)
            case "ping":
                return _json_rpc(message, 200, result={})
            case "tools/list":
                return self._list(exchange, message, candidates)
            case _:
                return _error(message, _METHOD_NOT_FOUND, "Method not found")

    def _common_version(self, wanted: str, candidates: list[Candidate]) -> str:
        """Return the oldest of *wanted* and the candidates' MCP versions, so that failover keeps working."""
        return min([wanted, *(self.catalog[each].version or wanted for each in candidates)])

    def _list(self, exchange: Exchange, message: McpMessage, candidates: list[Candidate]) -> Response:
        """Answer MCP's `tools/list`, taking each tool's definition from the first candidate that has one.

        If there are candidates but none of their servers has ever answered, this returns 503, because clients
        would keep an empty list for good.
        """
        if candidates and not any(self.catalog[each].has_answered for each in candidates):
            return refusal(exchange, Reason.CLOSED)
        definitions: dict[str, Json] = {}
        for each in candidates:
            definition = self.catalog[each].definition
            if definition is not None:
                definitions.setdefault(each.name, definition)
        return _json_rpc(message, 200, result={"tools": list(definitions.values())})

    async def _ask(self, client: Exchange, snapshot: Snapshot, candidate: Candidate) -> Listing:
        """Fetch a candidate's tool list through the same forwarding filters as a tool call.

        The client's headers are left out, because all tenants share the answer.
        """
        routing, request = self.routing, Request(client.mcp.path if client.mcp else b"/")
        request.method, target = b"POST", routing.target(snapshot, candidate)
        steps = client.configuration.steps if isinstance(client.configuration, Chain) else ()
        chain = Chain(step for step in steps if step.name in _FORWARDING)
        own = Exchange(chain, request, Peer(""), routing.now)
        own.cluster, own.credential = target.cluster, target.credential
        if target.is_hop:
            request.fields[CANDIDATE], request.fields[GRID] = target.candidate_header, target.grid
            request.fields[REQUEST_ID], request.fields[REVISION] = routing.new_id().encode(), target.revision
        upstream = own.on_head() or own.on_body()
        if isinstance(upstream, Response):
            raise ValueError(own.refusal)
        return await list_tools(upstream, request)


def _error(message: McpMessage, code: int, why: str, status: int = 200) -> Response:
    return _json_rpc(message, status, error={"code": code, "message": why})


def _json_rpc(message: McpMessage, status: int, **outcome: object) -> Response:
    body = json.dumps({"jsonrpc": "2.0", "id": message.id, **outcome}).encode()
    return Response(status, body, ((b"content-type", b"application/json"), (b"cache-control", b"no-store")))
