"""The Exchange, which carries one request's state through the hooks that `edge.chain` describes."""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from edge.billing import BilledRequest
from edge.money.tokens.token_usage import UsageReader
from edge.request_state import Attempt, NextUpstream
from edge.telemetry.model_calls import runs_model
from edge.wire.errors import error_response
from edge.wire.faults import Cause, End, LocalFault, RemoteFault
from edge.wire.handler import WAIT, Peer
from edge.wire.messages import Reply, Request, Response
from edge.wire.pool import Cluster
from edge.wire.sse import is_event_stream

__all__ = ["Attempt", "Exchange", "Hooks", "NextUpstream", "refuse"]

log = logging.getLogger("edge.chain")

REFUSAL_STATUSES: Final = frozenset((*range(400, 500), 501, 503, 529))
ERROR_STATUSES: Final = frozenset((500, 502))
"""HTTP statuses after which a request fails over only if the server is already known to return them."""
_SESSION_HEADER: Final = b"x-praxis-session-id"
_NO_RETRY: Final = (b"x-should-retry", b"false")


class _Checkpoint:
    """A copy of the request from before the per-attempt filters ran, for restoring it on failover.

    `start` is the index of the first of those filters in `Chain.body`.
    """

    __slots__ = ("body", "fields", "start", "target")

    def __init__(self, request: Request, start: int) -> None:
        self.start = start
        self.target = request.target
        self.fields = request.fields.copy()
        self.body = request.body  # not copied: a filter may replace the body but not edit it in place

    def restore(self, request: Request) -> None:
        request.set_target(self.target)
        request.fields = self.fields.copy()
        request.body = self.body


