"""Collect the evidence of each attempt for the health board, and start the probes that it calls for."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from edge.chain import Chain, Exchange, Reply
from edge.filters.failure_policy import BY_CAUSE, final_sign, parse_retry_after
from edge.filters.grid_route.probe_request import ProbeTarget, api_of
from edge.filters.grid_route.prober import Prober
from edge.routing.error_text import error_event, event_sign, status_sign
from edge.routing.health import Evidence, Sign, State
from edge.routing.health_board import HealthBoard
from edge.routing.load import Load
from edge.routing.overlay_store import OverlayStore
from edge.telemetry.model_calls import is_free
from edge.wire.faults import RemoteFault
from edge.wire.own_request import Outbound
from edge.wire.sse import is_event_stream

_SUCCESS: Final = Sign.SUCCESS  # on Python 3.11 an Enum member lookup costs as much as a call


class ProbeMemory:
    """What probing keeps across reloads, by stable ID. good_paths: where the server last succeeded."""

    def __init__(self) -> None:
        self.probers: dict[str, Prober] = {}
        self.good_paths: dict[str, bytes] = {}


class Judge:
    """One grid_route's link to the health board. Each attempt is judged once.

    load: None unless the filter routes by least-request, which probes need.
    """

    def __init__(
        self,
        board: HealthBoard,
        overlays: OverlayStore,
        memory: ProbeMemory,
        outbound: Outbound,
        now: Callable[[], float],
        wall: Callable[[], float],
    ) -> None:
        self.board = board
        self.load: Load | None = None
        self._overlays = overlays
        self._memory = memory
        self._outbound = outbound
        self._now = now
        self._wall = wall

    def on_unsent(self, exchange: Exchange, fault: RemoteFault) -> None:
        sign = Sign.SHED if fault.is_limited else BY_CAUSE[fault.cause].sign
        self._record(exchange, sign, fault.cause.value)

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Judge a failure, or a response that is not streamed, before the client can ask again."""
        if reply.local:
            if exchange.fault is not None:
                self.on_unsent(exchange, exchange.fault)
            return
        if self.board.troubled:
            self.board.restore(exchange.cluster or "", "answered")
        if reply.status >= 300:
            self._record_refusal(exchange, reply, status_sign(reply.status, exchange.excerpt))
        elif self.board.troubled and not is_event_stream(reply.get(b"content-type")):
            self._note_progress(exchange, is_complete=False)

    def on_first_event(self, exchange: Exchange) -> None:
        if error_event(exchange.excerpt):
            return
        self._note_progress(exchange, is_complete=False)
        if exchange.active_attempt is not None:
            exchange.active_attempt.streams_for = exchange.candidate

    def on_end(self, exchange: Exchange) -> None:
        if not exchange.is_unjudged:
            return
        sign = final_sign(exchange)
        if sign is _SUCCESS:
            self._note_progress(exchange, is_complete=True)
        elif exchange.fault is not None:
            self._record(exchange, sign, exchange.fault.cause.value)
        else:
            self._record(exchange, sign, "error event")

    def did_no_work(self, exchange: Exchange, reply: Reply) -> bool:
        """Return whether the response proves that the server did not start on the request, and judge it."""
        if reply.status >= 300:
            sign = status_sign(reply.status, exchange.excerpt)
        else:
            first = exchange.excerpt.lstrip()
            sign = event_sign(first) if first and error_event(first) == first else None
        if sign is not Sign.SHED and sign is not Sign.NOT_READY:
            return False
        self._record_refusal(exchange, reply, sign)
        return True

    def _record_refusal(self, exchange: Exchange, reply: Reply, sign: Sign | None) -> None:
        if reply.status == 404:
            # A probe can tell a wrong URL from a client's wrong ID. An MCP server's 404 is about a session.
            sign = Sign.ERROR if self._probe_path(exchange) else sign
            sign = sign if exchange.mcp is None else None
        retry_after_s = parse_retry_after(reply.get(b"retry-after") or b"", self._wall())
        cause = f"status {reply.status}" if reply.status >= 300 else "error event"
        self._record(exchange, sign, cause, retry_after_s or 0.0)

    def _note_progress(self, exchange: Exchange, *, is_complete: bool) -> None:
        key = exchange.candidate
        if key is None or not exchange.is_unjudged or is_free(exchange.request):
            return
        server = self.board.server(key, exchange.cluster or "", exchange.model or "")
        server.progress(exchange.sent_at, self._now(), is_complete=is_complete)
        if self.board.troubled:
            self.board.publish(key, server)
        if is_complete and exchange.probe_path:
            self._memory.good_paths[key] = exchange.probe_path

    def _record(self, exchange: Exchange, sign: Sign | None, cause: str, retry_after_s: float = 0.0) -> None:
        cluster, key = exchange.cluster, exchange.candidate
        is_unjudged, exchange.is_unjudged = exchange.is_unjudged, False
        if sign is None or not is_unjudged or cluster is None or key is None:
            return
        model, path = exchange.model or "", self._probe_path(exchange)
        if sign is Sign.UNREACHABLE:
            key, model, path = cluster, "", b""
        attempt = exchange.active_attempt
        has_company = attempt is not None and attempt.has_company()
        evidence = Evidence(
            sign, cause, exchange.sent_at, exchange.tenant, has_company, bool(path), retry_after_s
        )
        server = self.board.server(key, cluster, model)
        server.observe(evidence, self._now())
        server.listed_at = self._overlays.listed_at.get(key, 0.0)
        exchange.was_shed = sign is Sign.UNAVAILABLE and server.state is State.BUSY
        self.board.publish(key, server)
        chain = exchange.configuration
        if path and self.load is not None and isinstance(chain, Chain):
            self._probe(key, ProbeTarget(chain, cluster, model, path), self.load)

    def _probe_path(self, exchange: Exchange) -> bytes:
        """Return the path at which to probe the attempt's server; empty if it cannot be probed."""
        if not exchange.probe_path or self._outbound.connector is None:
            return b""
        path = self._memory.good_paths.get(exchange.candidate or "", exchange.probe_path)
        return path if api_of(path) else b""

    def _probe(self, key: str, target: ProbeTarget, load: Load) -> None:
        prober = self._memory.probers.get(key)
        if prober is None:
            prober = Prober(key, target, self.board, load, self._outbound, self._now)
            self._memory.probers[key] = prober
        prober.target = target
        prober.wake()
