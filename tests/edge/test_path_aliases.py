"""The other paths of the rerank API reach `/v1/rerank`, under its keys, limits and prices."""

import json

import pytest

from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import TwoHops, response
from tests.kit.backends import backend

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("path", [b"/rerank", b"/v2/rerank", b"/v1/reranking"]),
]

RANKED = response(200, b"content-type: application/json", body=b'{"usage":{"total_tokens":1000000}}')


@in_virtual_time
async def test_the_short_form_serves_an_alias(tmp_path, path):
    async with backend(RANKED) as server, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{server.port}", "spending": {"input_price": 1}}]
        await office.start(usd_per_day=1)
        assert (await office.ask(path=path, key="wrong")).status == 401
        assert (await office.ask(path=path)).status == 200
        assert json.loads((await office.get(b"/v1/spend")).body)["day"]["usd"] == 1
        assert (await office.ask(path=path)).status == 429
    assert [each.line for each in server.received] == [b"POST /v1/rerank HTTP/1.1"]


@pytest.mark.parametrize("allowed", ["the usual path", "the alias", "neither"])
async def test_a_provider_gateway_replaces_an_alias_unless_it_lists_it(tmp_path, path, allowed):
    listed = {"the usual path": b"/v1/rerank", "the alias": path, "neither": b"/v1/embeddings"}[allowed]
    async with TwoHops(tmp_path) as hops:
        server = await hops.add_provider(paths=[listed.decode()])
        await hops.start_edge()
        await hops.post(path=path)
    assert [each.line.split()[1] for each in server.received] == ([] if allowed == "neither" else [listed])


async def test_a_condition_on_the_usual_path_covers_an_alias(tmp_path, path):
    closed = {"filter": "static_response", "status": 403, "conditions": [{"when": {"path": "/v1/rerank"}}]}
    async with TwoHops(tmp_path) as hops:
        await hops.add_provider(paths=["/v1/rerank"])
        await hops.start_edge(before_route=[closed])
        assert (await hops.post(path=path)).status == 403
