"""The warnings of `-t` and of the start about valid prices that lead to a surprise."""

import json

import pytest

from edge.config.problems import ConfigRejected
from tests.edge.kit.in_process_gateway import built, write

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


@pytest.mark.parametrize(("price", "advice"), [("2.5", "without quotes"), ("cheap", "a valid number")])
def test_a_price_that_is_text(tmp_path, price, advice):
    fallback = {"url": "http://b", "spending": {"input_price": 1, "output_price": price}}
    with pytest.raises(ConfigRejected, match=advice):
        warnings(tmp_path, {"models": [{"name": "m", "servers": ["http://a"], "fallback": fallback}]})
