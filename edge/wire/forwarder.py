"""Forward one request upstream, with timeouts, retries and failover.

`Handler.is_forwarded` is set just before the first write. Until then other endpoints and clusters are tried,
within `caps.attempts` and `timeouts.attempts_s`. Afterwards there is one retry case: a safe method (RFC 9110,
9.2.1 and 9.2.2) on a stale pooled connection that closed without any response byte. A POST is never replayed.
The flag is cleared again if the upstream proves that it processed nothing. A full backend or a wait in the
handler's queue restarts the limits, since the handler bounds both.
"""

import asyncio
from typing import Final

from edge.wire.body_passes import hide_key, observe_body, rewrite_body
from edge.wire.connector import Connector
from edge.wire.encoder import request_head
from edge.wire.faults import Cause, RemoteFault
from edge.wire.framing import BodyFraming
from edge.wire.handler import WAIT
from edge.wire.key_mask import KeyMask
from edge.wire.messages import Reply, Response
from edge.wire.pool import Cluster, Endpoint
from edge.wire.response_parser import ResponseParser
from edge.wire.response_writer import ResponseWriter
from edge.wire.sse import has_whole_event, is_event_stream
from edge.wire.timer_wheel import TimerWheel
from edge.wire.upstream import UpstreamConnection, UpstreamRequest

_SAFE: Final = frozenset((b"GET", b"HEAD", b"OPTIONS"))

EXCERPT_BYTES: Final = 4096
_LEAST_OVERTIME_S: Final = 30.0

_MAX_ATTEMPTS: Final = 16
"""The most upstream attempts of one request across all clusters, which prevents a retry storm.

The limit is higher only for a route that allows more clusters than this. The count starts again after a wait
in a queue, or a refusal by a busy server.
"""


