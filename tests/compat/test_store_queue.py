"""This release and the last one see each other's reservations in the store."""

import asyncio
import subprocess
import sys

import pytest

from tests.edge.kit.redis_servers import redis_server
from tests.kit import release

pytestmark = pytest.mark.slow

RESERVE = """
import asyncio, sys
from edge.config.store import StoreOptions
from edge.money.caps import Reservation
from edge.money.prices.tariffs import Payer
from edge.server.spend_link import SpendLink
from edge.store.plan import plan_store

async def main(url, process):
    link = SpendLink(plan_store(StoreOptions(url=url, down_after_ms=30_000), None), "2027-01", process)
    running = Reservation("2027-01-15", Payer("tenant", "alice"), 3.0, 1.0, 0.0)
    await link.exchange([running, running._replace(charged_usd=0.0, since=7.0)])
    print([[each[2:] for each in held] for held in link.others.values()])
    await link.close()

asyncio.run(main(sys.argv[1], int(sys.argv[2])))
"""


async def test_running_requests_count_at_both_and_a_released_gateway_keeps_its_place(tmp_path):
    async def others(tree, process):
        argv = [sys.executable, "-c", RESERVE, store.url, str(process)]
        return (await asyncio.to_thread(subprocess.check_output, argv, cwd=tree, text=True)).strip()

    with redis_server(tmp_path) as store:
        await others(release.ROOT, 1)
        assert await others(release.source(release.NEWEST), 2) == "[[(3.0, 1.0, 0.0), (3.0, 0.0, 7.0)]]"
        assert await others(release.ROOT, 1) == "[[(3.0, 1.0, 0.0), (3.0, 0.0, 7.0)]]"
