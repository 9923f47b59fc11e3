"""Connect a listener to its filter chain, by creating an Exchange for each request.

An Exchange runs one request through the filters. While the gateway is overloaded, new requests get 503
instead.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from edge.chain import Chain, Exchange
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.errors import error_response
from edge.wire.faults import End, LocalFault
from edge.wire.handler import Handler, Peer
from edge.wire.messages import Request, Response
from grid.telemetry.metrics import Cell


@dataclass(slots=True)
class OverloadState:
    """Holds the name of the exceeded resource limit while new requests get 503, and otherwise None."""

    overload_reason: str | None = None


_OVERLOADED: Final = LocalFault(
    503, "overloaded", "The gateway is overloaded. Try again later.", retry_after_s=1
)


class OverloadedExchange(Exchange):
    """A request that is shed with 503 before any head filter runs. It is still counted and logged."""

    def on_head(self) -> Response | None:
        return replace(self.refuse(_OVERLOADED), close=True)


@dataclass(slots=True)
class ChainService:
    """Serves one listener by running each of its requests through the current filter chain."""

    chain: Chain
    now: Callable[[], float]
    overload_state: OverloadState
    metrics: EdgeMetrics
    listener: str
    active: Cell = field(init=False)

    def __post_init__(self) -> None:
        self.active = self.metrics.active[self.listener,]

    def open(self, request: Request, peer: Peer) -> Handler:
        self.active.value += 1
        if self.overload_state.overload_reason is not None:
            self.metrics.overload.add(self.overload_state.overload_reason)
            return OverloadedExchange(self.chain, request, peer, self.now)
        return Exchange(self.chain, request, peer, self.now)

    def refuse(self, fault: LocalFault, peer: Peer) -> Response:
        """Return the error response for a request that is refused before any filter runs.

        Its head is invalid or timed out, or its connection is over the listener's limit. The refusal is
        counted in the metrics, and passed to the chain's hooks, such as the access log.
        """
        exchange = Exchange(self.chain, Request(), peer, self.now)
        exchange.status, exchange.refusal = fault.status, fault.code
        exchange.ended_at, exchange.end = exchange.started_at, End.COMPLETE
        for on_refused in self.chain.refused:
            on_refused(exchange)
        if fault.code == "overloaded":
            self.metrics.overload.add("listener_connections")
        self.metrics.refusals.add(fault.code)
        self.metrics.errors.add("downstream")
        response = error_response(fault.status, fault.code, fault.why, retry_after_s=fault.retry_after_s)
        if fault.status == 503 and any(step.name == "provider_route" for step in self.chain.steps):
            return replace(response, fields=(*response.fields, (b"x-ai-provider-unsent", b"1")))
        return response
