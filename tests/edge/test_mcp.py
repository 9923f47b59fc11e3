"""MCP tool calls are authorized and routed by tool name."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager

import httpx2
import pytest
import uvicorn
from mcp import Client, MCPError
from mcp.client.streamable_http import streamable_http_client
from mcp.server.mcpserver import MCPServer

from tests.kit.capabilities import announce
from tests.kit.overlays import candidate
from tests.kit.ports import dead_port
from tests.kit.two_hops import TwoHops

MCP = [{"filter": "mcp"}]
GRANTS = [{"filter": "model_authorization", "default": ["*"], "tools": {"acme": ["a*", "shared-model"]}}]
CALL = b'{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"add"}}'


@asynccontextmanager
async def calculator():
    tools = MCPServer("calculator")

    @tools.tool()
    def add(a: int, b: int) -> int:
        return a + b

    app = tools.streamable_http_app(stateless_http=True, json_response=True)
    server = uvicorn.Server(uvicorn.Config(app, log_config=None, ws="none"))
    with socket.create_server(("127.0.0.1", 0)) as listening:
        serving = asyncio.ensure_future(server.serve([listening]))
        try:
            yield listening.getsockname()[1]
        finally:
            server.should_exit = True
            await serving


async def test_the_official_sdk_calls_a_tool_that_another_site_declared(tmp_path):
    async with calculator() as port, TwoHops(tmp_path) as hops:
        topology, _, control = announce(
            endpoint=f"http://127.0.0.1:{port}",
            routingClusterRef="site-0",
            tools=[{"name": "add"}, {"name": "hidden"}],
        )
        await hops.add_gateway(dead_port(), filters=MCP, topology=topology)
        await hops.start_edge(
            first=MCP, before_route=GRANTS, candidates=json.loads(control.stored[0].text)["candidates"]
        )
        async with (
            httpx2.AsyncClient(headers={"x-api-key": "key-of-acme"}, trust_env=False, timeout=60) as http,
            Client(streamable_http_client(f"{hops.edge.url()}/mcp", http_client=http)) as client,
        ):
            assert [tool.name for tool in (await client.list_tools()).tools] == ["add"]
            assert (await client.call_tool("add", {"a": 2, "b": 3})).content[0].text == "5"
            with pytest.raises(MCPError, match="Unknown tool: absent"):
                await client.call_tool("absent")


@pytest.fixture
async def hops(tmp_path):
    async with TwoHops(tmp_path) as hops:
        hops.models, hops.tools = await hops.add_backend(), await hops.add_backend()
        await hops.add_backend(endpoints=[f"127.0.0.1:{dead_port()}"])
        tools = [
            candidate(site, cluster=site, kind="mcp_tool", name=name, rank=rank)
            for rank, (name, site) in enumerate(
                [("add", "site-2"), ("add", "site-1"), ("shared-model", "site-1")]
            )
        ]
        await hops.start_edge(
            first=MCP, before_route=GRANTS, candidates=[candidate(cluster="site-0"), *tools]
        )
        yield hops


async def test_a_call_fails_over_and_the_server_reads_the_authorized_name(hops):
    await hops.post(path=b"/mcp/", body=CALL.replace(b'"name"', b'"name":"hidden","name"'))
    assert [(each.line, each.body) for each in hops.tools.received] == [(b"POST /mcp HTTP/1.1", CALL)]


async def test_a_tool_and_a_model_may_share_a_name(hops):
    for _ in range(2):
        await hops.post(path=b"/mcp", body=CALL.replace(b"add", b"shared-model"))
        await hops.post()
    assert (len(hops.models.received), len(hops.tools.received)) == (2, 2)


async def test_rejected_calls_reach_no_server(hops):
    for body, status in [
        (CALL.replace(b"add", b"hidden"), 403),
        (CALL.replace(b'"name"', b'"Name":"hidden","name"'), 400),
        (CALL.replace(b'"id"', b'"PARAMS":{},"id"'), 400),
        (CALL.replace(b'"add"', b"7"), 400),
        (CALL.replace(b"add", rb"a\ud83d"), 400),
        (CALL.replace(b'"id":1,', b""), 400),
        (CALL.replace(b'{"name":"add"}', b"[]"), 400),
        (b"[" + CALL + b"]", 400),
        (b'{"model":"shared-model"}', 400),
        (b"\xff", 400),
        (b"", 400),
    ]:
        assert (await hops.post(path=b"/mcp", body=body)).status == status, body
    assert (await hops.post(path=b"/mcp", body=CALL, tenant=b"other")).status == 403
    assert hops.tools.received == hops.models.received == []
