"""Run one mesh node: `python -m tests.grid.mesh.mesh_process HOST NAME SEED...`.

Prints a JSON line whenever its live members or facts change, and publishes each line of stdin on its state
lane.
"""

import asyncio
import json
import os
import sys

from grid.swim.messages import Lane
from tests.grid.mesh.loopback_nodes import NETWORK, MeshSite, opened


def look(site: MeshSite) -> str:
    facts = {f.origin: f.payload.decode() for f in site.node.view.facts if f.origin != site.name}
    return json.dumps({"living": sorted(site.living()), "facts": facts})


async def main(host: str, name: str, seeds: list[str]) -> None:
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    advertise = os.environ.get("GRID_SWIM_ADVERTISE", "")
    async with (
        opened(name, seeds, host=host, port=7946, advertise=advertise) as site,
        asyncio.TaskGroup() as group,
    ):
        shown = group.create_task(show(site))
        while line := await lines.readline():
            site.mesh.publish(NETWORK, Lane.STATE, line.strip())
        shown.cancel()


async def show(site: MeshSite) -> None:
    last = ""
    while True:
        if (now := look(site)) != last:
            last = now
            sys.stdout.write(now + "\n")
            sys.stdout.flush()
        await asyncio.sleep(0.02)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], sys.argv[3:]))
