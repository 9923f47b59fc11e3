"""Tenant regions are a hard gate, and logical models resolve to real ones for each attempt."""

import json
import random

import httpx
import pytest
from pydantic import ValidationError

from edge.filters.grid_route.options import Options
from edge.routing.restrictions import LogicalModel, RouteClass, restrict
from edge.routing.select import RouteQuery, select
from edge.routing.snapshot import index
from grid.contract.overlay import Tier
from grid.contract.parse import parse
from tests.edge.kit.two_hops import TwoHops
from tests.edge.test_stored_responses import PATH, cancel, create, store
from tests.grid.kit.gossiped_providers import announce
from tests.kit.overlays import GENERATED_AT_S, candidate, document, encoded
from tests.kit.ports import dead_port

pytestmark = pytest.mark.slow

EU_ONLY = {"tenant_regions": {"acme": ["eu"]}}
CHAT = {"logical_models": {"chat": {"models": ["big", "small"]}}}
ASK_CHAT = b'{"model":"chat","messages":[]}'


def site(number, **changes):
    return candidate(f"site-{number}", cluster=f"site-{number}", **{"rank": number} | changes)


def models_seen(backend):
    return [json.loads(request.body)["model"] for request in backend.received]


async def listed(hops, tenant):
    async with httpx.AsyncClient(trust_env=False, timeout=60) as client:
        reply = await client.get(f"{hops.edge.url()}/v1/models", headers={"x-api-key": f"key-of-{tenant}"})
    return [model["id"] for model in reply.json()["data"]]


async def test_a_tenant_stays_in_its_region_whatever_others_use_or_it_claims(tmp_path):
    async with TwoHops(tmp_path) as hops:
        us, unknown, eu = [await hops.add_provider() for _ in range(3)]
        candidates = [
            site(0, region="us"),
            site(1),
            site(2, region="eu"),
            site(0, name="us-only", region="us"),
        ]
        await hops.start_edge(route=EU_ONLY, candidates=candidates)
        for _ in range(3):
            assert (await hops.post(tenant=b"other")).status == 200
            assert (await hops.post(b"X-Region: us")).status == 200
        assert [len(each.received) for each in (us, unknown, eu)] == [3, 0, 3]
        assert await listed(hops, "acme") == ["shared-model"]
        assert await listed(hops, "other") == ["shared-model", "us-only"]
        assert (await hops.post(body=b'{"model":"us-only"}')).status == 503


@pytest.mark.parametrize(
    "route",
    [
        {"tenant_external_egress": {"acme": "deny"}},
        {"default_external_egress": "deny", "tenant_external_egress": {"other": "allow"}},
        {"default_external_egress": "deny", "tenant_external_egress": {"other": "allow"}} | EU_ONLY,
    ],
)
async def test_a_tenant_without_external_egress_never_fails_over_to_an_api(tmp_path, route):
    async with TwoHops(tmp_path) as hops:
        await hops.add_gateway(dead_port())
        api = await hops.add_provider()
        candidates = [site(0, region="eu"), site(1, region="eu", external=True)]
        await hops.start_edge(route=route, candidates=candidates)
        assert (await hops.statuses(3), api.received) == ([503] * 3, [])
        assert (await hops.post(tenant=b"other")).status == 200


@pytest.mark.parametrize(
    ("fields", "inside", "in_eu", "near"),
    [
        pytest.param({}, True, True, True, id="owned"),
        pytest.param(
            {"selection_tier": "unknown", "external": False}, True, True, False, id="owned, no tier"
        ),
        pytest.param({"region": None, "external": False}, True, False, True, id="owned, no region"),
        pytest.param({"external": True}, False, True, False, id="a managed service that states its region"),
        pytest.param({"external": "no"}, False, True, False, id="a malformed mark"),
        pytest.param({"selection_tier": "unknown"}, False, False, False, id="an API as 0.2.0 writes it"),
        pytest.param({"region": None}, False, False, True, id="anything as 0.1.0 writes it"),
    ],
)
def test_a_candidate_is_inside_the_grid_only_if_the_overlay_shows_it(fields, inside, in_eu, near):
    (found,) = parse(encoded(document([site(0, **{"region": "eu"} | fields)]))).candidates
    gates = (
        RouteClass(external_egress=False),
        RouteClass(frozenset({"eu"})),
        RouteClass(max_tier=Tier.SAME_REGION),
    )
    assert [each.allows(found) for each in gates] == [inside, in_eu, near]


async def test_a_failover_never_leaves_the_region(tmp_path):
    async with TwoHops(tmp_path) as hops:
        await hops.add_gateway(dead_port())
        us = await hops.add_provider()
        await hops.start_edge(route=EU_ONLY, candidates=[site(0, region="eu"), site(1, region="us")])
        assert await hops.statuses(3) == [503] * 3
        assert us.received == []
        assert (await hops.post(tenant=b"other")).status == 200


async def test_a_new_restriction_applies_to_stored_responses(tmp_path):
    async with TwoHops(tmp_path) as hops:
        us = await hops.add_provider(store("resp_a"), paths=[PATH.decode()])
        await hops.start_edge(route=hops.affinity(), candidates=[site(0, region="us")])
        _, created = await create(hops)
        await hops.start_edge(route=hops.affinity() | EU_ONLY, candidates=[site(0, region="us")])
        assert (await cancel(hops, created["id"])).status == 503
        assert len(us.received) == 1


