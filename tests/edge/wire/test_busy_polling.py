"""With busy polling enabled, the gateway polls during traffic and sleeps otherwise."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.edge.kit.raw_http import RawClient, client, post
from tests.edge.wire.bare_gateway import cluster, gateway
from tests.kit.backends import backend, echo
from tests.kit.eventually import soon


async def test_polling_runs_during_traffic_when_enabled() -> None:
    async with backend(echo) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        engine = edge.engine
        ticks = engine.wheel.now
        async with _traffic(raw):
            await soon(lambda: engine.wheel.now > ticks + 0.2, "some ticks have passed")
            assert not engine.is_polling
            engine.busy_polling = True
            await soon(lambda: engine.is_polling, "it polls")
        await soon(lambda: not engine.is_polling, "it sleeps without traffic")
        async with _traffic(raw):
            await soon(lambda: engine.is_polling, "it polls again")
            engine.busy_polling = False
            await soon(lambda: not engine.is_polling, "it has been told to sleep")


@asynccontextmanager
async def _traffic(raw: RawClient) -> AsyncIterator[None]:
    """Send sequential requests and wait for the last response."""
    is_over = False

    async def ask() -> None:
        while not is_over:
            assert (await raw.exchange(post(b"{}"))).status == 200

    async with asyncio.TaskGroup() as group:
        group.create_task(ask())
        try:
            yield
        finally:
            is_over = True
