"""Discovery reads a real server's list, and a provider offers what it found as if it were typed."""

import asyncio
import base64
from dataclasses import replace

import pytest

from grid.crd.network import read_network
from grid.crd.provider import read_provider
from grid.kube.api import KubeError
from grid.reconcile.decide.providers import evaluate_providers
from grid.reconcile.observe.metrics_scraper import session
from grid.reconcile.observe.model_discovery import ModelDiscoverer, offered_names
from grid.reconcile.observe.model_lists import ListedModel, ListUnreadable, list_url
from grid.reconcile.observed_state import DiscoveredModels, ObservedState
from tests.grid.kit.broken_sites import model_server
from tests.grid.kit.resources import network, provider

DISCOVERY = {"models": [], "modelDiscovery": {"openAiModels": {}}}


class Secrets:
    """An API in which the operator may read two Secrets."""

    async def get(self, kind, name, namespace):
        if name not in ("token", "grid-swim-key"):
            raise KubeError(403, "Forbidden")
        return {"data": {"token": base64.b64encode(b"k\n").decode()}}


def auth(secret):
    return {"strategy": "bearer_token", "secretRef": {"namespace": "grid-system", "name": secret}}


async def discover(spec, *changes):
    """Return the first result, and the next one after each change to the server."""
    changed = asyncio.Event()
    results = []
    async with session() as http, asyncio.TaskGroup() as group:
        made = ModelDiscoverer(http, Secrets(), None, "grid-system", changed.set, lambda: 0.0, every_s=0.01)
        made.sync(group, [read_provider(provider("p", **DISCOVERY, **spec))], [])
        for change in (lambda: None, *changes):
            change()
            await asyncio.wait_for(changed.wait(), 30)
            changed.clear()
            results.append(made.found["p"])
        made.stop()
    return results


async def test_the_list_is_followed_and_outlasts_an_outage():
    with model_server() as server:
        server.key = "k"
        found = await discover(
            {"endpoint": f"{server.url}/v1", "auth": auth("token")},
            lambda: server.models.append("new"),
            lambda: setattr(server, "is_up", False),
        )
    assert [each.names for each in found] == [("m",), ("m", "new"), ("m", "new")]
    assert [each.error for each in found] == ["", "", "the server does not answer"]


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        ({}, "status 401"),
        ({"auth": auth("token") | {"manual": True}}, "status 401"),
        ({"auth": auth("other")}, "403 Forbidden; let the operator `get` it"),
        ({"auth": auth("grid-swim-key")}, "a Secret of the grid itself"),
    ],
)
async def test_only_a_token_that_it_may_use_is_sent(spec, error):
    with model_server() as server:
        server.key = "k"
        (found,) = await discover({"endpoint": server.url, **spec})
    assert found.names is None
    assert error in found.error


def test_names_that_cannot_be_routed_or_that_cost_money_are_left_out():
    listed = ["a:latest", "b:8b", "b:8b", "", "x\n", "big:120b-cloud", "other:cloud", "my-cloud"]
    assert offered_names(map(ListedModel, listed)) == ("a", "a:latest", "b:8b", "my-cloud")
    with pytest.raises(ListUnreadable, match="more than 1024"):
        offered_names(ListedModel(str(number)) for number in range(1025))


@pytest.mark.parametrize(
    ("endpoint", "path", "url"),
    [
        ("http://h/v1/chat/completions", "/v1/models", "http://h/v1/models"),
        ("http://h/base/", "v1/models", "http://h/base/v1/models"),
        ("http://h/v1", "/models", "http://h/v1/models"),
    ],
)
def test_the_lists_url(endpoint, path, url):
    assert list_url(endpoint, path) == url


def capacities(document, **observed):
    state = ObservedState(
        "here", networks=(read_network(network("production")),), providers=(read_provider(document),)
    )
    return evaluate_providers(replace(state, **observed))[0].capacities


def test_a_discovered_model_is_offered_exactly_as_a_typed_one():
    rules = {"accessPolicy": {"siteSelector": {"matchLabels": {"tier": "gold"}}}, "sovereigntyZone": "eu"}
    typed = capacities(provider("p", models=[{"name": "m"}], **rules))
    discovering = provider("p", **DISCOVERY, **rules)
    assert capacities(discovering, discovered={"p": DiscoveredModels(("m",))}) == typed
    assert capacities(discovering | {"status": {"discoveredModels": ["m"]}}) == typed  # after a restart


def test_without_the_field_nothing_discovered_is_offered():
    document = provider("p", models=[{"name": "m"}]) | {"status": {"discoveredModels": ["old"]}}
    assert capacities(document)[0].models == ("m",)