class Exchange(BilledRequest):
    """One HTTP request on its way through the filter chain, with the methods that run the filters.

    The HTTP engine calls these methods as the request's Handler, once for each phase.
    """

    __slots__ = (
        "_chain",
        "_checkpoint",
        "_is_amended",
        "_proceed",
        "_resume_at",
        "_skip_fault",
        "amend",
        "can_avoid_store",
        "configuration",
        "finds_alternative",
        "first_refusal",
        "holds_streams",
        "on_left",
        "take_back",
    )

    def __init__(self, chain: Hooks, request: Request, peer: Peer, clock: Callable[[], float]) -> None:
        super().__init__(request, peer, clock)
        self._chain = chain
        self.configuration = chain  # routes the request: its own chain, or a later one after `follow`
        self._checkpoint: _Checkpoint | None = None
        self._skip_fault: RemoteFault | None = None
        self._proceed: Callable[[Response | Cluster], None] | None = None
        self._resume_at = 0
        self.on_left: Callable[[Exchange], None] | None = None  # grid_route: see `outlive_client`
        self.take_back: Callable[[Exchange, Reply], bool] | None = None  # grid_route: see `takes_back`
        self.holds_streams = False  # grid_route: `take_back` also judges a stream's first event
        self.amend: Callable[[Exchange, Reply], bool] | None = None  # usage: see `takes_back`
        self.first_refusal: Response | None = None  # grid_route: see `_or_first_refusal`
        self._is_amended = False
        self.can_avoid_store: Callable[[], bool] | None = None  # grid_route: see `RequestFailover`
        # grid_route, provider_route: see `has_alternative`
        self.finds_alternative: Callable[[Exchange], bool] | None = None

    @property
    def chain(self) -> Hooks:
        return self._chain

    def on_head(self) -> Response | None:
        """Run the filters' `on_head` hooks, and return the first response that one gives, or None.

        An exception is logged and becomes a 500.
        """
        filters = self._chain.head
        try:
            for on_head in filters[self._resume_at :] if self._resume_at else filters:
                response = on_head(self)
                if response is not None:
                    if response is WAIT:
                        self._resume_at = filters.index(on_head)
                    return response
        except Exception:
            log.exception("filter failed")
            return refuse(self, 500, "internal_error")
        return None

    def on_body(self) -> Response | Cluster:
        """Run the filters' `on_body` hooks, and return the upstream cluster to send the request to.

        The result is a Response instead if the gateway answers itself, or WAIT if a filter holds the request.
        An exception is logged and becomes a 500.
        """
        try:
            return self._run_body(0)
        except Exception:
            log.exception("filter failed")
            return refuse(self, 500, "internal_error")

    def on_wait(self, proceed: Callable[[Response | Cluster], None]) -> None:
        self._proceed = proceed

    def resume(self, rest: Callable[[], Response | None]) -> None:
        """Continue a request whose body filter returned WAIT, unless the client has left.

        *rest* finishes that filter's work. If it returns no response, the later filters run.
        """
        proceed, self._proceed = self._proceed, None
        if proceed is None or self.end is not None:
            return
        outcome: Response | Cluster
        try:
            response = rest()
            outcome = self._run_body(self._resume_at) if response is None else self._skip_or_respond(response)
        except Exception:
            log.exception("filter failed")
            outcome = refuse(self, 500, "internal_error")
        proceed(self._or_first_refusal(outcome) if isinstance(outcome, Response) else outcome)

    def withheld_header(self) -> bytes:
        """Return `x-praxis-session-id` if the request has that header and must not forward it, or else b"".

        A model server must not get the session's ID, but a trusted provider gateway may balance by it. The
        header is also forwarded if the request has no model and no candidate, because the gateway is then a
        plain proxy, which may stand in front of other gateways.
        """
        if _SESSION_HEADER not in self.request.fields or self.trusts_unsent:
            return b""
        return b"" if self.model is None and self.candidate is None else _SESSION_HEADER

    def body_owner(self) -> str | None:
        return self.tenant

    def is_waiting(self) -> bool:
        return self._proceed is not None

    def withdraw(self) -> None:
        self._proceed = None

    def follow(self, configuration: Hooks, hooks: Hooks) -> None:
        """Switch this request to the filter chain of a reloaded *configuration*.

        *hooks* are the hooks to run from here on. Their body phase starts with the filters that follow
        routing.
        """
        self._chain = hooks
        self.configuration = configuration
        self._resume_at = 0
        if self._checkpoint is not None:
            self._checkpoint.start = 0

    def retry_head(self) -> None:
        """Run the head filter that returned WAIT again, then the later ones, unless the client left."""
        proceed, self._proceed = self._proceed, None
        if proceed is not None and self.end is None:
            proceed(WAIT)

    def skip_candidate(
        self, cause: Cause, *, is_unproven: bool = False, is_circuit_open: bool = False
    ) -> None:
        """Mark the chosen candidate as skipped, so that the request fails over to the next one.

        A per-attempt filter calls this and then returns a response, which is used if no candidate is left.
        """
        self._skip_fault = RemoteFault(
            cause, unsent=True, is_unproven=is_unproven, is_circuit_open=is_circuit_open
        )

    def skip_paid_api(self, cause: Cause, refusal: LocalFault) -> Response:
        """Skip a paid candidate because of a spending limit, and return the response to use if none is left.

        If several candidates were skipped, the refusal with the shortest Retry-After applies.
        """
        self.skip_candidate(cause)
        return self.refuse(self.note_spending_stop(refusal))

    def outlive_client(self, is_unanswered: bool = False) -> bool:
        """Return whether to keep reading the upstream's answer although the client has left.

        If so, this also turns off retries and failover, and calls `on_left`.
        """
        if not self.stay_for_report(is_unanswered):
            return False
        self.is_abandoned = True
        self.amend = None
        self.take_back = None
        self.next_upstream = None
        if self.on_left is not None:
            self.on_left(self)
        return True

    def answer_timeout(self, fault: RemoteFault) -> Response | None:
        # An edge answers its own client, and needs the late report for the tenant's budget.
        if self.is_abandoned or self.is_relayed:
            return None
        response = self.on_failed(fault)
        self.has_timed_out = self.is_abandoned = True
        self.amend = self.take_back = self.next_upstream = None
        return response

    def write_off(self) -> bool:
        """Free the slots and reservations of a request whose client has left. Return False if it has not.

        This is called when the server is silent. The server may only be slow, so the request stays open, and
        a late usage report is still booked. A request to a paid API keeps its slots and reservations.
        """
        if self.may_write_off():
            self.is_written_off = self.met_silence = True
            self._end_attempt()
            for on_write_off in self._chain.write_off:
                on_write_off(self)
        return self.is_abandoned

    def has_alternative(self) -> bool:
        return self.finds_alternative is not None and self.finds_alternative(self)

    def says_frozen(self, reply: Reply) -> bool:
        return self.trusts_unsent and reply.get(b"x-ai-provider-frozen") == b"1"

    def clear_route(self) -> None:
        """Discard an earlier filter's candidate and its credential, before routing the request elsewhere."""
        if self._checkpoint is not None:
            self._checkpoint.restore(self.request)
        self._checkpoint = self.next_upstream = self.upstream = self.candidate = self.credential = None
        self.trusts_unsent, self.rewriter, self.take_back = False, None, None
        self.is_external = self.is_unjudged = False
        self.route = None
        self.sent_model = ""
        self.finds_alternative = self.can_avoid_store = None
        self.holds_streams = False
        self._end_attempt()

    def _end_attempt(self) -> None:
        attempt, self.active_attempt = self.active_attempt, None
        if attempt is not None and self.fault is not None:
            attempt.back_off(self.clock())
        elif attempt is not None:
            attempt.end(self.clock())

    def _run_body(self, start: int) -> Response | Cluster:
        """Run the `on_body` hooks from index *start*, and return the chosen cluster or a local response.

        Once a routing filter has enabled failover, a copy of the request is saved, so that a later attempt
        can undo the changes of the filters that follow.
        """
        chain = self._chain
        filters = chain.body
        for index in range(start, len(filters)):
            if self.next_upstream is not None and self._checkpoint is None:
                self._checkpoint = _Checkpoint(self.request, index)
            response = filters[index](self)
            if self._chain is not chain:  # the router has called `follow`
                return response or self._run_body(0)
            if response is not None:
                self._resume_at = index + 1
                return self._skip_or_respond(response)
        return self.upstream or refuse(self, 404, "no_route")

    def _skip_or_respond(self, response: Response) -> Response | Cluster:
        """Handle a body filter's *response*: return it, unless the filter has called `skip_candidate`.

        In that case the request fails over, and *response* is returned only if that is not possible.
        """
        fault = self._skip_fault
        if fault is None:
            return response
        self._skip_fault = None
        return self._next_attempt(fault) or response

    def _next_attempt(self, fault: RemoteFault) -> Response | Cluster | None:
        """Restore the request and run the per-attempt filters for the next candidate, if there is one."""
        if self.next_upstream is None:
            return None
        self.excerpt = b""
        failed, checkpoint = Attempt(self.cluster, self.candidate, fault.cause), self._checkpoint
        if checkpoint is not None:
            checkpoint.restore(self.request)
        refusal, self.refusal = self.refusal, None
        upstream = self.next_upstream(fault)
        if upstream is None:
            self.refusal = refusal
            return None
        self.attempts = (*self.attempts, failed)
        self.fault = None
        self.sent_model = ""
        if isinstance(upstream, Response):
            self._resume_at = len(self._chain.body) if checkpoint is None else checkpoint.start
            return upstream
        self.upstream = upstream
        return upstream if checkpoint is None else self._run_body(checkpoint.start)

    def on_unsent(self, fault: RemoteFault) -> Response | Cluster:
        """Handle an attempt that the upstream did not run: fail over, or respond with an error.

        Returns the cluster for the next attempt, or a local response. If the `amend` callback has changed the
        request after the upstream rejected it, the request is sent to the same upstream again instead.
        """
        if self._is_amended and self.upstream is not None:
            self._is_amended = False
            self.excerpt = b""
            return self.upstream
        self.amend = None
        self.fault = fault
        try:
            outcome = self._next_attempt(fault)
        except Exception:
            log.exception("choosing another upstream failed")
            return refuse(self, 500, "internal_error")
        if isinstance(outcome, Response):
            return self._or_first_refusal(outcome)
        return outcome or self.on_failed(fault)

    def _or_first_refusal(self, response: Response) -> Response:
        """Return a server's earlier "prompt too long" error in place of the gateway's own 429 or 5xx.

        A client that shortens its prompt on that error would otherwise wait for a server in vain. *response*
        is returned unchanged if it has another status, or if no server gave that error.
        """
        first = self.first_refusal
        if first is None or response is WAIT or (response.status != 429 and response.status < 500):
            return response
        self.refusal = "context_length_exceeded"
        self.unsent = False
        return first

    def on_failed(self, fault: RemoteFault) -> Response:
        """Record a failed upstream request, and build a 502, 503 or 504 response that reveals no topology.

        If the request was not sent, an earlier refusal for a spending limit or a long prompt is returned
        instead.
        """
        if self.has_timed_out and self.fault is not None:
            fault = self.fault  # which the client was told
        self.fault = fault
        self.unsent = fault.unsent
        if fault.unsent and self.spending_stop is not None:
            # The last server was tried only because a spending limit ruled out the paid API, so the client is
            # told about that limit.
            return self._or_first_refusal(self.refuse(self.spending_stop))
        retry_after = 1 if fault.status == 503 else None
        response = refuse(self, fault.status, f"upstream_{fault.cause.value}", retry_after_s=retry_after)
        return self._or_first_refusal(response) if fault.unsent else response

    def says_unsent(self, reply: Reply) -> bool:
        """Return whether a trusted provider gateway reports that the request never reached its backend."""
        return self.trusts_unsent and reply.get(b"x-ai-provider-unsent") == b"1"

    def cluster_limit(self) -> int:
        return self.max_clusters

    def failover_limit_s(self) -> float:
        return self.failover_s

    def holds(self, reply: Reply) -> bool:
        """Return whether to delay a response's headers until the start of its body has been read.

        The delay is needed if the response's meaning depends on its text, or if the request may be sent
        again.
        """
        status = reply.status
        if status == 200:
            may_move = self.holds_streams and self.take_back is not None
            return may_move and is_event_stream(reply.get(b"content-type"))
        if status in ERROR_STATUSES:
            return self.is_unjudged and self.take_back is not None
        return (self.is_unjudged or self.amend is not None) and status in REFUSAL_STATUSES

    def takes_back(self, reply: Reply) -> bool:
        """Return whether to discard the upstream's response and send the request again.

        If the `amend` callback has changed the request, it is resent to the same upstream. If the `take_back`
        callback rejects the response, the request fails over to another upstream, or gets an error if it
        cannot.
        """
        if self.amend is not None and self.amend(self, reply):
            self.amend = None
            self._is_amended = True
            return True
        return self.take_back is not None and self.take_back(self, reply)

    def early_fields(self) -> list[tuple[bytes, bytes]]:
        origin = self.allowed_origin
        return [] if origin is None else [(b"access-control-allow-origin", origin)]

    def on_reply(self, reply: Reply) -> None:
        """Record the response's status, set up usage reading, and run the reply filters, last first."""
        self.note_sent_model(reply)
        if self.has_timed_out and self.status is not None:  # only its usage report matters
            self.observer = self.usage if reply.status < 300 else None
            return
        # No failover is possible from here on. Dropping the saved copy lets the request body be freed during
        # a long stream.
        self._checkpoint = None
        self.reply_at = self.clock()
        self.status = reply.status
        if reply.status < 300 and not reply.local:
            if self.usage is None and runs_model(self.request, self.model):
                self.usage = UsageReader()
            self.observer = self.usage
        for on_reply in self._chain.reply:
            try:
                on_reply(self, reply)
            except Exception:  # a failing filter must not block the response
                log.exception("filter failed on a reply")

    def refuse(self, fault: LocalFault) -> Response:
        """Build the response for a request that was rejected, such as one that is too large or too slow."""
        return refuse(
            self,
            fault.status,
            fault.code,
            fault.why,
            param=fault.param,
            retry_after_s=fault.retry_after_s if fault.may_retry else None,
            fields=fault.fields if fault.may_retry else (*fault.fields, _NO_RETRY),
            error_type=fault.error_type,
        )

    def on_first_event(self) -> None:
        """Record when the first server-sent event arrived, and run the filters' `on_stream` hooks."""
        self.first_event_at = now = self.clock()
        if self.active_attempt is not None:
            self.active_attempt.answered(now)
        for on_stream in self._chain.stream:
            on_stream(self)

    def on_end(self, end: End, sent_bytes: int, tail: bytes = b"") -> None:
        """Finish the request: end its attempt, take its token usage, and run the `on_end` hooks.

        This happens once per request. *tail* is the response body, and is passed only by callers other than
        the engine.
        """
        self.ended_at = self.clock()
        self.end = end
        self.sent_bytes = sent_bytes
        attempt = self.active_attempt
        self._end_attempt()
        usage = self.usage
        if usage is not None:
            if tail:
                usage.observe(tail, is_framed=False)
            usage.finish()
            self.tokens = usage.tokens
            if attempt is not None and not usage.has_failed:
                prompt_tokens = 0 if usage.tokens is None else usage.tokens[0]
                attempt.learn(prompt_tokens, usage.cached_tokens(), self.clock())
        for on_end in self._chain.end:
            try:
                on_end(self)
            except Exception:  # the other filters must still release their resources
                log.exception("filter failed at the end")
        # These refer back to this exchange. Clear them so that no request needs the cycle collector.
        self.next_upstream = self.record = self.rewriter = None
        self.finds_alternative = self.can_avoid_store = None
        self.take_back = None


