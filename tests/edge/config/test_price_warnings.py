"""The warnings of `-t` and of the start about valid prices that lead to a surprise."""

import json

import pytest

from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.two_hops import MODEL_FILTER

PRICES = {"input_price": 1, "output_price": 2}


def warnings(folder, config):
    return "\n".join(map(str, built(write(folder, json.dumps(config))).loaded.warnings))


@pytest.mark.parametrize(
    ("model", "spending", "warns"),
    [
        pytest.param("in-house", {"input_price": 1}, True, id="only an input price"),
        pytest.param("in-house", {"input_price": 1, "output_price": 0}, False, id="silenced"),
        pytest.param("in-house", PRICES, False, id="both prices"),
        pytest.param("gpt-4o", {"input_price": 1}, False, id="a published output price"),
    ],
)
def test_a_missing_output_price(tmp_path, model, spending, warns):
    entry = {"name": model, "servers": ["http://a"], "fallback": {"url": "http://b", "spending": spending}}
    text = warnings(tmp_path, {"models": [entry]})
    assert bool(text) == warns
    assert ("models[0].fallback" in text and "`output_price: 0` silences" in text) == warns


@pytest.mark.parametrize(
    ("options", "warns"),
    [
        pytest.param({"paid": {"m": PRICES}}, True, id="a paid API"),
        pytest.param({"upstreams": [{"cluster": "a", "model": "m", "spending": PRICES}]}, True, id="a price"),
        pytest.param({"paid": {"m": PRICES}, "allow_background": False}, False, id="refused"),
        pytest.param({"paid": {"m": PRICES}, "allow_background": True}, False, id="accepted"),
        pytest.param({"paid": {"m": PRICES | {"output_price": 0}}}, False, id="free output"),
        pytest.param({}, False, id="no prices"),
    ],
)
def test_the_charge_for_a_background_response(tmp_path, options, warns):
    filters = [
        MODEL_FILTER,
        {
            "filter": "grid_route",
            "local_site": "s",
            "candidates": [{"name": "m", "site": "s", "cluster": "a"}],
        },
        {"filter": "usage", "file": "usage.db", **options},
        {"filter": "load_balancer"},
    ]
    config = {
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [{"name": "a", "endpoints": ["127.0.0.1:1"]}],
    }
    assert ("allow_background: false" in warnings(tmp_path, config)) == warns
