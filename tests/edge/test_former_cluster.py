"""A hand-written edge keeps its route, price and cap when a paid API gets a cluster of its own."""

import json

import pytest

from edge.money.storage.usage_file import read_totals
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import USAGE, now
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.kit.overlays import candidate, current, put

pytestmark = pytest.mark.slow

OLD, NEW = "gateway-east", "gateway-east-vendor"
API = {"cluster": NEW, "external": True, "former_cluster": OLD}
OWN = {"cluster": OLD, "external": False, "api_clusters": [NEW]}


@pytest.mark.parametrize(
    ("route", "clusters", "prices", "price"),
    [
        pytest.param(API, [OLD, NEW], {OLD: 1}, 1, id="the price follows the API"),
        pytest.param(API, [OLD], {OLD: 1}, 1, id="also at an edge that lacks its cluster"),
        pytest.param(OWN, [OLD], {OLD: 1}, 0, id="and leaves the own server"),
        pytest.param(OWN | {"api_clusters": []}, [OLD], {OLD: 1}, 1, id="unless there is no API"),
        pytest.param(API, [OLD, NEW], {OLD: 1, NEW: 2}, 2, id="the API's own price wins"),
        pytest.param(OWN, [OLD, NEW], {OLD: 1, NEW: 2}, 1, id="and the server then keeps the other"),
    ],
)
@in_virtual_time
async def test_who_has_the_price_of_the_sites_cluster(tmp_path, route, clusters, prices, price):
    put(tmp_path / "overlay.json", current([candidate(name="llama", **route)]))
    upstreams = [
        {"cluster": name, "model": "llama", "spending": {"input_price": usd, "output_price": usd}}
        for name, usd in prices.items()
    ]
    filters = [
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {"filter": "grid_route", "overlay_file": "overlay.json"},
        {"filter": "usage", "file": "usage.db", "upstreams": upstreams},
        {"filter": "load_balancer"},
    ]
    async with Office(tmp_path) as office:
        server = await office.server()
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": name, "endpoints": [f"127.0.0.1:{server.port}"]} for name in clusters],
        }
        office.port = (await office.enter_async_context(edge(tmp_path, json.dumps(config), now=now))).port()
        assert (await office.ask()).status == 200
    (row,) = read_totals(tmp_path / "usage.db").values()
    assert row.usd == pytest.approx(price * sum(USAGE.values()) / 1e6)
