"""Least-request routing between real gateways: ceilings, the provider gateway's refusal and the queue."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
import re

import pytest

from tests.edge.kit.two_hops import BODY, TwoHops
from tests.kit.backends import OK
from tests.kit.eventually import soon
from tests.kit.overlays import candidate, current, put
from tests.kit.ports import dead_port

pytestmark = pytest.mark.slow

LOG = {"filter": "access_log"}
BREAKER = {
    "filter": "circuit_breaker",
    "clusters": [{"name": "*", "consecutive_failures": 1, "recovery_window_secs": 600}],
}


class Held:
    """A backend's answer that waits for `release`, once for each request."""

    def __init__(self):
        self.gate = asyncio.Semaphore(0)

    async def __call__(self, _, wire):
        await self.gate.acquire()
        await wire.send(OK)

    def release(self, count=1):
        for _ in range(count):
            self.gate.release()


def site(number, **changes):
    name = f"site-{number}"
    tier = "cross_region" if number else "same_site"
    return candidate(name, cluster=name, rank=number, selection_tier=tier, external=False, **changes)


@pytest.fixture
async def hops(tmp_path):
    async with TwoHops(tmp_path) as made:
        yield made


async def start(hops, *sites, route=(), **options):
    route = {"spread": "least_request", **dict(route)}
    await hops.start_edge(first=[LOG], candidates=list(sites), route=route, **options)
    return hops.edge


async def occupy(hops, server, *headers, **options):
    """Send a request, and return its task once *server* has it."""
    before = len(server.received)
    task = asyncio.create_task(hops.post(*headers, **options))
    await soon(lambda: len(server.received) > before, "the backend has the request")
    return task


async def enqueue(hops, *headers, **options):
    queued = hops.edge.process.metrics.queued
    before, task = queued.value, asyncio.create_task(hops.post(*headers, **options))
    await soon(lambda: queued.value > before, "the request is queued")
    return task


@pytest.mark.parametrize("ceiling", ["max_concurrency", "learned_concurrency"])
async def test_a_provider_gateway_refuses_for_the_load_of_another_edge(hops, ceiling):
    held = Held()
    near, far = await hops.add_provider(held), await hops.add_backend()
    sites = site(0, **{ceiling: 1}), site(1)
    await start(hops, *sites)
    first = await occupy(hops, near)
    await start(hops, *sites, filters=[BREAKER], route={"max_attempts": 1})
    assert await hops.statuses(3) == [200] * 3
    assert (len(near.received), len(far.received)) == (1, 3)
    assert not [name for name in far.received[0].fields | near.received[0].fields if b"x-ai-routing" in name]
    line = (await hops.access_log(1))[0]
    assert (line["reason"], line["attempts"][0]["fault"]) == ("spill", "busy")
    held.release(100)
    await first

    async def has_returned():
        assert (await hops.post()).status == 200
        return len(near.received) > 1

    while not await asyncio.wait_for(has_returned(), 30):
        assert len(far.received) < 5000


async def test_an_edge_that_states_no_ceiling_is_never_refused(hops):
    held = Held()
    near = await hops.add_provider(held)
    await start(hops, site(0, max_concurrency=1), route={"spread": "round_robin"})
    tasks = [await occupy(hops, near, b"X-AI-Routing-Ceiling: 1") for _ in range(3)]
    held.release(3)
    assert [(await task).status for task in tasks] == [200] * 3


async def test_a_request_waits_for_a_slot_that_another_edge_holds(hops):
    held = Held()
    near = await hops.add_provider(held)
    await start(hops, site(0, max_concurrency=1))
    first = await occupy(hops, near)
    await start(hops, site(0, max_concurrency=1))
    second = await enqueue(hops)
    refusals = hops.providers[0].process.metrics.refusals
    await soon(lambda: refusals.value("backend_full") > 20, "more refusals than a request has attempts")
    scraped = hops.edge.process.metrics.metrics.scrape()
    assert re.findall(rb"(?m)^praxis_upstream_connect_seconds_count.* (.*)$", scraped) == [b"1.0"]
    held.release(2)
    assert [(await first).status, (await second).status] == [200, 200]
    assert [each.body for each in near.received] == [BODY] * 2
    line = (await hops.access_log(1))[0]
    assert len(line["attempts"]) == 1
    assert line["queued_ms"] > 0


async def test_tenants_take_turns_and_the_longest_line_gives_way(hops):
    held = Held()
    server = await hops.add_backend(held)
    await start(hops, site(0, max_concurrency=1), route={"queue": {"max_requests": 4}})
    tasks = [await occupy(hops, server, b"n: 0")]
    tasks += [await enqueue(hops, b"n: %d" % n) for n in (1, 2, 3, 4)]
    refused = await hops.post(b"n: 5")
    assert (refused.status, json.loads(refused.body)["error"]["code"]) == (503, "overloaded")
    assert refused.fields[b"retry-after"] == b"1"
    small = asyncio.create_task(hops.post(b"n: small", tenant=b"other"))
    assert (await tasks.pop()).status == 503
    held.release(5)
    assert [(await task).status for task in (*tasks, small)] == [200] * 5
    assert [each.fields[b"n"] for each in server.received] == [b"0", b"1", b"small", b"2", b"3"]
    assert hops.edge.process.metrics.queued.value == 0


