"""Edges, provider gateways, Grid's load estimates and model servers under seeded traffic, in virtual time.

The filters and Grid's functions are the real ones. Only the network and the model servers are simulated.
"""

import asyncio
import json
import random
import ssl
from collections import OrderedDict
from dataclasses import dataclass, field, replace

from edge.chain import WAIT, Reply, Response
from edge.filters.grid_route.filter import GridRoute
from edge.filters.load_balancer.filter import LoadBalancer
from edge.filters.provider_route.filter import ProviderRoute
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.pool import UpstreamTls
from grid.contract.overlay import Tier
from grid.scoring.concurrency import LearnedConcurrency, learn
from grid.scoring.load_weight import UNLOADED, weigh
from tests.edge.kit import routing
from tests.edge.kit.filter_bench import FilterHarness
from tests.kit.overlays import document, encoded
from tests.kit.virtual_time import VirtualTimeLoop

SLOTS, PREFILL_S, MEAN_DECODE_S, SCRAPE_S, HOP_S = 4, 0.1, 2.0, 15, 0.002
CALM_S, BURST_S = 30, 60
PATH = "/v1/chat/completions"


@dataclass(frozen=True)
class Scene:
    """load: calm and burst, as shares of all capacity. outside: other traffic, as a share of the first server."""

    slowness: tuple[float, ...] = (1, 1, 1)
    load: tuple[float, float] = (0.45, 0.85)
    beside_first: bool = False
    declared: bool = False
    edges: int = 1
    outside: float = 0.0
    small_tenant: float = 0.0
    conversations: int = 0
    options: dict = field(default_factory=dict)

    @property
    def capacity(self):
        return sum(SLOTS / (PREFILL_S + MEAN_DECODE_S) / slow for slow in self.slowness)


@dataclass
class Ask:
    """A request. waited_s: until its first token or refusal. site: None if refused."""

    at: float
    tenant: str
    edge: int
    decode_s: float
    topic: int
    waited_s: float = 0.0
    site: int | None = None
    hit: bool = False

    @property
    def in_burst(self):
        return CALM_S <= self.at < CALM_S + BURST_S


def now():
    return asyncio.get_running_loop().time()


class LoopClock:
    now = wall = staticmethod(now)


class Server:
    """Runs SLOTS requests at once, queues without limit, and caches the last 40 topics."""

    def __init__(self, number, slowness):
        self.number, self.slowness = number, slowness
        self.slots, self.present, self.peak, self.cache = asyncio.Semaphore(SLOTS), 0, 0, OrderedDict()

    async def serve(self, ask, on_first_token=lambda: None):
        self.present += 1
        self.peak = max(self.peak, self.present)
        async with self.slots:
            ask.hit = self.cache.pop(ask.topic, False)
            self.cache[ask.topic] = True
            if len(self.cache) > 40:
                self.cache.popitem(last=False)
            await asyncio.sleep(PREFILL_S * self.slowness)
            ask.site, ask.waited_s = self.number, now() - ask.at
            on_first_token()
            await asyncio.sleep(ask.decode_s * self.slowness)
        self.present -= 1


class LeastConnections:
    def __init__(self, scene, servers, _folder, chance):
        self.servers, self.chance = servers, chance
        self.open = [[0] * len(servers) for _ in range(scene.edges)]

    async def run(self):
        pass

    async def send(self, ask):
        counts = self.open[ask.edge]
        server = min(self.servers, key=lambda each: (counts[each.number], self.chance.random()))
        counts[server.number] += 1
        await server.serve(ask)
        counts[server.number] -= 1