def test_the_operator_writes_the_region_of_the_site():
    _, _, control = announce()
    regions = {each.site: each.region for each in parse(control.stored[0].text.encode()).candidates}
    assert regions == {"provider-east": "us-east"}


async def test_a_failover_to_the_next_model_renames_the_request(tmp_path):
    async with TwoHops(tmp_path) as hops:
        await hops.add_gateway(dead_port(), model="big")
        await hops.add_gateway(dead_port(), model="small")
        small = await hops.add_provider(model="small")
        candidates = [site(0, name="big"), site(1, name="small"), site(2, name="small")]
        grants = [{"filter": "model_authorization", "default": ["chat"]}]
        await hops.start_edge(route=CHAT, candidates=candidates, before_route=grants)
        assert (await hops.post(body=ASK_CHAT)).status == 200
        assert json.loads(small.received[0].body) == {"model": "small", "messages": []}
        assert await listed(hops, "acme") == ["chat"]
        assert (await hops.post(body=b'{"model":"small"}')).status == 403


async def test_sessions_use_the_first_open_model_in_the_route_class(tmp_path):
    async with TwoHops(tmp_path) as hops:
        big, small = await hops.add_provider(model="big"), await hops.add_provider(model="small")
        far = await hops.add_provider(model="far")
        route = {
            "logical_models": {"chat": {"models": ["far", "big", "small"], "route_class": "near"}},
            "route_classes": {"near": {"max_tier": "same_region"}},
        }
        candidates = [
            site(0, name="big"),
            site(1, name="small"),
            site(2, name="far", selection_tier="cross_region"),
        ]
        await hops.start_edge(route=route | hops.affinity(), candidates=candidates)
        for session in range(12):
            await hops.post(b"X-Praxis-Session-ID: %d" % session, body=ASK_CHAT)
        assert [models_seen(each) for each in (big, small, far)] == [["big"] * 12, [], []]


async def test_the_access_log_has_the_logical_model_and_the_time_to_connect(tmp_path):
    async with TwoHops(tmp_path) as hops:
        await hops.add_backend()
        route = {"logical_models": {"chat": {"models": ["shared-model"]}}}
        await hops.start_edge(first=[{"filter": "access_log"}], route=route)
        await hops.post(body=ASK_CHAT)
        await hops.post()
        first, second = await hops.access_log(2)
        assert (first["model"], first["logical_model"]) == ("shared-model", "chat")
        assert 0 <= first["connect_ms"] <= first["duration_ms"] + 2  # the loop's clock is coarser
        assert not {"logical_model", "connect_ms"} & set(second)


async def test_a_logical_model_without_providers_is_unavailable_not_unknown(tmp_path):
    async with TwoHops(tmp_path) as hops:
        await hops.add_backend()
        await hops.start_edge(route=CHAT)
        assert (await hops.post(body=ASK_CHAT)).status == 503


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"logical_models": {"a": {"models": ["m"], "route_class": "x"}}}, "add 'x' to route_classes"),
        ({"logical_models": {"a": {"models": ["b"]}, "b": {"models": ["m"]}}}, "replace the alias 'b'"),
        ({"logical_models": {"a": {"models": ["m"]}}, "required_models": ["a"]}, "required_models"),
    ],
)
def test_a_logical_model_that_cannot_resolve_is_rejected(options, message):
    with pytest.raises(ValidationError, match=message):
        Options.model_validate({"overlay_file": "/overlay.json", **options})


@pytest.mark.parametrize("seed", range(40))
def test_every_attempt_passes_both_gates_and_none_is_left_out(seed):
    rng = random.Random(seed)
    regions = ["eu", "us", "ap", None]
    given = [
        site(
            n,
            name=rng.choice(["big", "small", "other"]),
            region=rng.choice(regions),
            fresh=rng.random() < 0.8,
        )
        for n in range(12)
    ]
    overlay = parse(encoded(document(given)))
    snapshot = index(overlay, {each["cluster"] for each in given}, GENERATED_AT_S)
    tenant, route_class = (frozenset(rng.sample(regions[:3], 2)) for _ in range(2))
    derived = restrict(
        snapshot, RouteClass(tenant), {"chat": LogicalModel(("big", "small"), RouteClass(route_class))}
    )
    tried = []
    while chosen := select(derived, RouteQuery("inference_model", "chat", tried=tuple(tried))).candidate:
        tried.append(chosen.stable_id)
    expected = [
        each for each in given if each["name"] != "other" and each.get("region") in tenant & route_class
    ]
    expected.sort(key=lambda each: (not each["fresh"], each["name"] != "big", each["rank"]))
    assert tried == [each["stable_id"] for each in expected]


def test_denying_egress_needs_every_static_candidate_classified():
    one = {"name": "m", "site": "home", "cluster": "c", "region": "us"}
    given = {"local_site": "home", "candidates": [one | {"external": False}, one]}
    assert Options.model_validate(given).restrictions() is None
    with pytest.raises(ValueError, match=r"candidates\[1\]: set external"):
        Options.model_validate(given | {"tenant_external_egress": {"bank": "deny"}})