async def test_a_request_is_refused_at_its_deadline_and_costs_no_quota(hops):
    server = await hops.add_backend(held := Held())
    quota = {"filter": "quota", "window_secs": 86400, "default": {"requests": 2}, "overshoot_percent": 0}
    await start(
        hops, site(0, max_concurrency=1), route={"queue": {"timeout_secs": 0.05}}, before_route=[quota]
    )
    first = await occupy(hops, server)
    assert await hops.statuses(2) == [503, 503]
    held.release(2)
    assert [(await first).status, (await hops.post()).status] == [200, 200]


async def test_a_client_that_leaves_frees_its_place_and_its_slot(hops):
    server = await hops.add_backend(held := Held())
    await start(hops, site(0, max_concurrency=1))
    running, waiting = await occupy(hops, server), await enqueue(hops)
    waiting.cancel()
    await soon(lambda: hops.edge.process.metrics.queued.value == 0, "the queue is empty")
    assert (await hops.access_log(1))[0].keys() >= {"queued_ms"}
    running.cancel()
    last = await occupy(hops, server)
    held.release(2)
    assert (await last).status == 200
    assert len(server.received) == 2


@pytest.mark.parametrize(("region", "status"), [("eu", 200), ("us", 503)])
async def test_a_queued_request_follows_the_new_overlay_within_its_tenants_gates(hops, region, status):
    old, new = await hops.add_backend(held := Held()), await hops.add_backend()
    await start(
        hops, site(0, max_concurrency=1, region="eu"), route={"tenant_regions": {"acme": ["eu"]}}, follow=True
    )
    running, waiting = await occupy(hops, old), await enqueue(hops)
    put(hops.folder / "overlay.json", current([site(1, region=region)], revision=43))
    assert (await waiting).status == status
    assert (len(old.received), len(new.received)) == (1, status == 200)
    held.release()
    await running


async def test_a_bound_session_waits_for_its_provider_and_holds_up_nobody(hops):
    near, far = await hops.add_provider(held := Held()), await hops.add_backend()
    await start(hops, site(0, max_concurrency=1), site(1), route=hops.affinity())
    running = await occupy(hops, near, b"X-Praxis-Session-ID: old")
    waiting = await enqueue(hops, b"X-Praxis-Session-ID: old")
    assert [(await hops.post(*headers)).status for headers in ([], [b"X-Praxis-Session-ID: new"])] == [
        200,
        200,
    ]
    held.release(2)
    assert [(await running).status, (await waiting).status] == [200, 200]
    assert (await hops.post(b"X-Praxis-Session-ID: new")).status == 200
    assert (len(near.received), len(far.received)) == (2, 3)


async def test_a_new_session_is_not_tied_to_the_provider_that_refused_it(hops):
    near, far = await hops.add_provider(held := Held()), await hops.add_backend()
    sites = site(0, max_concurrency=1), site(1)
    await start(hops, *sites)
    running = await occupy(hops, near)
    await start(hops, *sites, route=hops.affinity())
    assert (await hops.post(b"X-Praxis-Session-ID: new")).status == 200
    held.release()
    await running
    assert (await hops.post(b"X-Praxis-Session-ID: new")).status == 200
    assert (len(near.received), len(far.received)) == (1, 2)


async def test_a_request_whose_provider_is_down_waits_for_the_full_one(hops):
    await hops.add_backend()
    hops.clusters[0]["endpoints"] = [f"127.0.0.1:{dead_port()}"]
    far = await hops.add_backend(held := Held())
    await start(hops, site(0), site(1, max_concurrency=1))
    tasks = [await occupy(hops, far), await enqueue(hops)]
    held.release(2)
    assert [(await task).status for task in tasks] == [200, 200]


async def test_static_candidates_share_the_load_and_keep_a_conversation_together(hops):
    servers = [await hops.add_backend() for _ in range(2)]
    listed = [{"name": "shared-model", "site": "here", "cluster": f"site-{n}"} for n in range(2)]
    route = {"overlay_file": None, "candidates": listed, "local_site": "here", "prefix_affinity": True}
    await start(hops, route=route | hops.affinity())
    for topic in [*range(20)] * 2:
        body = {"model": "shared-model", "messages": [{"role": "user", "content": f"topic {topic}"}]}
        assert (await hops.post(body=json.dumps(body).encode())).status == 200
    first, second = ({each.body for each in server.received} for server in servers)
    assert first
    assert second
    assert not first & second


async def test_open_streams_are_counted(hops):
    async def stream(_, wire):
        await wire.send(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n")
        await wire.until_closed()

    server = await hops.add_backend(stream)
    streams = (await start(hops, site(0))).process.metrics.streams
    task = await occupy(hops, server)
    await soon(lambda: streams.value == 1, "the stream is open")
    task.cancel()
    await soon(lambda: streams.value == 0, "the stream has ended")
