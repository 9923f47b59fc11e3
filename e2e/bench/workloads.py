"""The benchmark's workloads, and the seeded generator of their servers and requests."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal

SITES = ("home", "east", "west")
LOST_SITE, SHARED_SITE = "west", "east"
_SHORTEST, _LONGEST = 2, 4  # tokens of an answer


@dataclass(frozen=True, slots=True)
class Server:
    """A simulated model server. The fields after `site` are flags of praxis-sim."""

    name: str
    site: str
    running: int = 4
    ttft_ms: float = 100
    itl_ms: float = 1000
    prefill_us: float = 0
    load_factor: float = 1
    kv_blocks: int = 1000
    block_tokens: int = 1
    batch_tokens: int = 0


@dataclass(frozen=True, slots=True)
class Request:
    """One scheduled request of a benchmark's workload.

    Attributes:
        at: Seconds into the run.
        edge: An index into the workload's edges; None goes straight to a server.
    """

    at: float
    edge: int | None
    messages: tuple[tuple[str, str], ...]
    max_tokens: int
    tenant: str = "big"


@dataclass(frozen=True, slots=True)
class Schedule:
    """The servers and timed requests of one benchmark seed, which every compared router gets alike.

    `scaling` describes how they were derived from a trace.
    """

    servers: tuple[Server, ...]
    requests: tuple[Request, ...]
    scaling: str = ""


@dataclass(frozen=True, slots=True)
class Workload:
    """One benchmark workload: how its load changes over time, and the servers and edges that take it.

    Attributes:
        batch: Workloads with the same number run at the same time, and lower numbers first.
        edges: The lab's services that take its requests.
        phases: Each phase's seconds, and its load as a share of all servers' capacity. The second phase is
            the burst or the outage.
        slowness: For each server, how many times slower than normal it is.
        declares_slots: If true, the InferenceProviders set `maxConcurrency`.
        outside_load: The share of one server's capacity that other clients use directly.
        small_share: The share of requests that come from the small tenant.
        loses: What is killed when the second phase starts.
        prompts: The generator in `e2e.bench.prompts` that makes its requests; empty for short ones.
    """

    name: str
    intent: str
    batch: int
    edges: tuple[str, ...] = ("edge-1",)
    phases: tuple[tuple[float, float], ...] = ((30, 0.45), (60, 0.85), (30, 0.45))
    slowness: tuple[float, ...] = (1, 1, 1)
    system_tokens: int = 1
    declares_slots: bool = False
    outside_load: float = 0
    small_share: float = 0
    loses: Literal["edge", "region"] | None = None
    prompts: str = ""

    @property
    def seconds(self) -> float:
        return sum(seconds for seconds, _ in self.phases)

    @property
    def burst(self) -> tuple[float, float]:
        """The start and end of the second phase (the burst or outage) in seconds; equal if there is none."""
        return self.phases[0][0], sum(seconds for seconds, _ in self.phases[:2])


_LOCAL = Workload(
    "local",
    "The edge stands beside one of three servers. A burst at 70% of capacity.",
    batch=2,
    edges=("edge-home",),
    phases=((30, 0.2), (60, 0.7), (30, 0.2)),
)
_EDGE_LOSS = Workload(
    "edge-loss",
    "One of two edges is killed at 60% of capacity.",
    batch=5,
    edges=("edge-1", "edge-2"),
    phases=((20, 0.6), (40, 0.6)),
    loses="edge",
)
TRACE = Workload(
    "trace",
    "A recorded trace through two edges with prefix affinity, to four servers.",
    batch=4,
    edges=("edge-prefix-1", "edge-prefix-2"),
    phases=((120, 0.7),),
)
_DOCUMENTS = Workload(
    "documents",
    "Questions about 70 long documents, each in the system message.",
    batch=7,
    edges=("edge-prefix-1",),
    phases=((120, 1),),
    prompts="documents",
)
_AGENTS = replace(
    _DOCUMENTS, name="agents", intent="Agent runs of ten turns, which grow.", batch=9, prompts="agents"
)
_THREE_EDGES = ("edge-prefix-1", "edge-prefix-2", "edge-prefix-3")
LONG_PROMPTS = (
    _DOCUMENTS,
    replace(
        _DOCUMENTS, name="inline", intent="The document is in the user message.", batch=8, prompts="inline"
    ),
    _AGENTS,
    replace(
        _DOCUMENTS, name="mixed", intent="Short chats beside very long prompts.", batch=10, prompts="mixed"
    ),
    replace(
        _DOCUMENTS, name="documents-3", intent="As `documents`, at three edges.", batch=11, edges=_THREE_EDGES
    ),
    replace(_AGENTS, name="agents-3", intent="As `agents`, at three edges.", batch=12, edges=_THREE_EDGES),
)
WORKLOADS = (
    Workload("equal", "Three equal servers. A burst at 85% of capacity.", batch=1),
    Workload("uneven", "One of three servers is three times slower.", batch=1, slowness=(1, 1, 3)),
    Workload("kv", "Four running requests fill a server's KV cache.", batch=1, system_tokens=220),
    _LOCAL,
    replace(_LOCAL, name="local-declared", intent="As `local`, with maxConcurrency.", declares_slots=True),
    Workload(
        "outside",
        "Four edges, while other clients use 70% of one server. A burst at 83% of capacity in all.",
        batch=2,
        edges=("edge-1", "edge-2", "edge-3", "edge-4"),
        phases=((30, 0.3), (60, 0.6), (30, 0.3)),
        outside_load=0.7,
    ),
    Workload(
        "overload",
        "A burst at 130% of capacity, a tenth of it from a small tenant. maxConcurrency and a queue of 4 s.",
        batch=3,
        edges=("edge-short-queue",),
        phases=((20, 0.45), (60, 1.3), (10, 0.45)),
        declares_slots=True,
        small_share=0.1,
    ),
    TRACE,
    _EDGE_LOSS,
    replace(
        _EDGE_LOSS,
        name="region-loss",
        intent="One of three sites loses its gateway, operator and server at 60% of capacity.",
        batch=6,
        loses="region",
    ),
    *LONG_PROMPTS,
)


def capacity(server: Server) -> float:
    """Return how many of the generated requests *server* can complete per second."""
    return server.running * 1000 / (server.ttft_ms + server.itl_ms * ((_SHORTEST + _LONGEST) / 2 - 1))


def generate(workload: Workload, seed: int) -> Schedule:
    """Return the simulated servers and the requests of a short-prompt workload, with Poisson arrivals.

    The workloads `local` and `local-declared` get the same requests for the same seed.
    """
    chance = random.Random(f"{workload.name.removesuffix('-declared')} {seed}")  # noqa: S311 - no secret
    servers = tuple(
        Server(site, site, ttft_ms=100 * factor, itl_ms=1000 * factor)
        for site, factor in zip(SITES, workload.slowness, strict=True)
    )

    def request(at: float, edge: int | None) -> Request:
        tokens = chance.randint(_SHORTEST, _LONGEST)
        question = " ".join(f"w{chance.randrange(1000)}" for _ in range(tokens))
        messages = (("system", "x " * workload.system_tokens), ("user", question))
        tenant = "small" if chance.random() < workload.small_share else "big"
        return Request(at, edge, messages, tokens, tenant)

    own = arrivals(chance, workload.phases, sum(map(capacity, servers)))
    requests = [request(at, chance.randrange(len(workload.edges))) for at in own]
    if workload.outside_load:
        shared = capacity(servers[SITES.index(SHARED_SITE)])
        outside = arrivals(chance, [(workload.seconds, workload.outside_load)], shared)
        requests += [request(at, None) for at in outside]
    return Schedule(servers, tuple(sorted(requests, key=lambda each: each.at)))


def arrivals(chance: random.Random, phases: Sequence[tuple[float, float]], rate: float) -> Iterator[float]:
    start = 0.0
    for seconds, load in phases:
        at = start
        start += seconds
        while (at := at + chance.expovariate(rate * load)) < start:
            yield at
