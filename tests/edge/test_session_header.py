"""A session's ID reaches other gateways, but no model server."""

import json

import httpx
import pytest

from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.two_hops import TwoHops
from tests.kit.backends import OK, backend

MODEL = {"filter": "json_body_field", "field": "model", "header": "X-Model"}
ROUTER = {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "gpu"}]}
CANDIDATE = {"kind": "inference_model", "name": "m", "site": "east", "cluster": "gpu"}
GRID = {"filter": "grid_route", "local_site": "east", "candidates": [CANDIDATE]}


@pytest.mark.parametrize(
    ("filters", "is_sent"),
    [([MODEL, GRID], False), ([MODEL, ROUTER], False), ([ROUTER], True)],
    ids=["without affinity", "a router of models", "a proxy in front of gateways"],
)
async def test_one_hop(tmp_path, filters, is_sent):
    async with backend() as server, httpx.AsyncClient(trust_env=False, verify=False) as client:
        cluster = {"name": "gpu", "endpoints": [f"127.0.0.1:{server.port}"]}
        chain = {"name": "main", "filters": [*filters, {"filter": "load_balancer", "clusters": [cluster]}]}
        listener = {"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}
        async with edge(tmp_path, json.dumps({"listeners": [listener], "filter_chains": [chain]})) as gateway:
            url = f"{gateway.url()}/v1/chat/completions"
            await client.post(url, json={"model": "m"}, headers={"X-Praxis-Session-ID": "one"})
    assert (b"x-praxis-session-id" in server.received[0].fields) is is_sent


async def test_behind_a_provider_gateway(tmp_path):
    async with TwoHops(tmp_path) as hops:
        server = await hops.add_provider(OK)
        await hops.start_edge()
        await hops.post(b"X-Praxis-Session-ID: one")
    assert b"x-praxis-session-id" not in server.received[0].fields
