"""A pure model of the simulator's queue, KV cache and slowdown under load.

A request runs, waits in FIFO order or is refused. A running request holds KV blocks for its prompt and
completion. Prompt blocks stay in a prefix cache afterwards.
"""

from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Literal

type QueueState = Literal["running", "waiting", "refused"]


@dataclass(slots=True)
class MetricOverrides:
    """Values that replace the load metrics in tests; None reports the real value."""

    queue: int | None = None
    kv: float | None = None


@dataclass(slots=True)
class LoadModel:
    """The simulated server's running and queued requests, and their use of the KV cache.

    `capacity` requests run at once, and `room` more can wait. A `room` of None means no limit.
    """

    capacity: int
    room: int | None
    kv_blocks: int
    block_tokens: int
    pins: MetricOverrides = field(default_factory=MetricOverrides)
    queries: int = 0
    hits: int = 0
    _running: dict[int, int] = field(default_factory=dict)
    _waiting: OrderedDict[int, None] = field(default_factory=OrderedDict)
    _prefixes: OrderedDict[int, None] = field(default_factory=OrderedDict)

    @property
    def running(self) -> int:
        return len(self._running)

    @property
    def waiting(self) -> int:
        return len(self._waiting) if self.pins.queue is None else self.pins.queue

    @property
    def kv(self) -> float:
        """The fraction of KV cache blocks that running requests use, 0..1, or its override if one is set."""
        if self.pins.kv is not None:
            return self.pins.kv
        return min(1.0, sum(self._running.values()) / self.kv_blocks)

    @property
    def utilization(self) -> float:
        """The fraction of capacity in use, 0..1."""
        return min(1.0, len(self._running) / self.capacity) if self.capacity else 1.0

    def offer(self, request: int) -> QueueState:
        """Start, queue or refuse a new request, depending on the free capacity, and return which."""
        if len(self._running) < self.capacity and not self._waiting:
            self._running[request] = 0
            return "running"
        if self.room is not None and len(self._waiting) >= self.room:
            return "refused"
        self._waiting[request] = None
        return "waiting"

    def hold(self, request: int, tokens: int) -> None:
        """Reserve KV blocks for a running request's tokens."""
        self._running[request] = -(-tokens // self.block_tokens)

    def done(self, request: int) -> tuple[int, ...]:
        """Remove a running or queued request, and return the requests that start as a result."""
        self._running.pop(request, None)
        self._waiting.pop(request, None)
        return self.advance()

    def advance(self) -> tuple[int, ...]:
        """Start and return as many queued requests as the current capacity allows."""
        started = []
        while self._waiting and len(self._running) < self.capacity:
            request, _ = self._waiting.popitem(last=False)
            self._running[request] = 0
            started.append(request)
        return tuple(started)

    def look_up(self, blocks: list[int], rest: int = 0) -> int:
        """Return the number of cached prompt tokens, and add the prompt's blocks to the LRU prefix cache.

        rest: the prompt's tokens after its last full block, which are never cached.
        """
        cached = 0
        for block in blocks:
            if block not in self._prefixes:
                break
            cached += 1
        for block in reversed(blocks):  # the tail is evicted first: it is useless without the head
            self._prefixes[block] = None
            self._prefixes.move_to_end(block)
        while len(self._prefixes) > self.kv_blocks:
            self._prefixes.popitem(last=False)
        self.queries += len(blocks) * self.block_tokens + rest
        self.hits += cached * self.block_tokens
        return cached * self.block_tokens


def slowdown(utilization: float, load_factor: float) -> float:
    """Return the latency multiplier: 1 when idle, *load_factor* at full capacity."""
    return 1.0 + (load_factor - 1.0) * utilization
