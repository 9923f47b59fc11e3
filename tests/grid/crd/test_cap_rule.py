"""API servers and a site's folder refuse a paid API without a cap, or with one price for several models."""

from contextlib import asynccontextmanager, suppress

import pytest
import yaml

from grid.crd.spending_rules import broken_rules
from grid.kube.api import INFERENCE_PROVIDER, KubeError
from grid.kube.client import connect
from tests.grid.kit.embedded_api import CRD, CRDS, embedded_api
from tests.grid.kit.resources import provider
from tests.kind import fetch
from tests.kit.eventually import becomes
from tests.real.control_plane import started

PRICES = {"inputPrice": 1, "outputPrice": 2.5}
FREE = {"inputPrice": 0, "outputPrice": 0}
CAP = {"usdPerMonth": 5}
NO_CAP, SHARED = "needs a cap", "only one model"


def api(spending, *models, **spec):
    """A paid API's spec. Each of *models* is the `prices` of one model, or None."""
    listed = [
        {"name": f"m{at}"} | ({} if each is None else {"prices": each}) for at, each in enumerate(models)
    ]
    given = {"backendKind": "api_provider", "models": listed, "spending": spending} | spec
    return {name: each for name, each in provider("a", **given)["spec"].items() if each is not None}


# What is stored, what is applied, and the rule that refuses it.
EDITS = {
    "a cap": (None, api(PRICES | CAP, None), ""),
    "a cap of 0": (None, api({"usdPerDay": 0}, None, None), ""),
    "no cap": (None, api(PRICES, None), NO_CAP),
    "no spending": (None, api(None, None), NO_CAP),
    "empty spending": (None, api({}, None), NO_CAP),
    "only discovered models": (None, api(None, modelDiscovery={}), NO_CAP),
    "only tools": (None, api(None, tools=[{"name": "search"}]), ""),
    "unlimited alone": (None, api({"unlimited": True}, None, None), ""),
    "not unlimited": (None, api({"unlimited": False}, None), NO_CAP),
    "free": (None, api(FREE, None, None, FREE), ""),
    "free but for one model": (None, api(FREE, None, PRICES), NO_CAP),
    "a free prompt": (None, api({"inputPrice": 0}, None), NO_CAP),
    "an own server": (None, api(PRICES, None, None, backendKind="local"), ""),
    "one price for two": (None, api(PRICES | CAP, None, None), SHARED),
    "one listing for two": (None, api({"listedAs": "gpt-5"} | CAP, None, None), SHARED),
    "one cache price for two": (None, api({"cacheReadPrice": 0.1} | CAP, None, None), SHARED),
    "the second has its own": (None, api(PRICES | CAP, None, {}), ""),
    "a stored one without a cap is edited": (api(PRICES, None), api(PRICES, None, capacityWeight=2), ""),
    "a stored one without spending is edited": (api(None, None), api(None, None, None), ""),
    "and gets prices alone": (api(None, None), api(PRICES, None), NO_CAP),
    "a cap is lifted": (api(PRICES | CAP, None), api(PRICES, None), NO_CAP),
    "with its spending": (api(CAP, None), api(None, None), NO_CAP),
    "or on purpose": (api(CAP, None), api({"unlimited": True}, None), ""),
    "a free one gets a price": (api(FREE, None), api(PRICES, None), NO_CAP),
    "an own server becomes an API": (api(None, None, backendKind="local"), api(None, None), NO_CAP),
    "a stored shared price is edited": (api(PRICES | CAP, None, None), api(PRICES | {"usdPerDay": 1}, None, None), ""),
    "and gets a third model": (api(PRICES | CAP, None, None), api(PRICES | CAP, None, None, None), SHARED),
    "with its own price": (api(PRICES | CAP, None, None), api(PRICES | CAP, None, None, PRICES), ""),
    "a model loses its own price": (api(PRICES | CAP, None, PRICES), api(PRICES | CAP, None, None), SHARED),
    "two listed models get one price": (api(CAP, None, None), api(PRICES | CAP, None, None), SHARED),
}  # fmt: skip


def rule_in(text):
    return ", ".join(rule for rule in (NO_CAP, SHARED) if rule in text)


@pytest.mark.parametrize(("stored", "spec", "rule"), EDITS.values(), ids=EDITS)
def test_the_rules_without_an_api_server(stored, spec, rule):
    assert rule_in(str(broken_rules(spec, stored))) == rule


@asynccontextmanager
async def embedded(folder):
    async with embedded_api(folder) as api:
        yield api.client


@asynccontextmanager
async def real(folder):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    with started(folder) as cluster:
        client = await connect("", str(cluster.kubeconfig))
        try:
            yield client
        finally:
            await client.close()


async def is_served(client):
    with suppress(KubeError):
        await client.list(INFERENCE_PROVIDER)
        return True
    return False


@pytest.mark.parametrize(
    "server",
    [
        pytest.param(embedded, marks=pytest.mark.slow),
        pytest.param(real, marks=[pytest.mark.apiserver, pytest.mark.long]),
    ],
)
async def test_an_api_server_applies_the_same_rules(tmp_path, server):
    async def refusal(name, spec):
        try:
            await client.apply(INFERENCE_PROVIDER, {"metadata": {"name": name}, "spec": spec})
        except KubeError as error:
            return rule_in(str(error)) or str(error)
        return ""

    definition = yaml.safe_load((CRDS / "inferenceproviders.yaml").read_text())
    schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    rules = schema.pop("x-kubernetes-validations")
    names = {title: f"p{at}" for at, title in enumerate(EDITS)}
    async with server(tmp_path) as client:
        await client.apply(CRD, definition)
        await becomes(lambda: is_served(client), True)
        for title, (stored, _, _) in EDITS.items():
            assert stored is None or not await refusal(names[title], stored)
        schema["x-kubernetes-validations"] = rules
        await client.apply(CRD, definition)
        unused = (f"new-{number}" for number in range(10**6))
        await becomes(lambda: refusal(next(unused), api(PRICES, None)), NO_CAP)

        found = {title: await refusal(names[title], spec) for title, (_, spec, _) in EDITS.items()}
        assert found == {title: rule for title, (_, _, rule) in EDITS.items()}
        assert await refusal("empty", api(PRICES | {"usdPerMonth": None}, None)) == NO_CAP
