"""Load balancing strategies.

A strategy picks one of the available endpoints; the pool has already removed unhealthy and tried ones.
Strategies use no I/O or clock, and randomness is injected. Each has a separate weighted variant, so that
equal weights cost nothing extra.

    round_robin        each in turn                                  in proportion to the weights
    least_connections  the fewest requests in flight, then in turn   per unit of weight
    p2c                the less busy one of two drawn at random      drawn by weight, busy per unit of weight
    consistent_hash    the same key, the same endpoint               a share of the keys by weight
"""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from math import log
from typing import Final, Literal, Protocol, TypeVar


class WeightedEndpoint(Protocol):
    """An upstream endpoint as a load balancer sees it: its requests in flight and its weight.

    `weight` is at least 1, and `str()` gives the address.
    """

    in_flight: int
    weight: int


E = TypeVar("E", bound=WeightedEndpoint)


class Strategy(Protocol[E]):
    """Pick one of *open_endpoints*, which is never empty. Only consistent_hash uses *key*."""

    def __call__(self, open_endpoints: Sequence[E], key: bytes = b"", /) -> E: ...


@dataclass(frozen=True, slots=True)
class KeyFrom:
    """The part of a request that consistent hashing uses to choose an endpoint.

    `header` is the lower-case header name, if `source` is `header`.
    """

    source: Literal["header", "path", "client_address", "session"]
    header: bytes = b""


def panics(healthy: int, known: int, percent: int) -> bool:
    """Return whether fewer than *percent* of the endpoints are healthy. 0 disables panic mode."""
    return healthy * 100 < percent * known


class RoundRobin:
    """Rotate through the endpoints. Changes to the endpoint set do not reset the counter."""

    __slots__ = ("_turn",)

    def __init__(self) -> None:
        self._turn = -1

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        self._turn += 1
        return open_endpoints[self._turn % len(open_endpoints)]


class LeastConnections:
    """Pick the endpoint with the fewest requests in flight. Ties rotate, so an idle cluster spreads load."""

    __slots__ = ("_turn",)

    def __init__(self) -> None:
        self._turn = -1

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        self._turn += 1
        start = self._turn % len(open_endpoints)
        rotated = (*open_endpoints[start:], *open_endpoints[:start])
        return min(rotated, key=lambda endpoint: endpoint.in_flight)


class TwoChoices:
    """Pick the less busy of two random endpoints, or the first on a tie.

    See Mitzenmacher 2001, "The power of two choices in randomized load balancing". *draw* returns independent
    numbers in [0, 1).
    """

    __slots__ = ("_draw",)

    def __init__(self, draw: Callable[[], float]) -> None:
        self._draw = draw

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        count = len(open_endpoints)
        if count == 1:
            return open_endpoints[0]
        first, second = int(self._draw() * count), int(self._draw() * (count - 1))
        one, other = open_endpoints[first], open_endpoints[second + (second >= first)]
        return one if one.in_flight <= other.in_flight else other


_CYCLE: Final = 1 << 40
"""The units of virtual time in one round of weighted round robin.

An endpoint's picks are this number divided by its weight apart. It is large enough that rounding in that
division shifts a pick only once in 2**24 rounds.
"""


@dataclass(slots=True)
class _Schedule:
    """When weighted round robin picks one endpoint, in virtual time.

    `due` is the next pick and `stride` the interval between picks. `offset` delays the first pick, so that
    endpoints interleave.
    """

    due: int
    stride: int
    offset: int


class WeightedRoundRobin:
    """Weighted round robin by stride scheduling (Waldspurger 1995).

    The endpoint that is due first is picked and rescheduled 1/weight later in virtual time. A recovered
    endpoint starts afresh without catching up, so the others keep their share to within one pick.
    """

    __slots__ = ("_now", "_schedules")

    def __init__(self, endpoints: Iterable[WeightedEndpoint]) -> None:
        self._now = 0
        self._schedules = {
            id(endpoint): _initial_schedule(n, endpoint.weight) for n, endpoint in enumerate(endpoints)
        }

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        schedules, now = self._schedules, self._now
        chosen = open_endpoints[0]
        first: _Schedule | None = None
        for endpoint in open_endpoints:
            schedule = schedules[id(endpoint)]
            if schedule.due < now:
                schedule.due = now + schedule.offset
            if first is None or schedule.due < first.due:
                chosen, first = endpoint, schedule
        if first is not None:
            self._now = first.due
            first.due += first.stride
        return chosen


