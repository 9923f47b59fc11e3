"""5,000 models pass from one provider through gossip and a ConfigMap to a gateway, and cuts are reported."""

import dataclasses
import hashlib
import json

import httpx
import pytest

from edge.admin.status import status
from grid.contract.overlay import Scope
from grid.contract.status import read_status, write_status
from grid.contract.topology import parse_topology
from grid.overlay import render
from grid.sync.state import SyncState, on_document
from tests.edge.kit.in_process_gateway import edge
from tests.grid.kit.gossiped_providers import SITE, announce
from tests.grid.kit.observed_states import NOW, capacity, lab, settle, with_provider
from tests.grid.kit.resources import provider
from tests.kit.backends import backend

# Long and random, so that the routes need packing too and compression has little to gain.
MODELS = sorted(f"{'adapters/' * 6}{hashlib.sha256(b'%d' % n).hexdigest()[:32]}" for n in range(5_000))


def condition(resource, kind):
    return next((c.status, c.reason, c.message) for c in resource.status.conditions if c.type == kind)


@pytest.fixture(scope="module")
def announced():
    return announce(models=[{"name": name} for name in MODELS])


@pytest.mark.slow
def test_the_provider_gateway_has_a_route_for_each(announced):
    assert len(announced[0].encode()) < 2**20
    assert sorted(route.model for route in parse_topology(announced[0].encode()).routes) == MODELS


@pytest.mark.slow
async def test_a_gateway_lists_and_routes_them_all(announced, tmp_path):
    control = announced[2]
    (network,), text = control.networks, control.stored[0].text
    assert len(text.encode()) < 2**20
    assert network.status.distributed_provider_count == 1
    assert condition(network, "CandidatesBounded")[:2] == ("True", "WithinBounds")
    (tmp_path / "overlay.json").write_bytes(on_document(SyncState(), text, Scope(), NOW).write)
    async with backend() as server:
        filters = [
            {"filter": "json_body_field", "field": "model", "header": "X-Model"},
            {"filter": "grid_route", "overlay_file": str(tmp_path / "overlay.json")},
            {"filter": "load_balancer"},
        ]
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": f"gateway-{SITE}", "endpoints": [f"127.0.0.1:{server.port}"]}],
        }
        async with (
            edge(tmp_path, json.dumps(config)) as gateway,
            httpx.AsyncClient(base_url=gateway.url(), trust_env=False, verify=False) as client,
        ):
            assert [each["id"] for each in (await client.get("/v1/models")).json()["data"]] == MODELS
            for model in MODELS[::-1000]:
                assert (await client.post("/v1/completions", json={"model": model})).status_code == 200
            reported = read_status(write_status(status(gateway.readiness)))
    assert (reported.coverage.open, len(reported.covered)) == (5_000, 1_024)
    gateways = {("grid-system", "edge-us-east"): reported}
    (network,) = settle(dataclasses.replace(control, gateways=gateways))[0].networks
    assert network.status.overlay_status[0].phase == "Serving"


@pytest.mark.slow
def test_a_change_to_a_packed_candidate_alone_is_a_new_revision():
    models = tuple(f"m{n:04}" for n in range(1_030))
    world, decision = settle(lab(capacity(models=models)))
    changed, _ = settle(
        dataclasses.replace(world, capacities=(capacity(models=models[:-1]),)), decision.memory
    )
    before, after = world.stored[0].overlay, changed.stored[0].overlay
    assert before.listed == after.listed
    assert (after.revision, len(after.candidates)) == (before.revision + 1, 1_029)
    assert settle(changed)[0].stored == changed.stored  # a new leader keeps it


def test_a_model_past_the_last_limit_is_unavailable_and_its_provider_says_so(monkeypatch):
    monkeypatch.setattr(render, "MAX_ALL_CANDIDATES", 1_030)
    models = [f"m{n:04}" for n in range(1_032)]
    world = lab(capacity("provider-west", models=("m0000",)), site=SITE)
    world, _ = settle(with_provider(world, provider("big", *models), provider("small", "a")))
    assert world.stored[0].overlay.unavailable_models == set(models[-3:])
    assert condition(world.networks[0], "CandidatesBounded") == (
        "False",
        "TooManyCandidates",
        "edge-us-east: 4 candidates dropped, edge-eu-west: 4 candidates dropped",
    )
    big, small = (condition(each, "SpecHonoured") for each in world.providers)
    assert (big[0], small[0]) == ("False", "True")
    assert "is full and lacks models such as m1031" in big[2]
