"""Generate the benchmark's long-prompt workloads, for servers that batch and cache as vLLM does.

A simulated server takes 100 ms per token instead of a GPU's 20, and answers have a fifth of the tokens, so
that two CPU cores can handle the streams. Requests then last as long as they would on a GPU.
"""

import random
from collections.abc import Callable, Iterator

from e2e.bench.workloads import SITES, Request, Schedule, Server, Workload, arrivals

type Message = tuple[str, str]
type Prompt = tuple[float, tuple[Message, ...], int]
"""One prompt: its send time in seconds, its messages, and the tokens of its answer."""

_DOCUMENTS = 70
_AGENT_TURNS = 10
_LONG_SHARE = 1 / 8


def generate(workload: Workload, seed: int) -> Schedule:
    """Return a long-prompt workload's servers and requests.

    The prompts depend only on the kind of workload and the seed, and not on the number of edges.
    """
    chance = random.Random(f"{workload.prompts} {seed}")  # noqa: S311 - no secret
    prompts = sorted(_GENERATORS[workload.prompts](chance, workload))
    requests = []
    for at, messages, tokens in prompts:
        if at < workload.seconds:
            requests.append(Request(at, chance.randrange(len(workload.edges)), messages, tokens))
    servers = [_server(site, site) for site in SITES]
    servers.append(_server("home-2", "home"))
    return Schedule(tuple(servers), tuple(requests))


def _server(name: str, site: str) -> Server:
    return Server(
        name,
        site,
        running=256,
        ttft_ms=0,
        itl_ms=100,
        prefill_us=100,
        kv_blocks=1250,
        block_tokens=128,
        batch_tokens=8192,
    )


def _text(chance: random.Random, tokens: int) -> str:
    return chance.randbytes(2 * tokens).hex()  # four characters are one token


def _documents(chance: random.Random, workload: Workload) -> Iterator[Prompt]:
    library = [_text(chance, 6000) for _ in range(_DOCUMENTS)]
    for at in arrivals(chance, workload.phases, 5):
        yield at, (("system", chance.choice(library)), ("user", _text(chance, 400))), 20


def _inline(chance: random.Random, workload: Workload) -> Iterator[Prompt]:
    for at, messages, tokens in _documents(chance, workload):
        joined = "".join(text for _, text in messages)
        yield at, (("user", joined),), tokens


def _agents(chance: random.Random, workload: Workload) -> Iterator[Prompt]:
    instructions = [_text(chance, 4000) for _ in range(3)]
    for began in arrivals(chance, workload.phases, 0.8):
        at = began
        messages: tuple[Message, ...] = (
            ("system", chance.choice(instructions)),
            ("user", _text(chance, 500)),
        )
        for _ in range(_AGENT_TURNS):
            yield at, messages, 12
            at += chance.uniform(2.5, 4)
            result = _text(chance, chance.randint(200, 2000))
            messages += (("assistant", _text(chance, 60)), ("user", result))


def _mixed(chance: random.Random, workload: Workload) -> Iterator[Prompt]:
    for at in arrivals(chance, workload.phases, 9):
        if chance.random() < _LONG_SHARE:
            yield at, (("user", _text(chance, chance.randint(8000, 24_000))),), 6
        else:
            yield at, (("user", _text(chance, chance.randint(100, 600))),), chance.randint(10, 80)


_GENERATORS: dict[str, Callable[[random.Random, Workload], Iterator[Prompt]]] = {
    "documents": _documents,
    "inline": _inline,
    "agents": _agents,
    "mixed": _mixed,
}
