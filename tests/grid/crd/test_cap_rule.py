"""An API server refuses a paid API whose cap has gone missing, as an empty value does under kubectl."""

from contextlib import asynccontextmanager, suppress

import pytest
import yaml

from grid.kube.api import INFERENCE_PROVIDER, KubeError
from grid.kube.client import connect
from tests.grid.kit.embedded_api import CRD, CRDS, embedded_api
from tests.grid.kit.resources import provider
from tests.kind import fetch
from tests.kit.eventually import becomes
from tests.real.control_plane import started

PRICES = {"inputPrice": 1, "outputPrice": 2.5}
CAPPED = PRICES | {"usdPerMonth": 5}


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
async def test_a_paid_api_needs_a_cap_or_says_that_it_has_none(tmp_path, server):
    async def is_accepted(name, spending, kind="api_provider", **spec):
        given = provider(name, backendKind=kind, spending=spending, **spec)["spec"]
        try:
            await client.apply(INFERENCE_PROVIDER, {"metadata": {"name": name}, "spec": given})
        except KubeError as error:
            if "`unlimited: true`" not in str(error):
                raise
            return False
        return True

    definition = yaml.safe_load((CRDS / "inferenceproviders.yaml").read_text())
    spec = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    rules = spec.pop("x-kubernetes-validations")
    async with server(tmp_path) as client:
        await client.apply(CRD, definition)
        await becomes(lambda: is_served(client), True)
        assert await is_accepted("stored", PRICES)
        spec["x-kubernetes-validations"] = rules
        await client.apply(CRD, definition)
        assert await is_accepted("capped", CAPPED)
        names = (f"new-{number}" for number in range(10**6))
        await becomes(lambda: is_accepted(next(names), PRICES), False)

        assert not await is_accepted("capped", PRICES), "an update lifts no cap"
        assert not await is_accepted("empty", PRICES | {"usdPerMonth": None})
        assert await is_accepted("unpriced", None)
        assert not await is_accepted("listed", {})
        assert await is_accepted("stored", PRICES, capacityWeight=2)
        assert await is_accepted("capped", PRICES | {"unlimited": True})
        assert await is_accepted("free", {"inputPrice": 0, "outputPrice": 0})
        assert await is_accepted("own", PRICES, "local")