class Hooks:
    """A chain's hooks for each phase, in the order in which they run.

    successor: the chain that a configuration reload has put in this chain's place, if any.
    is_retired: True once a reload has replaced this chain or removed its listener.
    """

    head: tuple[Callable[[Exchange], Response | None], ...]
    body: tuple[Callable[[Exchange], Response | None], ...]
    recheck: tuple[Callable[[Exchange], Response | None], ...]
    reply: tuple[Callable[[Exchange, Reply], None], ...]
    stream: tuple[Callable[[Exchange], None], ...]
    write_off: tuple[Callable[[Exchange], None], ...]
    end: tuple[Callable[[Exchange], None], ...]
    refused: tuple[Callable[[Exchange], None], ...]

    def __init__(self) -> None:
        self.successor: Hooks | None = None
        self.is_retired = False

    def in_force(self) -> Hooks | None:
        """Return this chain, or the newest chain that replaced it in a reload.

        Returns None if a reload has removed the chain's listener.
        """
        chain: Hooks | None = self
        while chain is not None and chain.is_retired:
            chain = chain.successor
        return chain


def refuse(
    exchange: Exchange,
    status: int,
    code: str,
    message: str | None = None,
    *,
    param: str | None = None,
    retry_after_s: int | None = None,
    fields: tuple[tuple[bytes, bytes], ...] = (),
    error_type: str | None = None,
) -> Response:
    """Build an error response in the shape of the request's API, and record *code* for logs and metrics.

    *message* defaults to the code's text in `edge.wire.errors`. Pass *retry_after_s* with 429 and 503.
    """
    exchange.refusal = code
    response = error_response(
        status,
        code,
        message,
        param=param,
        retry_after_s=retry_after_s,
        request_id=exchange.request_id,
        is_anthropic=exchange.request.path.endswith(b"/messages"),
        error_type=error_type,
    )
    return replace(response, fields=response.fields + fields) if fields else response