class Grid:
    def __init__(self, scene, servers, folder, chance):
        self.scene, self.servers, self.chance = scene, servers, chance
        self.listed = [
            replace(
                routing.candidate(
                    f"s{n}", n, tier=Tier.SAME_SITE if scene.beside_first and not n else Tier.CROSS_REGION
                ),
                external=False,
                max_concurrency=SLOTS * scene.declared,
            )
            for n in range(len(servers))
        ]
        self.clusters = tuple(each.cluster for each in self.listed)
        (folder / "overlay").write_bytes(encoded(document()))
        (folder / "key").write_bytes(bytes(range(32)))
        self.edges = [self._edge(folder) for _ in range(scene.edges)]
        self.gateways = {each.cluster: self._gateway(each) for each in self.listed}
        self._publish()

    def _edge(self, folder):
        harness = FilterHarness(clock=LoopClock())
        context = harness.setup(clusters=self.clusters)
        for cluster in context.clusters.values():
            cluster.tls = UpstreamTls(ssl.create_default_context, cluster.name)
        options = {
            "overlay_file": str(folder / "overlay"),
            "start_unready": True,
            "provider_hop_clusters": list(self.clusters),
            "affinity": {"secret_file": str(folder / "key")},
            "spread": "least_request",
        }
        route = GridRoute.build(GridRoute.config.model_validate(options | self.scene.options), context)
        return harness, route, LoadBalancer.build(None, context)

    def _gateway(self, listed):
        harness = FilterHarness(clock=LoopClock())
        served = {
            "candidate_id": listed.stable_id,
            "model": routing.MODEL,
            "paths": [PATH],
            "cluster": "east",
        }
        return harness, harness.build(ProviderRoute, provider_id="gateway", routes=[served])

    def _publish(self):
        for _, route, _ in self.edges:
            route.view.snapshot = routing.snapshot(*self.listed)

    async def run(self):
        """Scrape as the operators do."""
        learned, weights = [LearnedConcurrency()] * len(self.servers), [UNLOADED] * len(self.servers)
        await asyncio.sleep(self.chance.uniform(0, SCRAPE_S))
        while True:
            waiting = [max(0, server.present - SLOTS) for server in self.servers]
            for n, server in enumerate(self.servers):
                running = server.present - waiting[n]
                learned[n] = learn(learned[n], running, queued=waiting[n] > 0, now=now())
                weights[n] = weigh(weights[n], waiting[n], min(waiting), running, now())
                self.listed[n] = replace(
                    self.listed[n],
                    load_percent=weights[n].percent,
                    learned_concurrency=0 if self.scene.declared else learned[n].value,
                )
            self._publish()
            await asyncio.sleep(SCRAPE_S)

    async def send(self, ask):
        harness, *filters = self.edges[ask.edge]
        body = {"messages": [{"role": "user", "content": f"topic {ask.topic}"}], "stream": True}
        exchange = harness.exchange(*filters, body=json.dumps(body).encode())
        exchange.model, exchange.tenant = routing.MODEL, ask.tenant
        outcome = exchange.on_body()
        while True:
            if outcome is WAIT:
                resumed = asyncio.get_running_loop().create_future()
                exchange.on_wait(resumed.set_result)
                outcome = await resumed
            elif isinstance(outcome, Response):
                ask.waited_s = now() - ask.at
                break
            elif await self._forward(ask, exchange, outcome.name):
                break
            else:
                outcome = exchange.on_unsent(RemoteFault(Cause.BUSY, unsent=True))
        exchange.on_end(End.COMPLETE, 0)

    async def _forward(self, ask, exchange, cluster):
        """Return False if the provider gateway refuses."""
        harness, provider = self.gateways[cluster]
        await asyncio.sleep(HOP_S)
        hop = harness.exchange(
            provider, fields={k.decode(): v.decode() for k, v in exchange.request.fields.items()}
        )
        hop.model = routing.MODEL
        is_accepted = provider.on_body(hop) is None
        assert is_accepted or hop.refusal == "backend_full"
        if is_accepted:
            exchange.on_reply(Reply(200, []))
            await self.servers[self.clusters.index(cluster)].serve(ask, lambda: first_event(exchange))
        hop.on_end(End.COMPLETE, 0)
        await asyncio.sleep(HOP_S)
        return is_accepted


def _arrivals(chance, rates):
    at = 0.0
    while (at := at + chance.expovariate(rates[CALM_S <= at < CALM_S + BURST_S])) < 2 * CALM_S + BURST_S:
        yield at


def _asks(scene, seed):
    """The small tenant uses only the last edge, and then the large one uses only the others."""
    chance, asks = random.Random(seed), []
    for at in _arrivals(chance, [scene.capacity * share for share in scene.load]):
        is_small = chance.random() < scene.small_tenant
        others = max(1, scene.edges - bool(scene.small_tenant))
        edge = scene.edges - 1 if is_small else chance.randrange(others)
        topic = chance.randrange(scene.conversations or 1 << 60)
        asks.append(Ask(at, "small" if is_small else "large", edge, chance.randint(1, 3), topic))
    if scene.outside:
        rate = scene.outside * SLOTS / (PREFILL_S + MEAN_DECODE_S)
        asks += [Ask(at, "outside", -1, chance.randint(1, 3), -1) for at in _arrivals(chance, [rate] * 2)]
    return sorted(asks, key=lambda ask: ask.at)


def play(scene, balancer, seed, folder):
    """Return the requests that went through *balancer*, and the servers."""
    asks, servers = _asks(scene, seed), [Server(n, slow) for n, slow in enumerate(scene.slowness)]

    async def main():
        arm = balancer(scene, servers, folder, random.Random(seed))
        background = asyncio.create_task(arm.run())  # noqa: TID251 - cancelled below
        async with asyncio.TaskGroup() as group:
            for ask in asks:
                await asyncio.sleep(ask.at - now())
                group.create_task(servers[0].serve(ask) if ask.edge < 0 else arm.send(ask))
        background.cancel()

    state = random.getstate()
    random.seed(seed)  # the edges' tie-breaks
    try:
        with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
            runner.run(main())
    finally:
        random.setstate(state)
    return [ask for ask in asks if ask.edge >= 0], servers


def p95(asks):
    waits = sorted(ask.waited_s for ask in asks if ask.site is not None)
    return waits[int(0.95 * (len(waits) - 1))]


def first_event(exchange):
    """Do what the engine does with a stream's first event."""
    exchange.observer.observe(b"data: {}\n\n", is_framed=False)
    exchange.on_first_event()
