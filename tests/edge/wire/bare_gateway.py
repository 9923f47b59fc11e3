"""Run a test gateway with one listener on a free port, one chain and one or more clusters."""

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from edge.chain import Chain, Exchange, Request, Response, Step, Traits
from edge.wire.engine import Engine
from edge.wire.errors import error_response
from edge.wire.faults import LocalFault
from edge.wire.handler import Peer
from edge.wire.limits import Limits
from edge.wire.listener import Listener
from edge.wire.pool import Cluster, Endpoint, PoolLimits, Timeouts, UpstreamTls


@dataclass
class SendTo:
    """Route every request to the first cluster, with the others as failover targets."""

    clusters: Sequence[Cluster]
    traits: Traits = field(default_factory=lambda: Traits(writes=frozenset({"upstream"})))

    def on_body(self, exchange: Exchange) -> Response | None:
        others = iter(self.clusters[1:])
        exchange.upstream = self.clusters[0]
        exchange.next_upstream = lambda _: next(others, None)
        return None


class ChainService:
    """Opens an Exchange per request and remembers it. chain: may be swapped."""

    def __init__(self, engine: Engine, chain: Chain) -> None:
        self._clock = engine.now
        self.chain = chain
        self.exchanges: list[Exchange] = []
        self.refused: list[LocalFault] = []

    def open(self, request: Request, peer: Peer) -> Exchange:
        exchange = Exchange(self.chain, request, peer, self._clock)
        self.exchanges.append(exchange)
        return exchange

    def refuse(self, fault: LocalFault, peer: Peer) -> Response:
        self.refused.append(fault)
        return error_response(fault.status, fault.code, fault.why, retry_after_s=fault.retry_after_s)


@dataclass
class Gateway:
    """A running gateway. `service.exchanges` records its requests."""

    engine: Engine
    listener: Listener
    service: ChainService
    clusters: tuple[Cluster, ...]

    @property
    def port(self) -> int:
        return self.listener.port


def cluster(
    *ports: int,
    name: str = "backend",
    timeouts: Timeouts | None = None,
    caps: PoolLimits | None = None,
    tls: UpstreamTls | None = None,
) -> Cluster:
    """Build a cluster of loopback endpoints."""
    endpoints = [Endpoint("127.0.0.1", port) for port in ports]
    return Cluster(name, endpoints, timeouts=timeouts or Timeouts(), caps=caps or PoolLimits(), tls=tls)


@asynccontextmanager
async def gateway(
    *clusters: Cluster,
    steps: Sequence[Step] = (),
    limits: Limits | None = None,
    tls: ssl.SSLContext | None = None,
    max_connections: int | None = None,
) -> AsyncIterator[Gateway]:
    """Run a gateway for the duration of the block. *steps* run before routing."""
    async with Engine() as engine:
        service = ChainService(engine, Chain([*steps, Step("send_to", SendTo(clusters))]))
        listener = await engine.listen(
            service, "127.0.0.1", limits=limits, tls=tls, max_connections=max_connections
        )
        yield Gateway(engine, listener, service, clusters)