def _initial_schedule(number: int, weight: int) -> _Schedule:
    stride = _CYCLE // weight
    offset = stride * ((number * 633 + 512) % 1024) // 1024  # 633/1024 is the golden ratio's fraction
    return _Schedule(offset, stride, offset)


class WeightedLeastConnections:
    """Pick the fewest requests in flight per unit of weight; ties use weighted round robin."""

    __slots__ = ("_turns",)

    def __init__(self, endpoints: Iterable[WeightedEndpoint]) -> None:
        self._turns = WeightedRoundRobin(endpoints)

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        loads = [endpoint.in_flight / endpoint.weight for endpoint in open_endpoints]
        least = min(loads)
        return self._turns([e for e, load in zip(open_endpoints, loads, strict=True) if load == least])


class WeightedTwoChoices(TwoChoices):
    """Draw two endpoints by weight, and pick the one that is less busy per unit of weight."""

    __slots__ = ()

    def __call__(self, open_endpoints: Sequence[E], _key: bytes = b"", /) -> E:
        one = _pick_by_weight(open_endpoints, self._draw())
        if len(open_endpoints) == 1:
            return one
        other = _pick_by_weight(
            [endpoint for endpoint in open_endpoints if endpoint is not one], self._draw()
        )
        return one if one.in_flight * other.weight <= other.in_flight * one.weight else other


def _pick_by_weight[E: WeightedEndpoint](endpoints: Sequence[E], at: float) -> E:
    """Pick an endpoint with a probability proportional to its weight, from the random *at* in [0, 1)."""
    left = at * sum(endpoint.weight for endpoint in endpoints)
    for endpoint in endpoints:
        left -= endpoint.weight
        if left < 0:
            return endpoint
    return endpoints[-1]


class Rendezvous:
    """Consistent hashing by highest score (Thaler and Ravishankar 1998).

    Scores depend only on the key and endpoint address, so all gateways agree, also across restarts. Removing
    an endpoint moves only its own keys.
    """

    __slots__ = ("_factors",)

    def __init__(self, endpoints: Iterable[WeightedEndpoint]) -> None:
        self._factors = {id(endpoint): _factor(endpoint) for endpoint in endpoints}

    def __call__(self, open_endpoints: Sequence[E], key: bytes = b"", /) -> E:
        factors, hashed = self._factors, _hash(key)
        chosen, highest = open_endpoints[0], -1
        for endpoint in open_endpoints:
            score = hashed * factors[id(endpoint)] & _64_BITS
            if score > highest:
                chosen, highest = endpoint, score
        return chosen


class WeightedRendezvous(Rendezvous):
    """Weighted rendezvous hashing (Schindelhauer and Schomaker 2005).

    It matches `Rendezvous` for equal weights, so changing one weight moves as few keys as possible.
    """

    __slots__ = ()

    def __call__(self, open_endpoints: Sequence[E], key: bytes = b"", /) -> E:
        factors, hashed = self._factors, _hash(key)
        chosen, highest = open_endpoints[0], 0.0
        for endpoint in open_endpoints:
            unit = ((hashed * factors[id(endpoint)] & _64_BITS) + 1) / _PAST_64_BITS
            score = endpoint.weight / -log(unit)
            if score > highest:
                chosen, highest = endpoint, score
        return chosen


_64_BITS = (1 << 64) - 1
_PAST_64_BITS = float((1 << 64) + (1 << 12))  # keeps the quotient below 1


def _factor(endpoint: WeightedEndpoint) -> int:
    """Derive the endpoint's odd multiplier for multiplicative hashing (Dietzfelbinger et al. 1997)."""
    return _hash(str(endpoint).encode()) | 1


def _hash(key: bytes) -> int:
    return int.from_bytes(blake2b(key, digest_size=8).digest())


Name = Literal["round_robin", "least_connections", "p2c", "consistent_hash"]


def build_strategy[E: WeightedEndpoint](
    name: Name, endpoints: Sequence[E], draw: Callable[[], float] | None = None
) -> Strategy[E]:
    """Create a cluster's strategy. *draw* is the random source for p2c, seeded by the system by default."""
    even = len({endpoint.weight for endpoint in endpoints}) == 1
    match name:
        case "round_robin":
            return RoundRobin() if even else WeightedRoundRobin(endpoints)
        case "least_connections":
            return LeastConnections() if even else WeightedLeastConnections(endpoints)
        case "p2c":
            source = draw or random.random  # the module's generator is reseeded in each forked worker
            return TwoChoices(source) if even else WeightedTwoChoices(source)
        case "consistent_hash":
            return Rendezvous(endpoints) if even else WeightedRendezvous(endpoints)
