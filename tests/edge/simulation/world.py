"""A real gateway, its servers, its clients and its operator, seeded and in virtual time."""

# ruff: noqa: TID251 - every task is awaited or cancelled in `run`
import asyncio
import json
import random
from contextlib import AsyncExitStack

from edge.keys.key_store import create_key, revoke_keys
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge, write
from tests.edge.kit.model_servers import AILMENTS, HABITS, ModelServer, now
from tests.edge.simulation.rules import TIMEOUT_S, Ask, Rules
from tests.kit.virtual_time import VirtualTimeLoop

ACTS = 6
SLOTS = 2
MODELS = ("a", "b")
SHUTDOWN_S = 8


class World:
    """A gateway that is configured in the short form."""

    slots = SLOTS
    timeout_s = TIMEOUT_S

    def __init__(self, seed, folder):
        self.chance = random.Random(seed)
        self.folder = folder
        self.rules = Rules(may_spill=self.chance.random() < 0.2)
        self.ceiling = self.chance.choice((SLOTS, SLOTS, None))
        self.keys = {name: create_key(folder / "keys.json", name) for name in ("ann", "bob", "eve", "tmp")}
        self.clients = []
        self.is_quiet = False

    async def run(self):
        async with AsyncExitStack() as stack:
            self.own = []
            for number in range(3):
                habits = HABITS[self.chance.choice(sorted(HABITS))]
                server = ModelServer(f"own-{number}", habits, self.slots, self.rules.on_request)
                self.own.append(await stack.enter_async_context(server))
            self.paid = []
            for number in range(2):
                server = ModelServer(f"paid-{number}", on_request=self.rules.on_request)
                self.paid.append(await stack.enter_async_context(server))
            self.rules.retried = {server for server in self.own if self.chance.random() < 0.3}
            self.edge = await stack.enter_async_context(edge(self.folder, self._configure(), now=now))
            self.port = self.edge.port()
            background = [asyncio.create_task(self._steady_traffic()), asyncio.create_task(self._watch())]
            acts = self._acts()
            for _ in range(ACTS):
                await self.chance.choice(acts)()
                await asyncio.sleep(self.chance.uniform(0, 5))
            for task in background:
                task.cancel()
            await asyncio.wait(background)
            await self._shut_down()
            await asyncio.gather(*self.clients)

    def _acts(self):
        return (
            self._ail,
            self._ail,
            self._poison,
            self._stall,
            self._stall_the_fallback,
            self._hang_up,
            self._burst,
            self._reconfigure,
        )

    def _configure(self):
        """Choose each model's servers, of which both have one in common, and return the file's text."""
        shared, other = self.chance.sample(self.own, 2)
        servers = {"a": [shared, other][: self.chance.choice((1, 2))], "b": [shared]}
        fallback = self.chance.choice(self.paid)
        self.rules.configured(servers, fallback, self.ceiling)
        return self._render(servers, fallback)

    def _render(self, servers, fallback):
        models = []
        for name, listed in servers.items():
            models.append(
                {"name": name, "servers": [self._entry(each) for each in listed], "fallback": fallback.url}
            )
        settings = {"listen": "127.0.0.1:0", "keys_file": "keys.json", "timeout_secs": self.timeout_s}
        return json.dumps(settings | {"fallback_when_busy": self.rules.may_spill, "models": models})

    def _entry(self, server):
        entry = {"url": server.url}
        if self.ceiling:
            entry["max_concurrency"] = self.ceiling
        if server in self.rules.retried:
            entry["retry_when_busy"] = True
        return entry

    async def _steady_traffic(self):
        while True:
            await asyncio.sleep(self.chance.expovariate(1.0))
            if not self.is_quiet:
                self._send(self.chance.choice(("ann", "bob", "eve")), self.chance.choice(MODELS), "work 0.5")

    async def _watch(self):
        while True:
            await asyncio.sleep(0.25)
            self.rules.on_tick()

    async def _ail(self):
        server = self.chance.choice(self.rules.servers["a"])
        await server.fall_ill(self.chance.choice(AILMENTS))
        self.rules.on_tick()
        await asyncio.sleep(self.chance.choice((3, 15, 50)))
        await server.restart()

    async def _poison(self):
        model = self.chance.choice(MODELS)
        for _ in range(15):
            self._send("eve", model, "poison")
            await asyncio.sleep(0.02)

    async def _stall(self):
        self.is_quiet = self.chance.random() < 0.5
        self._send("eve", self.chance.choice(MODELS), "endless")
        await asyncio.sleep(self.timeout_s + 1)
        self.is_quiet = False

    async def _stall_the_fallback(self):
        (server,) = self.rules.servers["b"]
        await server.fall_ill("stopped")
        self.rules.on_tick()
        self.is_quiet = True  # or other answers would show that the fallback works
        await asyncio.sleep(2)
        await self._send("eve", "b", "endless")
        self.is_quiet = False
        await server.restart()

    async def _hang_up(self):
        model = self.chance.choice(MODELS)
        for _ in range(6):
            await self._send("eve", model, "endless", patience_s=0.4)

    async def _burst(self):
        """One model's clients queue up, while the other's keep the common server busy."""
        for _ in range(8):
            self._send("ann", "b", "work 1")
        for _ in range(40):
            self._send("bob", "a", "work 1")
            await asyncio.sleep(0.2)

    async def _reconfigure(self):
        for number in range(12):
            self._send(("ann", "tmp")[number % 2], "b", "work 2")
        await asyncio.sleep(1)
        await self.chance.choice((self._reload, self._revoke))()

    async def _reload(self):
        write(self.folder, self._configure())
        await self.edge.reloader.reload()

    async def _revoke(self):
        revoke_keys(self.folder / "keys.json", "tmp")
        self.rules.revoked[self.keys["tmp"]] = now()
        self.keys["tmp"] = create_key(self.folder / "keys.json", "tmp")
        await self.edge.reloader.reload()

    async def _shut_down(self):
        for _ in range(8):
            self._send("ann", "b", "work 6")
        await asyncio.sleep(1)
        self.rules.stopped_at = now()
        await self.edge.server.stop(SHUTDOWN_S)

    def _send(self, tenant, model, work, patience_s=None, may_stream=True):
        prompt = f"{work} #{len(self.clients)}"
        ask = Ask(prompt, tenant, self.keys[tenant], model, now())
        self.rules.asks[prompt] = ask
        task = asyncio.create_task(self._ask(ask, self.chance.random() < 0.6 and may_stream, patience_s))
        self.clients.append(task)
        return task

    async def _ask(self, ask, is_stream, patience_s):
        body = {
            "model": ask.model,
            "messages": [{"role": "user", "content": ask.prompt}],
            "stream": is_stream,
        }
        headers = [b"Authorization: Bearer " + ask.key.encode(), b"Connection: close"]
        if ask.tenant == "eve":
            body["models"] = ["costly"]
            headers += [b"Cookie: private", b"X-Forwarded-For: private"]
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        writer.write(raw_http.post(json.dumps(body).encode(), b"/v1/chat/completions", *headers))
        try:
            async with asyncio.timeout(patience_s):
                answer = await reader.read()
        except TimeoutError:
            answer = None
        except ConnectionError:
            answer = b""
        writer.close()
        self.rules.on_answer(ask, answer)


def play(seed, folder, kind=World):
    """Run one seed, and return its `Rules` with what they saw."""
    world = kind(seed, folder)
    state = random.getstate()
    random.seed(seed)  # the gateway's tie-breaks
    try:
        with world.rules.reading_the_log(), asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
            runner.run(world.run())
    finally:
        random.setstate(state)
    return world.rules
