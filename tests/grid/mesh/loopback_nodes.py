"""Mesh nodes with short timeouts on loopback sockets, recording their events."""

import asyncio
import os
import random
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field

from grid.mesh.udp import MeshTransport, open_mesh
from grid.seal.aead import Keyring
from grid.swim.messages import Event
from grid.swim.node import EMPTY_CHECKPOINT, NodeCheckpoint, SwimNode
from grid.swim.tuning import Tuning, tuned

NETWORK = "production"
KEY = bytes.fromhex(os.environ.setdefault("GRID_TEST_MESH_KEY", os.urandom(32).hex()))
"""Each run's own, and its processes': sites of another run call their dead, at ports that may be ours by now."""
QUICK = tuned(0.1, 1.0)
"""Ten rounds for a refutation even on a machine that is busy with other things."""


def keyring(*keys: bytes, grid: str = "grid") -> Keyring:
    return Keyring(grid, keys or (KEY,), lambda: os.urandom(12))


@dataclass(slots=True)
class MeshSite:
    """One site's mesh node."""

    name: str
    mesh: MeshTransport
    node: SwimNode
    events: list[Event] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.mesh.port}"

    def living(self) -> set[str]:
        return {member.site for member in self.node.view.table.living}


@asynccontextmanager
async def opened(
    name: str,
    seeds: Iterable[str] = (),
    *,
    ring: Keyring | None = None,
    tuning: Tuning = QUICK,
    memory: NodeCheckpoint = EMPTY_CHECKPOINT,
    host: str = "127.0.0.1",
    port: int = 0,
    advertise: str = "",
) -> AsyncIterator[MeshSite]:
    """Run a node that joins these seeds and stops without leaving. advertise: a spoofed address."""
    events: list[Event] = []
    async with (
        asyncio.TaskGroup() as group,
        open_mesh(group, host, port, lambda _, event: events.append(event)) as mesh,
    ):
        chance = random.Random(name)
        node = SwimNode(
            name, advertise or f"{host}:{mesh.port}", random.getrandbits(32), chance, tuning, memory
        )
        mesh.host(NETWORK, node, ring or keyring(), seeds)
        yield MeshSite(name, mesh, node, events)


@asynccontextmanager
async def sites(*names: str, tuning: Tuning = QUICK) -> AsyncIterator[list[MeshSite]]:
    """Run several nodes with the first as their seed."""
    async with AsyncExitStack() as stack:
        made: list[MeshSite] = []
        for name in names:
            seeds = [made[0].address] if made else []
            made.append(await stack.enter_async_context(opened(name, seeds, tuning=tuning)))
        yield made


def all_know(some: Iterable[MeshSite]) -> bool:
    """Whether each node sees exactly the others as alive."""
    some = list(some)
    names = {site.name for site in some}
    return all(site.living() == names - {site.name} for site in some)


async def hung_up(writer: asyncio.StreamWriter) -> None:
    writer.close()
    try:
        await writer.wait_closed()
    except OSError:
        return
