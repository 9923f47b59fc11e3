"""Quotas across gateways, with a real redis-server that is also paused and killed."""

import asyncio
import re
import time
from contextlib import AsyncExitStack

import pytest

from edge.filters.quota.sync import _SCRIPT
from tests.edge.kit.redis_servers import PATIENT, USES_100, front, quota_config, redis_server
from tests.kit import release
from tests.kit.backends import backend
from tests.kit.eventually import soon

pytestmark = pytest.mark.usefixtures("start_of_day")


@pytest.fixture
def server(tmp_path):
    with redis_server(tmp_path) as running:
        yield running


@pytest.fixture
async def start(tmp_path, server):
    """Return a function that starts one more gateway on the store."""
    async with AsyncExitStack() as stack:
        models, started = await stack.enter_async_context(backend(USES_100)), []

        async def one(store=None, **quota):
            config = quota_config(models.port, {"url": server.url, **PATIENT, **(store or {})}, **quota)
            started.append(await stack.enter_async_context(front(tmp_path / str(len(started)), config)))
            await started[-1].sees_store(up=True)
            return started[-1]

        one.models = models
        yield one
        server.resume()


def stored(server, field: str) -> int:
    return sum(int(server.call("HGET", key, field) or 0) for key in server.call("KEYS", "praxis:quota:*"))


@pytest.mark.slow
@pytest.mark.parametrize(("percent", "most"), [(0, 100), (5, 115)])
async def test_three_gateways_under_load_stay_within_the_overshoot(start, percent, most) -> None:
    # The periodic sync is slow, so only the bound itself can keep the total down.
    options = {"default": {"requests": 100}, "overshoot_percent": percent}
    gateways = [await start({"sync_interval_ms": 10_000}, **options) for _ in range(3)]
    batches = await asyncio.gather(*(each.statuses(10) for each in gateways * 8))
    statuses = [status for batch in batches for status in batch]
    assert set(statuses) == {200, 429}
    assert 100 <= statuses.count(200) == len(start.models.received) <= most
    assert await gateways[0].statuses(1, "globex") == [200]


async def test_requests_within_the_batch_do_not_wait_and_are_written_together(start, server) -> None:
    gateway = await start({"sync_interval_ms": 10_000}, default={"requests": 100_000})
    assert await gateway.statuses(50) == [200] * 50
    assert gateway.waits() == 1
    await soon(lambda: stored(server, "r:acme") == 50, "the store has all 50")
    assert gateway.edge.process.metrics.store_commands.value("ok") < 50
    (key,) = server.call("KEYS", "praxis:quota:*")
    assert server.call("TTL", key) > 0


async def test_tokens_used_at_one_gateway_count_at_a_new_one(start, server) -> None:
    first = await start(default={"tokens": 300})
    assert await first.statuses(2) == [200, 200]
    await soon(lambda: stored(server, "t:acme") == 200, "reservations are settled")
    second = await start(default={"tokens": 300})
    assert await second.statuses(2) == [200, 429]
    await soon(lambda: stored(server, "t:acme") == 300, "the second has settled")
    assert await first.statuses(1) == [429]


async def test_a_lapsed_reservation_is_released_and_a_running_one_is_restored(tmp_path, server) -> None:
    """The other gateway is the last release's script, which must see and keep the same totals."""
    source = (release.source("0.2.0") / "edge/filters/quota/sync.py").read_text()
    old_script, store = (
        re.findall(r'_SCRIPT: Final = """(.*?)"""', source, re.DOTALL)[0],
        {"url": server.url, **PATIENT},
    )
    async with (
        backend(lambda _, wire: wire.until_closed()) as models,
        front(tmp_path / "a", quota_config(models.port, store, default={"tokens": 1000})) as first,
        front(tmp_path / "b", quota_config(models.port, store, default={"tokens": 1000})) as second,
    ):
        _, writer = await first.send(max_tokens=896)
        await soon(lambda: stored(server, "t:acme") == 900, "it is reserved")
        (key,) = server.call("KEYS", "praxis:quota:*")
        assert server.call("EVAL", old_script, 1, key, "0" * 16, 600, "acme", 2, 300) == [1, 900]
        refused = await second.ask()
        assert (refused.status_code, refused.headers["retry-after"]) == (429, "1")

        later = int(time.time()) + 60
        others = server.call("EVAL", _SCRIPT, 1, key, "1" * 16, 600, later, later, "acme", *[0] * 7)
        assert others[1:] == [300, 0]
        await soon(lambda: stored(server, "t:acme") == 1200, "its gateway is alive after all")
        writer.close()
        await soon(lambda: stored(server, "t:acme") == 304, "it is settled")
        assert server.call("EVAL", old_script, 1, key, "0" * 16, 600, "acme", 2, 300) == [1, 4]
        assert server.call("HGET", key, "leases") == b"{}"


