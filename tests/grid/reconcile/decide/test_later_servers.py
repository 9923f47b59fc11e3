"""The clusters and prices of several servers of one model at a site, and of a vendor that is called remote."""

from dataclasses import replace

import pytest

from grid.crd.provider import read_provider
from grid.mesh.state_codec import decode_capacities, encode_capacities
from grid.reconcile.decide.providers import evaluate_providers
from grid.reconcile.observed_state import DiscoveredModels
from tests.grid.kit.observed_states import lab, settle, with_provider
from tests.grid.kit.resources import provider

EAST = "provider-east"
SHARED = f"gateway-{EAST}"
GENERATED = {"providerGateway": {"name": "provider-gateway", "namespace": "grid-system"}}


def site_with(*providers, spec=GENERATED):
    return with_provider(lab(spec=spec, site=EAST), *providers)


def offered(world):
    return {state.provider.metadata.name: state.capacities[0] for state in evaluate_providers(world)}


def clusters(world):
    return {name: capacity.cluster for name, capacity in offered(world).items()}


def test_only_the_later_servers_of_a_model_get_clusters_of_their_own():
    providers = provider("b", "chat"), provider("a", "chat"), provider("c", "other")
    assert clusters(site_with(*providers)) == {"a": SHARED, "b": f"{SHARED}-b", "c": SHARED}
    assert set(clusters(site_with(*providers, spec={})).values()) == {SHARED}


def test_a_server_keeps_its_cluster_when_others_come_and_go():
    world, _ = settle(site_with(provider("gpu", "chat")))
    world, _ = settle(replace(world, providers=(read_provider(provider("canary", "chat")), *world.providers)))
    assert clusters(world) == {"gpu": SHARED, "canary": f"{SHARED}-canary"}
    assert clusters(replace(world, providers=world.providers[:1])) == {"canary": f"{SHARED}-canary"}


def test_an_edit_does_not_take_a_model_from_its_holder():
    world, _ = settle(site_with(provider("a", "other"), provider("b", "chat")))
    edited = read_provider(provider("a", "other", "chat", generation=2)).model_copy(
        update={"status": world.providers[0].status}
    )
    assert clusters(replace(world, providers=(edited, world.providers[1]))) == {
        "a": f"{SHARED}-a",
        "b": SHARED,
    }


def test_a_server_that_discovers_anothers_model_gets_a_cluster_of_its_own():
    def discover(world, **models):
        return replace(world, discovered={name: DiscoveredModels(each) for name, each in models.items()})

    world = site_with(*(provider(name, models=[], modelDiscovery={"openAiModels": {}}) for name in "ab"))
    world, _ = settle(discover(world, a=("other",), b=("chat",)))
    assert clusters(world) == {"a": SHARED, "b": SHARED}
    world, _ = settle(discover(world, a=("chat", "other"), b=("chat",)))
    assert clusters(world) == {"a": f"{SHARED}-a", "b": SHARED}


def test_a_later_server_has_the_first_ones_price_unless_it_states_another():
    def priced(usd):
        return {"spending": {"inputPrice": usd, "outputPrice": usd}}

    found = offered(
        site_with(
            provider("a", "chat", **priced(1)), provider("b", "chat"), provider("c", "chat", **priced(2))
        )
    )
    assert [found[name].prices[-1].input_price for name in "abc"] == [1, 1, 2]
    assert found["b"].former_cluster == SHARED


def test_a_context_window_is_gossiped():
    models = [{"name": "short"}, {"name": "long", "contextWindow": 8192}]
    (capacity,) = offered(site_with(provider("a", models=models))).values()
    (heard,) = decode_capacities(encode_capacities([capacity], 0), "production", EAST, 0, 0)
    assert heard.context_windows == (("long", 8192),)


@pytest.mark.parametrize(
    ("endpoint", "is_paid"),
    [
        ("https://api.openai.com/v1", True),
        ("https://team.openai.azure.com/openai/v1", True),
        ("https://europe-west4-aiplatform.googleapis.com/v1/projects/p/locations/l/endpoints/openapi", True),
        ("https://europe-west4-aiplatform.googleapis.com/v1/projects/p/locations/l/endpoints/123", False),
        ("https://API.OpenAI.com/v1", True),
        ("https://team--vllm.modal.run/v1", False),
        ("https://Team--vllm.Modal.run/v1", False),
        ("https://llama.usgovvirginia.inference.ml.azure.us/v1", False),
        ("https://team.cloud.databricks.com/serving-endpoints", False),
        ("https://team.azure-api.net/llm", False),
        ("https://gpu.usgovvirginia.cloudapp.azure.us/v1", False),
        ("http://gpu:8000", False),
    ],
)
def test_a_remote_provider_at_a_vendors_own_api_is_paid_at_the_listed_prices(endpoint, is_paid):
    (capacity,) = offered(site_with(provider("a", "m", backendKind="remote", endpoint=endpoint))).values()
    assert (capacity.external, any(each.vendor for each in capacity.prices)) == (is_paid, is_paid)