class Forwarder(UpstreamRequest):
    """Sends one client request upstream, with retries and failover, and relays the response."""

    __slots__ = (
        "_attempts",
        "_cluster",
        "_connector",
        "_dial",
        "_endpoint",
        "_ends_at",
        "_is_overdue",
        "_key_mask",
        "_max_attempts",
        "_max_response_bytes",
        "_replying",
        "_response_bytes",
        "_started_at",
        "_tried",
        "_upstream",
        "_wheel",
        "_writer",
    )

    def __init__(
        self,
        writer: ResponseWriter,
        wheel: TimerWheel,
        connector: Connector,
        cluster: Cluster,
        max_response_bytes: int,
    ) -> None:
        self._writer = writer
        self._wheel = wheel
        self._connector = connector
        self._cluster = cluster
        self._started_at = wheel.now
        self._ends_at: float | None = None  # see `go_on_alone`
        self._endpoint: Endpoint | None = None
        self._upstream: UpstreamConnection | None = None
        self._dial: asyncio.Task[None] | None = None
        self._tried: tuple[Endpoint, ...] = ()
        self._attempts = self._response_bytes = 0
        self._max_response_bytes = max_response_bytes
        self._max_attempts = cluster.caps.attempts
        self._replying = self._is_overdue = False
        self._key_mask: KeyMask | None = None

    def attempt(self, last: Cause | None = None) -> None:
        """Send the request to the cluster's next endpoint, or give up on the cluster if none is available.

        *last* is why the previous attempt failed.
        """
        cluster = self._cluster
        if cluster.key_from is None:
            choice = cluster.take(self._tried)
        else:
            key = self._writer.handler.balance_key(cluster.key_from)
            choice = cluster.take(self._tried, key)
        self._attempts += 1
        if type(choice) is UpstreamConnection:
            self._endpoint = choice.endpoint
            self._send(choice)
        elif type(choice) is Endpoint:
            self._endpoint = choice
            self._dial = self._connector.dial(cluster, choice, self)
        elif isinstance(choice, Cause):
            self._give_up(last or choice)

    def on_dialed(self, seconds: float) -> None:
        self._writer.handler.connect_s += seconds

    def on_connected(self, upstream: UpstreamConnection) -> None:
        self._dial = None
        self._send(upstream)

    def on_connect_failed(self, cause: Cause) -> None:
        """Try another endpoint or cluster after a failed connection attempt, since nothing was sent."""
        self._dial = None
        # FULL means that the gateway itself ran out of descriptors or memory, which must not count against
        # the endpoint's health.
        self._drop(ok=None if cause is Cause.FULL else False)
        self._next(cause)

    def on_internal_error(self) -> None:
        """Abort the request after a connection callback raised."""
        self._writer.on_internal_error()

    def cancel(self) -> None:
        """Abort the connection attempt or upstream request, as when the client has left."""
        if self._dial is not None:
            self._dial.cancel()
            self._dial = None
        if self._upstream is not None:
            self._upstream.close()
        self._drop(ok=None)

    def pause(self) -> None:
        """Stop reading from the upstream while the client is slow."""
        if self._upstream is not None and self._replying:
            self._upstream.pause()

    def resume(self) -> None:
        """Resume reading from the upstream and restart its idle timer."""
        if self._upstream is not None and self._replying:
            self._upstream.resume()
            self._arm(self._upstream, self._cluster.timeouts.idle_s)

    # Called by the upstream connection.

    def on_data(self) -> None:
        """Forward newly parsed response data to the client."""
        upstream, writer = self._upstream, self._writer
        if upstream is None:
            return
        reader = upstream.reader
        if not self._replying and self._holds_reply(reader):
            return
        if self._max_response_bytes and self._exceeds_size_limit(reader):
            self._fail(Cause.TOO_LARGE)
            return
        if not self._replying and not self._begin_reply(reader):
            return
        if not self._pass_body(reader):
            self._fail(Cause.TOO_LARGE)
            return
        raw, pieces = reader.raw, reader.pieces
        if raw is not None:
            reader.raw = None
            writer.forward_chunks(raw, reader.raw_bytes)
        else:
            if pieces:
                reader.pieces = []
            if reader.complete:
                self._complete(upstream)
                writer.end_reply(pieces)
                return
            writer.stream(pieces)
        if reader.faulty:
            self._fail(Cause.PROTOCOL)
        elif not writer.paused:
            timeouts = self._cluster.timeouts
            is_first = timeouts.first_event_s > 0 and writer.awaits_first_event
            self._arm(upstream, timeouts.first_event_s if is_first else timeouts.idle_s)

    def on_lost(self, cause: Cause) -> None:
        """Handle an upstream connection that closed before its response was complete.

        A GET, HEAD or OPTIONS request is retried if its pooled connection closed without a response byte, and
        it has attempts and time left. Any other request fails.
        """
        upstream = self._upstream
        endpoint = self._endpoint
        stale = upstream is not None and upstream.used and not upstream.reader.has_begun
        if (
            stale
            and endpoint is not None
            and self._writer.request.method in _SAFE
            and not self._is_exhausted()
        ):
            self._end_upstream(ok=None)
            self._tried = tuple(e for e in self._tried if e is not endpoint)
            self._cluster.purge(endpoint)
            self.attempt(cause)
        else:
            self._fail(cause)

    def on_certificate_rejected(self) -> None:
        """Try another endpoint, because the server rejected the gateway's TLS client certificate.

        The server never read the request, so sending it again is safe.
        """
        self._end_upstream(ok=False)
        self._writer.handler.is_forwarded = False
        self._next(Cause.TLS)

    def on_timeout(self) -> None:
        """Fail with the total, idle or first-byte timeout. A billed response gets as long again to arrive."""
        deadline, upstream, handler = self._deadline(), self._upstream, self._writer.handler
        cause = Cause.IDLE_TIMEOUT if self._replying else Cause.FIRST_BYTE_TIMEOUT
        if deadline is not None and self._wheel.now >= deadline:
            cause = Cause.TOTAL_TIMEOUT
        if self._replying or self._is_overdue or upstream is None or not handler.outlive_timeout():
            self._fail(cause)
            return
        overtime_s = max(self._cluster.timeouts.first_byte_s, _LEAST_OVERTIME_S)
        self._is_overdue, self._ends_at = True, self._wheel.now + overtime_s
        self._arm(upstream, overtime_s)
        response = handler.answer_timeout(RemoteFault(cause, unsent=False, endpoint=self._name()))
        if response is not None:
            self._writer.respond(response, reads_on=True)

    def go_on_alone(self) -> None:
        """Limit the rest of a request whose client has left to the cluster's first-byte timeout."""
        if not self._is_overdue:
            self._ends_at = self._wheel.now + self._cluster.timeouts.first_byte_s

    def _deadline(self) -> float | None:
        total_s, ends_at = self._cluster.timeouts.total_s, self._ends_at
        if total_s is None or self._is_overdue:
            return ends_at
        return self._started_at + total_s if ends_at is None else min(ends_at, self._started_at + total_s)

    def on_silence(self, is_frozen: bool, ends_requests: bool) -> None:
        """At a frozen server, write off an abandoned request, or end one whose retry could go elsewhere."""
        handler = self._writer.handler
        # This is asked from the start of the silence, because the tenant's spend takes a save to read.
        may_end = ends_requests and handler.has_alternative()
        if is_frozen and not handler.write_off() and may_end:
            self._fail(Cause.FROZEN)

    def is_unanswered(self) -> bool:
        return self._upstream is not None and self._upstream.activity.is_unanswered

    def _pass_body(self, reader: ResponseParser) -> bool:
        """Pass new response body data through the handler's API key mask, observer and rewriter.

        Returns False if the rewriter would have to buffer too much, and otherwise True.
        """
        handler = self._writer.handler
        if handler.upstream_key is not None:
            self._key_mask = hide_key(handler.upstream_key, self._key_mask, reader)
        if handler.rewriter is not None:
            return rewrite_body(handler.rewriter, handler.observer, reader)
        observe_body(handler.observer, reader)
        return True

    def _holds_reply(self, reader: ResponseParser) -> bool:
        """Return True if the upstream's response must not be forwarded to the client now.

        Either more of the body is needed to judge the response, or this method has already disposed of it. It
        discards a refusal and lets the handler choose another upstream. Or it sends the response as an SSE
        error event, because the client already has a 200 stream head. Or a provider gateway has ended it.
        """
        reply, writer = reader.reply, self._writer
        if reply is None:
            return False
        handler = writer.handler
        if reply.status == 503 and handler.says_frozen(reply):
            self._fail(Cause.FROZEN)
            return True
        # The client may already have a 200 stream head, sent to keep its connection alive. A response that is
        # not a stream can then only reach it as an error event, which needs the body.
        is_too_late = writer.has_early_head and not _is_good_stream(reply) and not handler.says_unsent(reply)
        if not is_too_late and not handler.holds(reply):
            return False
        body = reader.collect()
        is_enough = len(body) >= EXCERPT_BYTES or (_is_good_stream(reply) and has_whole_event(body))
        if not (reader.complete or reader.faulty or is_enough):
            return True
        handler.excerpt = body[:EXCERPT_BYTES]
        if not handler.takes_back(reply):
            if is_too_late:
                self._end_refused(reader)
                writer.end_with_error_event(reply, KeyMask(handler.upstream_key or b"").hide(body))
            return is_too_late
        fault = RemoteFault(Cause.DECLINED, unsent=True, endpoint=self._name())
        handler.is_forwarded = False
        self._end_refused(reader)
        self._start_over(handler.on_unsent(fault))
        return True

    def _begin_reply(self, reader: ResponseParser) -> bool:
        """Pass the upstream's response head on to the client, and return True.

        Return False if the head is incomplete or invalid, or if it is a provider gateway's report that the
        request was not forwarded, which starts a failover.
        """
        reply, writer = reader.reply, self._writer
        if reply is None:
            if reader.faulty:
                self._fail(Cause.PROTOCOL)
            return False
        handler = writer.handler
        if reply.status > 400 and handler.says_unsent(reply):
            self._fail_over_unsent(reader, reply)
            return False
        self._replying = True
        if reply.status >= 300 and handler.upstream_key is not None:
            self._key_mask = KeyMask(handler.upstream_key)
            self._key_mask.begin(reply)
        if (
            handler.rewriter is not None
            and reader.until is not BodyFraming.HEAD
            and handler.rewriter.begin(reply)
        ):
            writer.begin_reply(reply, None, None)
        else:
            handler.rewriter = None
            writer.begin_reply(reply, reader.until, reader.length)
        writer.release_body()  # no retry is possible now, and a stream may last for hours
        return True

    def _exceeds_size_limit(self, reader: ResponseParser) -> bool:
        """Return whether the response body, by its declared length or its bytes so far, is too large."""
        if reader.reply is None:
            return False
        if reader.until is BodyFraming.LENGTH:
            # `int()` refuses a very long string of digits, which a length with many leading zeros would be.
            return float(reader.length or b"0") > self._max_response_bytes
        self._response_bytes += sum(map(len, reader.pieces)) if reader.raw is None else reader.raw_bytes
        return self._response_bytes > self._max_response_bytes

    def _send(self, upstream: UpstreamConnection) -> None:
        cluster, request = self._cluster, self._writer.request
        self._upstream = upstream
        self._writer.handler.is_forwarded = True
        head = request_head(request, cluster.host_line, self._writer.handler.withheld_header())
        upstream.send(self, request.method, head, request.body)
        self._arm(upstream, cluster.timeouts.first_byte_s)

    def _arm(self, upstream: UpstreamConnection, in_s: float) -> None:
        wheel, deadline = self._wheel, self._deadline()
        if deadline is not None:
            in_s = min(in_s, deadline - wheel.now)
        wheel.arm(upstream, in_s)

    def _next(self, cause: Cause) -> None:
        """Try another endpoint of this cluster, or give up on the cluster if no attempts or time remain."""
        if self._attempts < self._max_attempts and not self._is_exhausted():
            self.attempt(cause)
        else:
            self._give_up(cause)

    def _give_up(self, cause: Cause, *, is_limited: bool = False) -> None:
        """Give up on this cluster: fail over to another, or respond with an error.

        Failover needs a request that was not sent, and attempts and time left.
        """
        handler = self._writer.handler
        fault = RemoteFault(cause, not handler.is_forwarded, self._name(), is_limited)
        if handler.is_forwarded or self._is_exhausted():
            self._writer.respond(handler.on_failed(fault))
            return
        self._move_on(handler.on_unsent(fault))

    def _move_on(self, outcome: Response | Cluster) -> None:
        if not isinstance(outcome, Response):
            self._cluster, self._tried = outcome, ()
            self._max_attempts = self._attempts + outcome.caps.attempts
            self.attempt()
        elif outcome is WAIT:
            self._writer.handler.on_wait(self._start_over)
        else:
            self._writer.respond(outcome)

    def _start_over(self, outcome: Response | Cluster) -> None:
        self._started_at, self._attempts = self._wheel.now, 0
        self._move_on(outcome)

    def _fail_over_unsent(self, reader: ResponseParser, reply: Reply) -> None:
        """Fail over after a trusted provider gateway reported that it forwarded nothing."""
        handler, endpoint = self._writer.handler, self._name()
        handler.is_forwarded = False
        self._response_bytes = 0
        is_capped = handler.says_capped(reply)
        if not is_capped and reply.get(b"x-ai-provider-full") != b"1":
            self._end_upstream(ok=None)
            cause = Cause.UNSENT if reply.status == 503 else Cause.REJECTED
            self._give_up(cause, is_limited=reply.status == 429)
            return
        self._end_refused(reader)
        cause = Cause.SPENDING_CAP if is_capped else Cause.BUSY
        self._start_over(handler.on_unsent(RemoteFault(cause, unsent=True, endpoint=endpoint)))

    def _end_refused(self, reader: ResponseParser) -> None:
        """End an upstream attempt whose response, such as a refusal by a full server, is not forwarded.

        The connection goes back to the pool if the whole response has arrived, and is closed otherwise. Such
        refusals are routine, so reusing the connection saves the next handshake.
        """
        if self._upstream is not None and reader.complete:
            reader.raw, reader.pieces = None, []
            self._complete(self._upstream)
        else:
            self._end_upstream(ok=None)

    def _fail(self, cause: Cause) -> None:
        """Fail without retrying: send an error, or truncate a response that has started."""
        fault = RemoteFault(cause, unsent=False, endpoint=self._name())
        self._end_upstream(ok=None if cause is Cause.TOO_LARGE else False)
        if self._replying:
            self._writer.break_reply(fault)
        else:
            self._writer.respond(self._writer.handler.on_failed(fault))

    def _complete(self, upstream: UpstreamConnection) -> None:
        """Release the connection after a complete response."""
        cluster, reply = self._cluster, upstream.reader.reply
        self._upstream = self._endpoint = None
        upstream.release()
        if cluster.watchers and reply is not None:
            cluster.tell(upstream.endpoint, ok=reply.status < 500)

    def _end_upstream(self, ok: bool | None) -> None:
        if self._upstream is not None:
            self._upstream.close()
        self._drop(ok)

    def _drop(self, ok: bool | None) -> None:
        """Free the attempt's pool slot, and mark its endpoint as tried.

        *ok* tells passive health checks whether the attempt succeeded; None tells them nothing.
        """
        endpoint, self._endpoint, self._upstream = self._endpoint, None, None
        if endpoint is not None:
            self._cluster.drop(endpoint)
            self._tried += (endpoint,)
            if ok is not None:
                self._cluster.tell(endpoint, ok=ok)

    def _is_exhausted(self) -> bool:
        """Return whether the request has used up its attempts, or the time in which one may start."""
        handler = self._writer.handler
        allowed_s = max(self._cluster.timeouts.attempts_s, handler.failover_limit_s())
        late = self._wheel.now - self._started_at > allowed_s
        clusters = handler.cluster_limit()
        limit = clusters * self._cluster.caps.attempts if clusters > _MAX_ATTEMPTS else _MAX_ATTEMPTS
        return late or self._attempts >= limit

    def _name(self) -> str | None:
        if self._endpoint is not None:
            return str(self._endpoint)
        return str(self._tried[-1]) if self._tried else None


def _is_good_stream(reply: Reply) -> bool:
    return reply.status < 300 and is_event_stream(reply.get(b"content-type"))