@pytest.mark.slow
async def test_a_store_that_lost_its_data_gets_back_the_share_of_a_stopped_gateway(
    tmp_path, start, server
) -> None:
    options = {"default": {"requests": 9, "tokens": 10**6}, "overshoot_percent": 0}
    config = quota_config(start.models.port, {"url": server.url, **PATIENT}, **options)
    async with front(tmp_path / "stopped", config) as stopped:
        await stopped.statuses(4)
    gateways = [await start(**options), await start(**options)]
    for total in (6, 8):
        assert [await each.statuses(1) for each in gateways] == [[200], [200]]
        await soon(lambda n=total: stored(server, "t:acme") == 100 * n, "all is settled")
        server.call("FLUSHALL")

        def restored(n=total) -> bool:
            totals = [stored(server, field) for field in ("claimedr:acme", "r:acme", "t:acme")]
            return totals == [n - 4, n, 100 * n]

        await soon(restored, "both have refilled it, and nothing counts twice")
    assert await gateways[0].statuses(2) == [200, 429]


async def test_a_reservation_that_ended_elsewhere_refuses_nobody(start, server) -> None:
    gateway = await start({"sync_interval_ms": 10_000}, default={"tokens": 1000}, overshoot_percent=0)
    assert await gateway.statuses(1) == [200]
    (key,) = server.call("KEYS", "praxis:quota:*")

    def hold_elsewhere(tokens: int) -> None:
        server.call("EVAL", _SCRIPT, 1, key, "other", 600, 0, 2**40, "acme", 1, tokens, tokens, 0, 0, 0, 0)

    hold_elsewhere(5000)
    assert await gateway.statuses(3) == [429] * 3
    hold_elsewhere(0)
    assert await gateway.statuses(1) == [200]


async def test_a_stopping_gateway_writes_its_last_counts(tmp_path, server) -> None:
    store = {"url": server.url, **PATIENT, "sync_interval_ms": 10_000}
    async with (
        backend(USES_100) as models,
        front(tmp_path, quota_config(models.port, store, default={"requests": 9999})) as gateway,
    ):
        await gateway.statuses(3)
    assert stored(server, "r:acme") == 3


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["pause", "kill"])
@pytest.mark.parametrize(("outcome", "during"), [("local", [200, 200, 429]), ("reject", [503, 503, 503])])
async def test_an_outage_has_the_configured_outcome_and_nothing_counts_twice(
    start, server, fault, outcome, during
) -> None:
    options = {"tenants": {"acme": {"requests": 4}}, "on_store_failure": outcome}
    gateway = await start({"down_after_ms": 1000}, **options)
    assert await gateway.statuses(2) == [200, 200]
    getattr(server, fault)()
    assert await gateway.statuses(1) == during[:1]
    await gateway.sees_store(up=False)
    waits = gateway.waits()
    assert await gateway.statuses(2) == during[1:]
    assert await gateway.statuses(1, "globex") == [200]
    assert gateway.waits() == waits

    server.resume() if fault == "pause" else server.start()
    await gateway.sees_store(up=True)
    admitted = 2 + during.count(200)
    await soon(lambda: stored(server, "r:acme") == admitted, "the store has the true count")
    other = await start(**options)
    assert (await other.statuses(3)).count(200) == 4 - admitted


@pytest.mark.parametrize(("outcome", "status"), [("local", 200), ("reject", 503)])
async def test_a_slow_store_holds_a_request_only_until_the_deadline(start, server, outcome, status) -> None:
    gateway = await start({"timeout_ms": 20}, default={"requests": 9}, on_store_failure=outcome)
    server.pause()
    assert await gateway.statuses(1) == [status]
    assert gateway.waits("timeout") == 1
    assert gateway.edge.process.store.is_usable


async def test_a_waiting_request_stalls_no_other_and_may_hang_up(start, server) -> None:
    gateway = await start(default={"requests": 9999, "tokens": 10**9})
    assert await gateway.statuses(1, "globex") == [200]
    server.pause()
    waiting = asyncio.ensure_future(gateway.ask())
    _, leaving = await gateway.send()
    await soon(lambda: len(gateway.edge.process.store.waiters) == 2, "both wait")
    assert await gateway.statuses(5, "globex") == [200] * 5
    leaving.close()
    await soon(lambda: gateway.edge.process.metrics.active["main",].value == 1, "one has left")
    assert not waiting.done()
    server.resume()
    assert (await waiting).status_code == 200
    await soon(lambda: stored(server, "t:acme") == 100, "the one that left used no tokens")
    assert len(start.models.received) == 7
