"""Run many mesh peers in one process for benchmarks: `python -m tests.grid.mesh.mesh_crowd COUNT SEED`.

Each publishes its state every 10 s, like an operator with one provider. Exits when stdin closes.
"""

import asyncio
import os
import sys
from contextlib import AsyncExitStack

from grid.swim.messages import Lane
from grid.swim.tuning import tuned
from tests.grid.mesh.loopback_nodes import NETWORK, MeshSite, opened

TUNING = tuned(1.0, 5.0)
STATE_BYTES = 300
EVERY_S = 10.0


async def main(count: int, seed: str) -> None:
    ended = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(ended), sys.stdin)
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        sites = [
            await stack.enter_async_context(opened(f"site-{number:03}", [seed], tuning=TUNING))
            for number in range(count)
        ]
        talking = group.create_task(talk(sites))
        await ended.read()
        talking.cancel()


async def talk(sites: list[MeshSite]) -> None:
    while True:
        for site in sites:
            site.mesh.publish(NETWORK, Lane.STATE, os.urandom(STATE_BYTES))
            await asyncio.sleep(EVERY_S / len(sites))


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]), sys.argv[2]))
