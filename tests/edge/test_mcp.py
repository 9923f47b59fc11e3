"""MCP tool calls are authorized and routed by tool name, and tools are listed as their servers define them."""

import asyncio
import json
import subprocess
import sys
from contextlib import closing

import httpx2
import pytest
from hypothesis import given
from hypothesis import strategies as st
from mcp import Client, MCPError
from mcp.client.streamable_http import streamable_http_client

from edge.filters.grid_route import mcp_catalog
from edge.routing.mcp_response import MAX_BYTES, ResponseReader
from tests.edge.kit import raw_http
from tests.edge.kit.mcp_servers import JSON, calculator, scripted, tool
from tests.edge.kit.two_hops import TwoHops, response
from tests.grid.kit.gossiped_providers import announce
from tests.kit.overlays import candidate
from tests.kit.ports import dead_port

pytestmark = pytest.mark.slow

MCP = [{"filter": "mcp"}]
GRANTS = [{"filter": "model_authorization", "default": ["*"], "tools": {"acme": ["a*", "shared-model"]}}]
CALL = b'{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"add"}}'


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(mcp_catalog, "_TIMEOUT_S", 60)


async def rpc(hops, method, *headers, tenant=b"acme", **params):
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    reply = await hops.post(*headers, path=b"/mcp", body=body, tenant=tenant)
    return json.loads(reply.body).get("result", reply.status)


def offer(name, number, rank=0):
    return candidate(f"site-{number}", cluster=f"site-{number}", kind="mcp_tool", name=name, rank=rank)


@pytest.mark.parametrize("json_response", [True, False])
async def test_the_official_sdk_calls_a_tool_that_another_site_declared(tmp_path, json_response):
    async with calculator(json_response=json_response) as port, TwoHops(tmp_path) as hops:
        topology, _, control = announce(
            endpoint=f"http://127.0.0.1:{port}",
            routingClusterRef="site-0",
            tools=[{"name": "add"}, {"name": "hidden"}, {"name": "a-mistake"}],
        )
        await hops.add_gateway(dead_port(), filters=MCP, topology=topology)
        await hops.start_edge(
            first=MCP, before_route=GRANTS, candidates=json.loads(control.stored[0].text)["candidates"]
        )
        async with (
            httpx2.AsyncClient(headers={"x-api-key": "key-of-acme"}, trust_env=False, timeout=60) as http,
            Client(streamable_http_client(f"{hops.edge.url()}/mcp", http_client=http)) as client,
        ):
            async with Client(
                streamable_http_client(f"http://127.0.0.1:{port}/mcp", http_client=http)
            ) as direct:
                own = (await direct.list_tools()).tools[0]
            assert (await client.list_tools()).tools == [own]
            assert (own.description, own.input_schema["required"]) == ("Add two numbers.", ["a", "b"])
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


async def test_what_is_no_request_is_accepted_and_an_unknown_version_is_not(hops):
    for rest in (
        b'"id":1,"result":{}',
        b'"id":"a","error":{"code":1,"message":""}',
        b'"method":"notifications/x"',
    ):
        reply = await hops.post(path=b"/mcp", body=b'{"jsonrpc":"2.0",%b}' % rest)
        assert (reply.status, reply.body) == (202, b"")
    for version in (b"2026-07-28", b"1999-01-01", b"\xff"):
        assert await rpc(hops, "tools/call", b"MCP-Protocol-Version: " + version, name="add") == 400
    assert hops.tools.received == []


async def test_an_origin_needs_the_cors_filters_consent(hops):
    app = b"Origin: https://app.test"
    assert await rpc(hops, "ping", app) == 403
    cors = {"filter": "cors", "allow_origins": ["https://app.test"]}
    await hops.start_edge(first=[*MCP, cors], candidates=[offer("add", 1)])
    for origin in (b"Origin: https://other.test", b"Origin: null"):
        assert (await hops.post(origin, path=b"/mcp", body=CALL)).status == 403
    reply = await hops.post(app, path=b"/mcp", body=CALL)
    assert (reply.status, reply.fields[b"access-control-allow-origin"]) == (200, b"https://app.test")
    assert [b"origin" in each.fields for each in hops.tools.received] == [False]


async def test_no_version_is_promised_or_sent_that_a_server_lacks(tmp_path):
    async with TwoHops(tmp_path) as hops:
        old = await hops.add_backend(scripted(tool("add"), version="2025-06-18"))
        new = await hops.add_backend(scripted(tool("new")))
        grants = [{"filter": "model_authorization", "tools": {"acme": ["*"], "other": ["new"]}}]
        await hops.start_edge(first=MCP, before_route=grants, candidates=[offer("add", 0), offer("new", 1)])
        for name, server, sent in [("add", old, b"2025-06-18"), ("new", new, b"2025-11-25")]:
            assert await rpc(hops, "tools/call", b"MCP-Protocol-Version: 2025-11-25", name=name) == {}
            assert server.received[-1].fields[b"mcp-protocol-version"] == sent
        for tenant, asked, agreed in [
            (b"acme", "2025-11-25", "2025-06-18"),
            (b"acme", "2025-03-26", "2025-03-26"),
            (b"other", "2025-11-25", "2025-11-25"),
            (b"other", "2099-01-01", "2025-11-25"),
        ]:
            assert (await rpc(hops, "initialize", tenant=tenant, protocolVersion=asked))[
                "protocolVersion"
            ] == agreed


