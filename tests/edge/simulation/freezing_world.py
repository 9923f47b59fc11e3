"""A world whose gateway waits long enough to notice frozen servers, and whose servers have a price."""

import asyncio
import json

from edge.keys.key_store import create_key
from tests.edge.kit.model_servers import now
from tests.edge.simulation.rules import LIMITED, THAW_S, THAWED
from tests.edge.simulation.world import World


class FreezingWorld(World):
    """The tenant `LIMITED` has a budget that two requests reserve. The others have none."""

    timeout_s = 120

    def __init__(self, seed, folder):
        super().__init__(seed, folder)
        self.keys[LIMITED] = create_key(folder / "keys.json", LIMITED)
        self.rules.ends_requests = seed % 2 == 1

    def _acts(self):
        acts = (self._freeze, self._freeze_unattended, self._ignore_checks, self._work_slowly, self._abandon)
        return (*acts, self._freeze if self.rules.ends_requests else self._take_every_thread)

    def _render(self, servers, fallback):
        config = json.loads(super()._render(servers, fallback))
        prices = {"input_price": 1, "output_price": 10}
        for model in config["models"]:
            model["fallback"] = {"url": model["fallback"], "spending": prices}
            for server in model["servers"]:
                server["spending"] = prices
                if self.rules.ends_requests:
                    server["freeze_check"] = True
        return json.dumps(config | {"usd_per_day": {"default": None, LIMITED: 1}})

    async def _freeze(self):
        server = self.chance.choice(self.rules.servers["a"])
        await server.fall_ill("frozen")
        self.rules.on_tick()
        await asyncio.sleep(self.chance.choice((5, 25, 50)))
        await server.thaw()

    async def _freeze_unattended(self):
        """The only client leaves before the gateway has judged the server, which thaws without requests."""
        (server,) = self.rules.servers["b"]
        self.is_quiet = True
        await asyncio.gather(*self.clients)
        await server.fall_ill("frozen")
        self.rules.on_tick()
        await self._send("ann", "b", "work 1", patience_s=10, may_stream=False)
        await asyncio.sleep(40)
        await server.thaw()
        await self._expect_traffic(server)
        self.is_quiet = False

    async def _take_every_thread(self):
        """The common server works for a long time, and meanwhile sends nothing and answers no GET."""
        (server,) = self.rules.servers["b"]
        self.is_quiet = True
        await asyncio.gather(*self.clients)
        server.answers_checks = False
        self.rules.busy_since[server] = now()
        self.rules.seen["busy without a thread"] += 1
        await asyncio.gather(
            *(self._send("ann", "b", "work 50", may_stream=False) for _ in range(self.slots))
        )
        del self.rules.busy_since[server]
        server.answers_checks = True
        await self._expect_traffic(server)
        self.is_quiet = False

    async def _expect_traffic(self, server):
        await asyncio.sleep(THAW_S)
        await self._send("bob", "b", "work 0.5")
        ask = next(reversed(self.rules.asks.values()))
        self.rules.seen["thawed"] += 1
        self.rules.check(ask.sent_to == [server], THAWED, ask.prompt)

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
