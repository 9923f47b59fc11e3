"""Routers in front of servers that batch and cache as vLLM does, under seeded traffic in virtual time.

The gateway's filters and praxis-sim's models are the real ones. The network takes no time.
"""

import heapq
import itertools
import random
from collections import Counter, deque
from dataclasses import dataclass, field
from statistics import mean
from typing import ClassVar

import msgspec

from edge.chain import Reply
from edge.filters.grid_route.filter import GridRoute
from edge.filters.load_balancer.filter import LoadBalancer
from edge.simulator.batching import BatchModel
from edge.simulator.load import LoadModel
from edge.wire.faults import End
from tests.edge.kit.filter_bench import Clock, FilterHarness

BLOCK_TOKENS, TOKEN_BYTES, BUDGET, STEP_S, TOKEN_S = 128, 4, 2048, 0.02, 0.0001
WARM_S = 30


@dataclass(frozen=True)
class Scene:
    """traffic: names of the generators below. load: a factor on their rates, which suit four servers.

    slowness: the time factor of the first server. reports: usage includes the cached tokens.
    caches_from_s: until then the servers' caches are off.
    """

    traffic: tuple[str, ...]
    edges: int = 1
    servers: int = 4
    load: float = 1.0
    documents: int = 70
    document_tokens: int = 6000
    cache_tokens: int = 160_000
    caches_from_s: float = 0.0
    slowness: float = 1.0
    reports: bool = True
    streams: bool = True
    tenants: int = 1
    seconds: float = 150


@dataclass
class Ask:
    messages: list
    output: int
    at: float
    then: object
    tenant: str = "t0"
    tokens: int = 0
    cached: int = 0
    waited_s: float = 0.0
    blocks: list = field(default_factory=list)
    on_first: object = None
    on_last: object = None


