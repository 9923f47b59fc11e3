"""The rates at which gateways book an InferenceProvider's models, after gossip has carried its `spending`."""

import msgspec
import pytest

from edge.filters.usage.options import Options
from edge.filters.usage.tariffs import read_price_book
from grid.contract.topology import Upstream
from grid.mesh.state_codec import decode_capacities, encode_capacities
from grid.reconcile.decide.topology.clusters import model_prices
from tests.grid.kit.observed_states import NOW, lab, settle, with_provider
from tests.grid.kit.resources import provider

OPENAI, RELAY, AZURE = "https://api.openai.com/v1", "https://relay.example.com", "https://a.openai.azure.com"
TYPED, FREE = {"inputPrice": 1, "outputPrice": 2}, {"inputPrice": 0, "outputPrice": 0}
MINI, PRO = (0.4, 1.6, 0.1), (15, 120, None)


def gossip(endpoint, spending, models, **spec):
    models = [each if isinstance(each, dict) else {"name": each} for each in models]
    api = provider(
        "vendor", backendKind="api_provider", endpoint=endpoint, spending=spending, models=models, **spec
    )
    _, decision = settle(with_provider(lab(site="provider-east"), api))
    return encode_capacities(decision.published, NOW)


def booked_rates(data):
    prices = model_prices(decode_capacities(data, "production", "provider-east", 0, NOW))
    book = read_price_book(Options(), {}, [Upstream("api", "api:1", "plaintext", prices=prices)])
    texts = {model: tariff.prices.rates(1, NOW).text for (_, model), tariff in book.declared.items()}
    return {model: (text.input, text.output, text.cache_read) for model, text in texts.items()}


@pytest.mark.parametrize(
    ("endpoint", "spending", "rates"),
    [
        pytest.param(OPENAI, {}, {"gpt-4.1-mini": MINI}, id="listed"),
        pytest.param(OPENAI, TYPED, {"gpt-4.1-mini": (1, 2, 0.1)}, id="one model has the typed prices"),
        pytest.param(OPENAI, TYPED, {"gpt-4.1-mini": MINI, "gpt-5-pro": PRO, "chat": (1, 2, None)}, id="of several, only the unlisted"),
        pytest.param(OPENAI, FREE, {"gpt-4.1-mini": (0, 0, None), "gpt-5-pro": (0, 0, None)}, id="free"),
        pytest.param(OPENAI, {}, {"gpt-5-pro": PRO, "chat": None}, id="no price is made up"),
        pytest.param(OPENAI, {"listedAs": "gpt-4.1-mini"}, {"chat": MINI}, id="another name"),
        pytest.param(RELAY, TYPED, {"gpt-4.1-mini": (1, 2, None), "gpt-5-pro": (1, 2, None)}, id="an unknown URL"),
        pytest.param(RELAY, {}, {"gpt-4.1-mini": None}, id="gets no listed price"),
        pytest.param(RELAY, {"listedAs": "gpt-4.1-mini"}, {"chat": MINI}, id="unless it asks"),
        pytest.param(AZURE, {}, {"gpt-4.1-mini": None}, id="nor does a deployment by its name"),
    ],
)  # fmt: skip
def test_the_rates_of_each_model(endpoint, spending, rates):
    assert booked_rates(gossip(endpoint, spending, rates)) == {
        name: each for name, each in rates.items() if each
    }


def test_a_models_own_prices_come_first_and_discovery_counts_as_several_models():
    own = {"name": "gpt-4.1-mini", "prices": {"outputPrice": 7}}
    assert booked_rates(gossip(OPENAI, TYPED, [own, "gpt-5-pro"])) == {
        "gpt-4.1-mini": (0.4, 7, 0.1),
        "gpt-5-pro": PRO,
    }
    assert booked_rates(gossip(OPENAI, TYPED, ["gpt-5-pro"], modelDiscovery={})) == {"gpt-5-pro": PRO}


def test_the_list_that_the_last_release_reads_has_no_price_missing():
    (record,) = msgspec.msgpack.decode(gossip(OPENAI, {}, ["gpt-5-pro", {"name": "chat", "prices": TYPED}]))
    assert [row[:3] for row in record[28]] == [["chat", 1, 2]]
