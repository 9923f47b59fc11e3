"""Upstream clusters at run time: endpoints and their connection pools.

`Cluster.take` does no I/O. It reserves a pooled connection or an endpoint to dial, and the caller reports
back with `give_back`, `drop` or `gone`.

Idle connections are reused newest first, since those are the least likely to have been closed. The oldest
expire after `caps.idle_s`.
"""

import math
import ssl
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from edge.wire.encoder import host_line
from edge.wire.faults import Cause
from edge.wire.load_balancing import KeyFrom, RoundRobin, Strategy, panics


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Upstream timeouts in seconds.

    connect_s: DNS, TCP and TLS together.
    first_byte_s: from sending the request to the response head.
    idle_s: between response reads, while the client keeps up.
    total_s: from the first attempt to the end; None by default, since a completion may stream for hours.
    attempts_s: no new attempt starts after this long.
    first_event_s: replaces `idle_s` until a stream's first event; with 0, `idle_s` applies there too.
    """

    connect_s: float = 5.0
    first_byte_s: float = 300.0
    idle_s: float = 120.0
    total_s: float | None = None
    attempts_s: float = 10.0
    first_event_s: float = 0.0


@dataclass(frozen=True, slots=True)
class PoolLimits:
    """Connection pool limits.

    connections: per cluster, after which requests get 503; None is unlimited.
    idle: pooled connections per endpoint.
    idle_s: seconds that a connection stays pooled. The default is below the 5 s after which common model
        servers close idle connections.
    attempts: endpoints tried per request, including the first.
    dns_refresh_s: a connection to a DNS name is not pooled again after this long, so traffic follows DNS.
    """

    connections: int | None = None
    idle: int = 64
    idle_s: float = 4.0
    attempts: int = 3
    dns_refresh_s: float = 30.0


@dataclass(frozen=True, slots=True)
class Balancing:
    """A cluster's load balancing settings.

    strategy: picks the endpoint. It has state, so it is never shared between clusters.
    key_from: the source of the hash key, if the strategy needs one.
    panic_percent: below this healthy percentage, unhealthy endpoints get traffic too; 0 disables it.
    """

    strategy: Strategy[Endpoint] = field(default_factory=RoundRobin)
    key_from: KeyFrom | None = None
    panic_percent: int = 0


@dataclass(frozen=True, slots=True)
class Proxy:
    """An HTTP proxy that opens tunnels. authorization: the value of Proxy-Authorization, or empty."""

    host: str
    port: int
    authorization: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class UpstreamTls:
    """Upstream TLS settings.

    context: returns the SSL context. It is called per connection, to pick up reloaded certificates.
    server_name: used for SNI and certificate verification.
    proxy: the HTTP proxy through which connections are tunnelled, if any.
    """

    context: Callable[[], ssl.SSLContext]
    server_name: str
    proxy: Proxy | None = None


class Connection(Protocol):
    """An upstream connection as the pool sees it."""

    @property
    def endpoint(self) -> Endpoint: ...

    def is_usable(self) -> bool:
        """Return whether the connection still appears open, without writing to it."""

    def close(self) -> None:
        """Close a connection that the pool has already removed."""


@dataclass(slots=True, eq=False)
class Endpoint:
    """One upstream address with its connection pool.

    healthy: set by health checks.
    open: the number of connections, including idle ones and those still being opened.
    idle: pooled connections, newest last.
    weight: relative share of requests, at least 1.
    last_error, logged_at: the last connection error, empty after a success, and when one was last logged.
    """

    host: str
    port: int
    healthy: bool = True
    in_flight: int = 0
    open: int = 0
    idle: list[Connection] = field(default_factory=list)
    weight: int = 1
    last_error: str = ""
    logged_at: float = -math.inf

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Cluster:
    """A named group of upstream endpoints.

    authority: the Host header sent upstream.
    watchers: called with (endpoint, ok) when an attempt ends, unless the outcome says nothing about the
        endpoint, as when the client left. Ok means a complete response below 500.
    connected: called with the seconds each new connection took.
    """

    def __init__(
        self,
        name: str,
        endpoints: Iterable[Endpoint],
        *,
        authority: str | None = None,
        timeouts: Timeouts = Timeouts(),
        caps: PoolLimits = PoolLimits(),
        balancing: Balancing | None = None,
        tls: UpstreamTls | None = None,
    ) -> None:
        self.name = name
        self.endpoints = tuple(endpoints)
        self.timeouts = timeouts
        self.caps = caps
        self.tls = tls
        self.watchers: list[Callable[[Endpoint, bool], None]] = []
        self.connected: Callable[[float], None] | None = None
        self.authority = authority or (tls.server_name if tls else str(self.endpoints[0]))
        self.url = f"{'https' if tls else 'http'}://{self.authority}/"
        self.host_line = host_line(self.authority)
        balancing = balancing or Balancing()
        self.key_from = balancing.key_from
        self.panic_percent = balancing.panic_percent
        self._strategy = balancing.strategy
        self._closed = False

    def __copy__(self) -> Cluster:
        """Make a shallow copy that shares endpoints, connections, watchers and balancing state."""
        copy = Cluster(
            self.name,
            self.endpoints,
            authority=self.authority,
            timeouts=self.timeouts,
            caps=self.caps,
            tls=self.tls,
        )
        copy.watchers, copy.connected, copy.host_line = self.watchers, self.connected, self.host_line
        copy.key_from, copy.panic_percent = self.key_from, self.panic_percent
        copy._strategy, copy._closed = self._strategy, self._closed
        return copy

    @property
    def open(self) -> int:
        """The number of connections to all endpoints, including idle ones and those being opened."""
        return sum(endpoint.open for endpoint in self.endpoints)

    @property
    def panicking(self) -> bool:
        """Whether so few endpoints are healthy that unhealthy ones get traffic too."""
        healthy = sum(endpoint.healthy for endpoint in self.endpoints)
        return panics(healthy, len(self.endpoints), self.panic_percent)

    def take(self, tried: Collection[Endpoint] = (), key: bytes = b"") -> Connection | Endpoint | Cause:
        """Choose an endpoint that is not in *tried*, and reserve a connection slot there for one request.

        Returns a pooled idle connection if the endpoint has one, and otherwise the Endpoint, to which the
        caller must connect. If nothing is available, this returns the Cause NO_ENDPOINT or FULL and reserves
        nothing. *key* is the request's key for consistent hashing.
        """
        endpoints = self.endpoints
        if len(endpoints) > 1 or tried or not endpoints[0].healthy:
            candidates: Sequence[Endpoint] = [e for e in endpoints if e.healthy]
            percent = self.panic_percent
            if percent and panics(len(candidates), len(endpoints), percent):
                candidates = endpoints
            if tried:
                candidates = [e for e in candidates if e not in tried]
            if not candidates:
                return Cause.NO_ENDPOINT
            endpoint = self._strategy(candidates, key)
        else:
            endpoint = endpoints[0]
        while endpoint.idle:
            connection = endpoint.idle.pop()
            if connection.is_usable():
                endpoint.in_flight += 1
                return connection
            endpoint.open -= 1
            connection.close()
        if self.caps.connections is not None and self.open >= self.caps.connections and not self._make_room():
            return Cause.FULL
        endpoint.in_flight += 1
        endpoint.open += 1
        return endpoint

    def give_back(self, endpoint: Endpoint, connection: Connection) -> bool:
        """Return a reusable connection to the pool, and return True.

        If the pool is full or the cluster is closed, close the connection and return False.
        """
        endpoint.in_flight -= 1
        if self._closed or len(endpoint.idle) >= self.caps.idle:
            endpoint.open -= 1
            connection.close()
            return False
        endpoint.idle.append(connection)
        return True

    def drop(self, endpoint: Endpoint) -> None:
        """Free the pool slot that `take` reserved, after its connection failed or cannot be reused."""
        endpoint.in_flight -= 1
        endpoint.open -= 1

    def tell(self, endpoint: Endpoint, *, ok: bool) -> None:
        """Report whether a request to *endpoint* succeeded to the watchers, such as passive health checks."""
        for watcher in self.watchers:
            watcher(endpoint, ok)

    def gone(self, endpoint: Endpoint, connection: Connection) -> None:
        """Remove a closed or expired idle connection, if it is in the pool."""
        if connection in endpoint.idle:
            endpoint.idle.remove(connection)
            endpoint.open -= 1

    def purge(self, endpoint: Endpoint) -> None:
        """Close all idle connections to *endpoint*; if one was stale, the others are too."""
        while endpoint.idle:
            endpoint.open -= 1
            endpoint.idle.pop().close()

    def close(self) -> None:
        """Close idle connections now and busy ones on their return, after a reload replaced the cluster."""
        self._closed = True
        for endpoint in self.endpoints:
            self.purge(endpoint)

    def _make_room(self) -> bool:
        """Close one idle connection to free a place under the limit; return False if none is idle.

        Idle connections thus never cause a request to be refused.
        """
        for endpoint in self.endpoints:
            if endpoint.idle:
                endpoint.open -= 1
                endpoint.idle.pop(0).close()
                return True
        return False
