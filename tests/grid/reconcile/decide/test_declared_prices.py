"""The rates at which gateways book an InferenceProvider's models, after gossip has carried its `spending`."""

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


def booked_rates(data, sent=""):
    """The rates at an edge, whose provider gateway may say that it has *sent* another name."""
    prices = model_prices(decode_capacities(data, "production", "provider-east", 0, NOW))
    hop = Upstream("api", "api:1", "mutual_tls", "api", provider_hop=True, prices=prices)
    rates = {}
    for (_, model), tariff in read_price_book(Options(), {}, [hop]).declared.items():
        booked, _ = tariff.prices_as_sent(sent)
        if booked.is_known:
            text = booked.rates(1, NOW).text
            rates[model] = (text.input, text.output, text.cache_read)
    return rates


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


REGIONAL = "https://eu.api.openai.com/v1"
VERTEX = "https://aiplatform.eu.rep.googleapis.com/v1"
LISTED_AS_PRO = {"listedAs": "gpt-5-pro"}


@pytest.mark.parametrize("where", ["model", "upstream_rewrite"])
@pytest.mark.parametrize(
    ("endpoint", "spending", "sent", "rates"),
    [
        pytest.param(OPENAI, {}, "gpt-4.1-mini", MINI, id="not the namesake's rates"),
        pytest.param(OPENAI, TYPED, "gpt-4.1-mini", (1, 2, 0.1), id="typed prices stay"),
        pytest.param(OPENAI, LISTED_AS_PRO, "gpt-4.1-mini", MINI, id="a listed name comes before listedAs"),
        pytest.param(OPENAI, LISTED_AS_PRO, "new", PRO, id="an unlisted one does not"),
        pytest.param(OPENAI, TYPED, "new", (1, 2, None), id="and gets no rate of the namesake"),
        pytest.param(AZURE, LISTED_AS_PRO, "gpt-4.1-mini", PRO, id="nor does a deployment's name"),
        pytest.param(RELAY, LISTED_AS_PRO, "gpt-4.1-mini", PRO, id="nor one at an unknown URL"),
        pytest.param(REGIONAL, {}, "gpt-5.4", (2.75, 16.5, 0.275), id="a regional host costs more"),
        pytest.param(REGIONAL, TYPED, "gpt-5.4", (1, 2, 0.275), id="but for typed prices"),
        pytest.param(REGIONAL, {}, "gpt-4.1-mini", MINI, id="and older models"),
        pytest.param(VERTEX, {}, "claude-haiku-4-5", (1.1, 5.5, 0.11), id="so does one of Vertex"),
    ],
)
def test_a_renamed_model_is_priced_by_the_name_that_is_sent(where, endpoint, spending, sent, rates):
    if where == "model":
        booked = booked_rates(gossip(endpoint, spending, [{"name": "gpt-4o", "model": sent}]))
    else:
        booked = booked_rates(gossip(endpoint, spending, ["gpt-4o"]), sent)
    assert booked == {"gpt-4o": rates}


def test_a_stored_price_for_several_models_gives_way_to_the_listing_of_each_name_that_is_sent():
    models = [{"name": "gpt-4", "model": "gpt-4.1-mini"}, {"name": "gpt-4o", "model": "new"}]
    assert booked_rates(gossip(OPENAI, TYPED, models)) == {"gpt-4": MINI, "gpt-4o": (1, 2, None)}
    assert booked_rates(gossip(OPENAI, TYPED, ["a", "b"]), "gpt-5-pro") == {"a": PRO, "b": PRO}