async def test_a_list_is_fetched_once_with_the_credential_and_survives_bad_servers(tmp_path, caplog):
    (tmp_path / "token").write_text("secret")
    inject = {
        "filter": "credential_inject",
        "credentials": [{"name": "t", "file": str(tmp_path / "token"), "clusters": ["site-0"]}],
    }
    listed = [tool("a", description="é", annotations={"readOnlyHint": True}), tool("b")]
    async with TwoHops(tmp_path) as hops, calculator(stateless_http=False) as stateful:
        good = await hops.add_backend(scripted(*listed, {"name": "invalid"}, tool("undeclared")))
        await hops.add_backend(response(400))
        await hops.add_backend(response(200, JSON, body=b"[" * 5000))
        await hops.add_backend(endpoints=[f"127.0.0.1:{stateful}"])
        await hops.add_backend(endpoints=[f"127.0.0.1:{dead_port()}"])
        offers = [("b", 4), ("a", 0), ("b", 0), ("invalid", 0), ("calls-only", 1), ("garbage", 2), ("add", 3)]
        await hops.start_edge(
            first=MCP, filters=[inject], candidates=[offer(*each, rank) for rank, each in enumerate(offers)]
        )
        expected = {"tools": [*listed, {"name": "calls-only", "inputSchema": {"type": "object"}}]}
        assert (
            await asyncio.gather(*(rpc(hops, "tools/list", b"X-Client: 1") for _ in range(3)))
            == [expected] * 3
        )
        assert [(each.fields[b"authorization"], b"x-client" in each.fields) for each in good.received] == [
            (b"Bearer secret", False)
        ] * 6
        assert any("needs sessions" in getattr(record, "reason", "") for record in caplog.records)


async def test_tools_are_fetched_for_a_request_whose_body_arrives_after_a_reload(tmp_path):
    body = b'{"jsonrpc":"2.0","id":1,"method":"tools/list"}'
    headers = b"Authorization: Bearer key-of-acme", b"Expect: 100-continue", b"Connection: close"
    async with TwoHops(tmp_path) as hops:
        await hops.add_backend(scripted(tool("a", description="from the server")))
        await hops.start_edge(first=MCP, candidates=[offer("a", 0)])
        reader, writer = await asyncio.open_connection("127.0.0.1", hops.edge.port())
        with closing(writer):
            writer.write(raw_http.post(body, b"/mcp", *headers).removesuffix(body))
            assert b" 100 " in await reader.readuntil(b"\r\n\r\n")
            config = json.loads(hops.edge.file.read_text())
            config["filter_chains"][0]["filters"].insert(0, {"filter": "timeout", "timeout_ms": 60_000})
            hops.edge.file.write_text(json.dumps(config))
            await hops.edge.reloader.reload()
            writer.write(body)
            assert b"from the server" in await reader.read()


async def test_definitions_follow_their_server_and_outlast_its_hang(tmp_path, monkeypatch):
    monkeypatch.setattr(mcp_catalog, "_FRESH_S", 0)
    monkeypatch.setattr(mcp_catalog, "_RETRY_S", 0)
    async with TwoHops(tmp_path) as hops:
        server = await hops.add_backend(response(503))
        await hops.start_edge(first=MCP, candidates=[offer("a", 0)])
        assert await rpc(hops, "tools/list") == 503
        for title in ("first", "second"):
            server.answer = scripted(tool("a", title=title))
            assert await rpc(hops, "tools/list") == {"tools": [tool("a", title=title)]}
        server.answer = lambda _, wire: wire.until_closed()
        monkeypatch.setattr(mcp_catalog, "_TIMEOUT_S", 0.05)
        assert await rpc(hops, "tools/list") == {"tools": [tool("a", title="second")]}


async def test_each_tool_behind_one_provider_gateway_is_described_by_its_own_server(tmp_path):
    async with TwoHops(tmp_path) as hops:
        first = await hops.add_backend(scripted(tool("a"), tool("b", title="undeclared here"), tool("c")))
        await hops.add_backend(scripted(tool("b")))
        backends, hops.clusters = hops.clusters, []
        routes = [
            {
                "candidate": {"kind": "mcp_tool", "name": name, "site": "site-0", "cluster": "site-0"},
                "model": name,
                "paths": ["/mcp"],
                "cluster": cluster,
            }
            for name, cluster in [("a", "site-0"), ("b", "site-1"), ("c", "site-0")]
        ]
        await hops.add_gateway(dead_port(), filters=MCP, routes=routes, clusters=backends)
        await hops.start_edge(first=MCP, candidates=[offer(name, 0) for name in "abc"])
        assert await rpc(hops, "tools/list") == {"tools": [tool(name) for name in "abc"]}
        assert sum(b'"initialize"' in each.body for each in first.received) == 1


@given(st.sets(st.integers(1, 120)), st.sampled_from([b"\n", b"\r\n", b"\r"]))
def test_a_response_is_found_in_a_stream_wherever_it_is_split(cuts, newline):
    stream = b'id: 1\ndata:\n\n: ping\n\ndata: {"method":"log"}\n\nevent: message\ndata: {"id":1,\ndata: "result":{}}\n\n: more\n'
    stream, reader, ends = stream.replace(b"\n", newline), ResponseReader(is_stream=True), sorted(cuts)
    found = [reader.feed(stream[a:b], last=False) for a, b in zip([0, *ends], [*ends, None], strict=True)]
    assert [each for each in found if each] == [{"id": 1, "result": {}}]


def test_a_response_is_bounded():
    with pytest.raises(ValueError, match="4 MiB"):
        ResponseReader(is_stream=False).feed(bytes(MAX_BYTES + 1), last=False)


def test_the_client_that_lists_tools_is_loaded_with_the_filter():
    code = """
import sys
from edge.filters.mcp.filter import Mcp
Mcp.build(Mcp.config(), None)
print("aiohttp" in sys.modules)
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "True\n"
