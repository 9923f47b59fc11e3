"""Session bindings across gateways, with a real redis-server."""

from contextlib import AsyncExitStack

import pytest

from edge.config.problems import ConfigRejected
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.redis_servers import (
    LONG_WINDOW_S,
    PATIENT,
    front,
    gateway_config,
    json_reply,
    redis_server,
)
from tests.kit.backends import backend
from tests.kit.eventually import soon
from tests.kit.overlays import candidate, current, put
from tests.kit.ports import dead_port

SITES = ("east", "west")


def route(folder, first="east", **affinity):
    """A grid_route that places new sessions at *first*."""
    tiers = {site: (0, "same_region") if site == first else (1, "cross_region") for site in SITES}
    offered = [candidate(s, cluster=s, rank=tiers[s][0], selection_tier=tiers[s][1]) for s in SITES]
    put(folder / "overlay.json", current(sorted(offered, key=lambda each: each["rank"])))
    (folder / "one").write_text("1" * 32)
    (folder / "two").write_text("2" * 32)
    options = {"secret_file": "one", **affinity}
    return {"filter": "grid_route", "overlay_file": "overlay.json", "affinity": options}


@pytest.fixture
def server(tmp_path):
    with redis_server(tmp_path) as running:
        yield running


@pytest.fixture
async def start(tmp_path, server):
    """Return a function that starts one more gateway. `lost` is a site that it cannot reach."""
    async with AsyncExitStack() as stack:
        ports = {s: (await stack.enter_async_context(backend(json_reply({"site": s})))).port for s in SITES}
        started = []

        async def one(first="east", lost=None, store=None, before=(), **affinity):
            folder = tmp_path / str(len(started))
            clusters = {**ports, lost: dead_port()} if lost else ports
            store = {"url": server.url, **PATIENT, **(store or {})}
            config = gateway_config([*before, route(folder, first, **affinity)], clusters, store)
            started.append(await stack.enter_async_context(front(folder, config)))
            await started[-1].sees_store(up=True)
            return started[-1]

        yield one
        server.resume()


async def site(gateway, session="s", tenant="acme") -> str:
    return (await gateway.ask(tenant, session)).json()["site"]


def stored(server) -> list[bytes]:
    return server.call("KEYS", "praxis:binding:*")


async def written(server, count=1) -> None:
    await soon(lambda: len(stored(server)) == count, f"{count} bindings are stored")


async def bound(gateway, expected: str) -> None:
    """Wait for the gateway's own table, so that the next request is the first to show the move."""
    routing = gateway.edge.readiness.routes()[0].routing
    stable_id = candidate(expected, cluster=expected)["stable_id"]
    rows = routing.bindings._rows
    await soon(lambda: [row.stable_id for row in rows.values()] == [stable_id], f"bound to {expected}")


async def test_a_binding_holds_at_an_edge_that_prefers_another_site(start, server) -> None:
    a, b = await start("east"), await start("west")
    assert await site(a, "the-session") == "east"
    await written(server)
    assert [await site(b, "the-session") for _ in range(5)] == ["east"] * 5
    assert await site(b, None) == "west"
    assert b.waits() == 1, "only the local miss asked"
    assert await site(b, "the-session", "globex") == "west"
    dumped = b"".join(key + (server.call("DUMP", key) or b"") for key in server.call("KEYS", "*"))
    assert b"the-session" not in dumped
    assert b"acme" not in dumped


async def test_a_failed_over_session_does_not_return_through_any_edge(start, server) -> None:
    knows, moves, fresh = await start(), await start(lost="east"), await start()
    assert await site(knows) == "east"
    await written(server)
    assert await site(moves) == "west"
    await bound(knows, "west")
    assert (await site(knows), await site(fresh)) == ("west", "west")
    assert knows.waits() == 1


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["pause", "kill"])
async def test_an_outage_routes_locally_and_its_moves_are_shared_afterwards(start, server, fault) -> None:
    quick = {"down_after_ms": 1000}
    knows, moves = await start(store=quick), await start(lost="east", store=quick)
    assert await site(knows) == "east"
    await written(server)
    getattr(server, fault)()
    await moves.sees_store(up=False)
    assert (await site(moves), await site(knows)) == ("west", "east")
    assert moves.waits() == 0
    server.resume() if fault == "pause" else server.start()
    await bound(knows, "west")
    assert await site(knows) == "west"


async def test_a_late_answer_routes_by_hash_and_then_yields_to_the_store(start, server) -> None:
    a, b = await start("east"), await start("west", store={"timeout_ms": 20})
    assert await site(a) == "east"
    await written(server)
    server.pause()
    assert await site(b) == "west"
    assert b.waits("timeout") == 1
    server.resume()
    await bound(b, "east")


async def test_the_store_is_bounded_in_count_and_time(start, server) -> None:
    gateways = [await start(max_entries=3, ttl_secs=100) for _ in range(2)]
    for number, gateway in enumerate(gateways * 3):
        assert await site(gateway, f"s{number}") == "east"
    sent = [each.edge.process.metrics.store_commands for each in gateways]
    await soon(lambda: sum(each.value("ok") for each in sent) >= 12, "six lookups and six writes")
    assert len(stored(server)) == 3
    assert all(0 < server.call("TTL", key) <= 125 for key in server.call("KEYS", "praxis:binding*"))


async def test_sessions_over_the_creation_rate_are_not_stored(start, server) -> None:
    gateway = await start(creations_per_second=0.001, creation_burst=2)
    for number in range(5):
        await site(gateway, f"s{number}")
    await site(gateway, "last", "globex")
    await written(server, 3)


async def test_a_binding_is_found_under_the_previous_secret(start, server) -> None:
    old, new = await start("east"), await start("west", secret_file="two", previous_secret_file="one")
    assert await site(old) == "east"
    await written(server)
    assert await site(new) == "east"
    await written(server, 2)


async def test_a_request_can_wait_for_its_quota_and_then_its_binding(start) -> None:
    gateway = await start(
        before=[{"filter": "quota", "window_secs": LONG_WINDOW_S, "default": {"requests": 9}}]
    )
    assert await site(gateway) == "east"
    assert gateway.waits("answered") == 2


async def test_a_stored_response_stream_is_both_rewritten_and_metered(tmp_path) -> None:
    event = b'data: {"response":{"id":"resp_own","usage":{"input_tokens":7,"output_tokens":9},"x":"%b"}}\n\n'
    body = event % (b"x" * 5000)
    head = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ncontent-length: %d\r\n\r\n" % len(body)
    filters = [{"filter": "quota", "default": {"tokens": 9999}}, route(tmp_path, shared=False)]
    async with (
        backend(head + body) as models,
        front(tmp_path, gateway_config(filters, {"east": models.port}, None)) as gateway,
    ):
        reply = await gateway.ask(path="/v1/responses", stream=True)
        assert '"id":"resp_' in reply.text
        assert "resp_own" not in reply.text
        assert gateway.edge.process.metrics.quota_tokens.value("reported") == 16


def test_shared_needs_a_store(tmp_path) -> None:
    with pytest.raises(ConfigRejected) as rejected:
        built(write(tmp_path, gateway_config([route(tmp_path, shared=True)], {"east": 1}, None)))
    assert "needs the top-level `store`" in str(rejected.value.problems[0])
