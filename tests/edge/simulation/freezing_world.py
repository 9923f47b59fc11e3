"""A world whose gateway waits long enough to notice frozen servers, and whose servers have a price."""

import asyncio
import json

from edge.keys.key_store import create_key
from tests.edge.simulation.rules import LIMITED
from tests.edge.simulation.world import World


class FreezingWorld(World):
    """The tenant `LIMITED` has a budget that two requests reserve. The others have none."""

    timeout_s = 120

    def __init__(self, seed, folder):
        super().__init__(seed, folder)
        self.keys[LIMITED] = create_key(folder / "keys.json", LIMITED)

    def _acts(self):
        return self._freeze, self._freeze, self._ignore_checks, self._work_slowly, self._abandon

    def _render(self, servers, fallback):
        config = json.loads(super()._render(servers, fallback))
        prices = {"input_price": 1, "output_price": 10}
        for model in config["models"]:
            model["fallback"] = {"url": model["fallback"], "spending": prices}
            for server in model["servers"]:
                server["spending"] = prices
        return json.dumps(config | {"usd_per_day": {"default": None, LIMITED: 1}})

    async def _freeze(self):
        server = self.chance.choice(self.rules.servers["a"])
        await server.fall_ill("frozen")
        self.rules.on_tick()
        await asyncio.sleep(self.chance.choice((5, 25, 50)))
        await server.thaw()

    async def _ignore_checks(self):
        """The common server has no thread to spare for a check, while it answers a long run of requests."""
        (server,) = self.rules.servers["b"]
        server.answers_checks = False
        self.rules.seen["checks ignored"] += 1
        for _ in range(20):
            self._send("ann", "b", "work 2.5")
            await asyncio.sleep(2)
        server.answers_checks = True

    async def _work_slowly(self):
        self.is_quiet = True
        await self._send("ann", "b", "work 45", may_stream=False)
        self.is_quiet = False

    async def _abandon(self):
        """One tenant's abandoned requests reserve its whole budget at a server that hangs."""
        (server,) = self.rules.servers["b"]
        self.is_quiet = True
        await asyncio.gather(*self.clients)
        await server.fall_ill(self.chance.choice(("hung", "frozen")))
        self.rules.on_tick()
        for _ in range(4):
            await self._send(LIMITED, "b", "work 1", patience_s=1, may_stream=False)
        await asyncio.sleep(35)
        await self._send(LIMITED, "b", "work 1", patience_s=10)
        self.is_quiet = False
        await server.thaw()