def _text(name, tokens):
    return f"{name:.<16}" * (tokens * TOKEN_BYTES // 16)


def _say(role, name, tokens):
    return {"role": role, "content": _text(name, tokens)}


def _arrivals(scene, chance, rate):
    at = 0.0
    while (at := at + chance.expovariate(rate * scene.load)) < scene.seconds:
        yield at


# A generator yields (start, turns). A turn is (new messages, output tokens, pause before the next turn).
def documents(scene, chance):
    library = chance.randrange(10_000)  # so that each seed has other homes
    for at in _arrivals(scene, chance, 5):
        document = _say("system", f"d{library}.{chance.randrange(scene.documents)}", scene.document_tokens)
        yield at, [([document, _say("user", f"q{at:.6f}", 400)], 100, 0)]


def inline(scene, chance):
    for at, [([document, question], output, _)] in documents(scene, chance):
        yield at, [([{"role": "user", "content": document["content"] + question["content"]}], output, 0)]


def _agent_turns(chance, at, preamble, count):
    turns = [[preamble, _say("user", f"t{at:.6f}", 500)]]
    for turn in range(count - 1):
        result = _say("user", f"r{at:.6f}.{turn}", chance.randint(200, 2000))
        turns.append([_say("assistant", f"a{at:.6f}", 60), result])
    return [(messages, 60, chance.uniform(0.5, 2)) for messages in turns]


def agents(scene, chance):
    for at in _arrivals(scene, chance, 0.8):
        yield at, _agent_turns(chance, at, _say("system", f"s{chance.randrange(3)}", 4000), 10)


def coding(scene, chance):
    for at in _arrivals(scene, chance, 0.4):
        yield at, _agent_turns(chance, at, _say("system", "preamble", 12_000), 20)


def mixed(scene, chance):
    for at in _arrivals(scene, chance, 9):
        if chance.random() < 1 / 8:
            yield at, [([_say("user", f"m{at:.6f}", chance.randint(8000, 24000))], 30, 0)]
        else:
            yield at, [([_say("user", f"m{at:.6f}", chance.randint(100, 600))], chance.randint(50, 400), 0)]


TRAFFIC = {each.__name__: each for each in (documents, inline, agents, coding, mixed)}


class Timeline(Clock):
    def __init__(self):
        super().__init__(0.0)
        self._due, self._order = [], itertools.count()

    def after(self, seconds, action, *arguments):
        heapq.heappush(self._due, (self.at + seconds, next(self._order), action, arguments))

    def run(self):
        while self._due:
            self.at, _, action, arguments = heapq.heappop(self._due)
            action(*arguments)


class Server:
    def __init__(self, timeline, cache_tokens, slowness, caches_from_s):
        self.timeline, self.slowness = timeline, slowness
        self.caches_from_s = caches_from_s
        self.batch = BatchModel(BUDGET)
        self.cache = LoadModel(0, None, cache_tokens // BLOCK_TOKENS, BLOCK_TOKENS)
        self.asks, self.ending, self.steps = {}, {}, 0

    def serve(self, ask):
        was_idle = not self.asks
        if self.timeline.at >= self.caches_from_s:
            ask.cached = self.cache.look_up(ask.blocks)
        self.asks[id(ask)] = ask
        self.batch.add(id(ask), ask.tokens - ask.cached)
        if was_idle:
            self._begin_step()

    def _begin_step(self):
        step = self.batch.step()
        self.timeline.after((STEP_S + step.tokens * TOKEN_S) * self.slowness, self._end_step, step)

    def _end_step(self, step):
        self.steps += 1
        for number in step.prefilled:
            ask = self.asks[number]
            ask.waited_s = self.timeline.at - ask.at
            ask.on_first()
            self.ending.setdefault(self.steps + ask.output, []).append(number)
        for number in self.ending.pop(self.steps, ()):
            self.batch.remove(number)
            ask = self.asks.pop(number)
            ask.on_last()
            ask.then()
        if self.asks:
            self._begin_step()


class LeastConnections:
    def __init__(self, scene, _timeline, chance):
        self.chance = chance
        self.open = Counter(dict.fromkeys(range(scene.servers), 0))

    def choose(self, _ask):
        return min(self.open, key=lambda server: (self.open[server], self.chance.random()))

    def route(self, ask):
        server = self.choose(ask)
        self.open[server] += 1
        ask.on_first = lambda: None
        ask.on_last = lambda: self.open.subtract([server])
        return server


class LongestMatch(LeastConnections):
    """The usual cache-aware rule: the server that was sent most of the prompt, if that is over 30% of it."""

    def __init__(self, scene, timeline, chance):
        super().__init__(scene, timeline, chance)
        self.last_sent_to = {}

    def choose(self, ask):
        known = list(itertools.takewhile(self.last_sent_to.__contains__, ask.blocks))
        is_match = len(known) > 0.3 * len(ask.blocks)
        server = self.last_sent_to[known[-1]] if is_match else super().choose(ask)
        self.last_sent_to.update(dict.fromkeys(ask.blocks, server))
        return server


class PrefixHash(LeastConnections):
    """smg's `prefix_hash`: a hash of the first 256 tokens, unless that server is far busier than the mean."""

    def choose(self, ask):
        opening = ask.messages[0]["content"][: 256 * TOKEN_BYTES]
        server = random.Random(opening).randrange(len(self.open))
        mean_open = self.open.total() / len(self.open)
        is_overloaded = self.open[server] > max(1.25 * mean_open, mean_open + 10)
        return super().choose(ask) if is_overloaded else server


class Gateway:
    prefix_affinity = True
    prefix_scopes: ClassVar = {}

    def __init__(self, scene, timeline, _chance):
        self.scene = scene
        self.harness = FilterHarness(clock=timeline)
        clusters = tuple(map(str, range(scene.servers)))
        options = {
            "local_site": "here",
            "spread": "least_request",
            "session_affinity": {"enabled": True, "portable": True},
            "prefix_affinity": self.prefix_affinity,
            "prefix_scopes": self.prefix_scopes,
            "candidates": [{"name": "m", "site": "here", "cluster": each} for each in clusters],
        }
        context = self.harness.setup(clusters=clusters)
        route = GridRoute.build(GridRoute.config.model_validate(options), context)
        self.filters = route, LoadBalancer.build(None, context)

    def route(self, ask):
        body = msgspec.json.encode({"messages": ask.messages, "stream": self.scene.streams})
        exchange = self.harness.exchange(*self.filters, body=body)
        exchange.model = "m"
        exchange.tenant = ask.tenant

        def on_first():
            if self.scene.streams:
                exchange.on_reply(Reply(200, []))
                exchange.observer.observe(b"data: {}\n\n", is_framed=False)
                exchange.on_first_event()

        def on_last():
            if not self.scene.streams:
                exchange.on_reply(Reply(200, []))
            details = {"cached_tokens": ask.cached} if self.scene.reports else None
            usage = {"prompt_tokens": ask.tokens, "prompt_tokens_details": details}
            body = msgspec.json.encode({"usage": usage})
            exchange.on_end(End.COMPLETE, 0, b"data: %b\n\n" % body if self.scene.streams else body)

        ask.on_first, ask.on_last = on_first, on_last
        return int(exchange.on_body().name)


class GatewayWithoutAffinity(Gateway):
    prefix_affinity = False


def prompt_blocks(messages):
    prompt = "".join(message["role"] + message["content"] for message in messages)
    size, key, keys = BLOCK_TOKENS * TOKEN_BYTES, 0, []
    for start in range(0, len(prompt) - size + 1, size):
        key = hash((key, prompt[start : start + size]))
        keys.append(key)
    return keys, len(prompt) // TOKEN_BYTES


@dataclass(frozen=True)
class Result:
    """The mean time to first token, and the share of prompt tokens that were found in a cache."""

    mean_s: float
    cached: float


def play(scene, router, seed):
    timeline, chance, asks = Timeline(), random.Random(seed), []
    sessions = [each for name in scene.traffic for each in TRAFFIC[name](scene, chance)]
    factors = [scene.slowness] + [1.0] * (scene.servers - 1)
    servers = [Server(timeline, scene.cache_tokens, factor, scene.caches_from_s) for factor in factors]
    edges = [router(scene, timeline, random.Random(seed + n)) for n in range(scene.edges)]

    def take_turn(history, turns):
        if not turns or timeline.at > scene.seconds:
            return
        messages, output, pause_s = turns.popleft()
        history = history + messages
        ask = Ask(history, output, timeline.at, lambda: timeline.after(pause_s, take_turn, history, turns))
        ask.blocks, ask.tokens = prompt_blocks(history)
        ask.tenant = f"t{len(asks) % scene.tenants}"
        asks.append(ask)
        servers[chance.choice(edges).route(ask)].serve(ask)

    for at, turns in sessions:
        timeline.after(at, take_turn, [], deque(turns))
    state = random.getstate()
    random.seed(seed)  # the gateway's tie-breaks
    try:
        timeline.run()
    finally:
        random.setstate(state)
    warm = [ask for ask in asks if ask.at > WARM_S]
    cached = sum(ask.cached for ask in warm) / sum(ask.tokens for ask in warm)
    return Result(mean(ask.waited_s for ask in warm), cached)
