"""The filter chain, and the types and functions that a filter imports.

A filter implements one or more of the hooks below. Hooks are synchronous and do no I/O. A Response from
on_head or on_body ends the request, unless it is WAIT or the filter has called `Exchange.skip_candidate`. An
Exchange field keeps its initial value until the filter that sets it runs; `edge.filters.order` rejects chains
that read a field too early.

    on_head     before the body is read: identity, limits
    on_body     once the body is complete: model, route
    on_recheck  before a request that has waited is sent, in the chain then in force: identity, grants
    on_reply    before any response head is written, local or upstream; last filter first
    on_stream   when the first server-sent event arrives
    on_write_off  if the client has left and the server is silent; the request stays open: release
    on_end      once per request, even if the filter was never reached: release, count, log
    on_refused  instead of all others, for input that did not parse as a request: log

The body phase has two parts. Filters up to the one that sets `next_upstream` run once per request. The
filters after it run once per attempt, each time on the request as it was before any of them changed it.
A body filter may return WAIT, and must then call `Exchange.resume` within a deadline. A head
filter that returns WAIT calls `Exchange.retry_head` instead, which runs it again; no body is read meanwhile.
"""

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from edge.config.conditions import ReplyPredicate
from edge.exchange import Exchange, Hooks, refuse
from edge.filter_traits import Filter, Traits
from edge.money.prices.pricebook import PricingFilter
from edge.request_state import Attempt, NextUpstream
from edge.routing.mcp_message import McpMessage
from edge.wire.handler import WAIT
from edge.wire.messages import Reply, Request, Response

__all__ = [
    "WAIT",
    "Attempt",
    "Chain",
    "Exchange",
    "Filter",
    "McpMessage",
    "NextUpstream",
    "Reply",
    "Request",
    "Response",
    "Step",
    "Traits",
    "pricing_filters",
    "recheck",
    "refuse",
]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Step:
    """One filter in a chain.

    name: the filter type, as in the configuration.
    applies: the condition under which the filter runs, evaluated when the step is reached; None means always.
    open_on_error: if True, an exception from `on_head` or `on_body` is logged and the request continues.
    applies_to_reply: a further condition for the filter's `on_reply` alone, on the status and the headers.
    """

    name: str
    filter: Filter
    applies: Callable[[Exchange], bool] | None = None
    open_on_error: bool = False
    applies_to_reply: ReplyPredicate | None = None


class Chain(Hooks):
    """A listener's filters in order, with the hooks of each phase looked up once.

    The reply and end hooks run in reverse order.
    """

    def __init__(self, steps: Iterable[Step] = ()) -> None:
        super().__init__()
        self.steps = tuple(steps)
        self.head = self._phase("on_head")
        self.body = self._phase("on_body")
        self.recheck = self._phase("on_recheck")
        self.reply = self._phase("on_reply")[::-1]
        self.stream = self._phase("on_stream")
        self.write_off = self._phase("on_write_off")
        self.end = self._phase("on_end")[::-1]
        self.refused = self._phase("on_refused")
        self.pricing = [(step, step.filter) for step in self.steps if isinstance(step.filter, PricingFilter)]

    def filters[F](self, kind: type[F]) -> list[F]:
        return [step.filter for step in self.steps if isinstance(step.filter, kind)]

    def _phase(self, method: str) -> tuple[Callable[..., Any], ...]:
        return tuple(_wrap_hook(step, method) for step in self.steps if hasattr(step.filter, method))


def pricing_filters(exchange: Exchange, chain: Hooks | None) -> list[PricingFilter]:
    """Return the filters of *chain* that price this request."""
    if not isinstance(chain, Chain):
        return []
    return [each for step, each in chain.pricing if step.applies is None or step.applies(exchange)]


def recheck(exchange: Exchange, chain: Chain) -> Response | None:
    """Authenticate and authorize a request again after it has waited, using *chain*'s filters.

    Returns an error response, or None if the client is still allowed. If the client now belongs to another
    tenant, the error is a 503 that asks it to retry.
    """
    admitted_as = _take_tenant(exchange)
    try:
        for on_recheck in chain.recheck:
            refusal = on_recheck(exchange)
            if refusal is not None:
                return refusal
        # A reload can give the client's key to another tenant. The request was admitted under the old
        # tenant's limits, so the client must send it again.
        if exchange.tenant not in (None, admitted_as):
            return refuse(exchange, 503, "configuration_changed", retry_after_s=1)
    finally:
        exchange.tenant = admitted_as
    return None


def _take_tenant(exchange: Exchange) -> str | None:
    tenant = exchange.tenant
    exchange.tenant = None
    return tenant


def _wrap_hook(step: Step, method: str) -> Callable[..., Any]:
    """Wrap a filter hook in the step's condition and failure mode.

    `on_end` ignores the condition: the request may have changed since the filter acquired a resource for it.
    """
    call: Callable[..., Any] = getattr(step.filter, method)
    if step.applies_to_reply is not None and method == "on_reply":
        call = _conditional_on_reply(step.applies_to_reply, call)
    if step.applies is not None and method not in ("on_end", "on_write_off", "on_refused"):
        call = _conditional(step.applies, call)
    if step.open_on_error and method in ("on_head", "on_body"):
        call = _fail_open(call)
    return call


def _conditional(applies: Callable[[Exchange], bool], call: Callable[..., object]) -> Callable[..., object]:
    def when(exchange: Exchange, *rest: object) -> object:
        return call(exchange, *rest) if applies(exchange) else None

    return when


def _conditional_on_reply(applies: ReplyPredicate, call: Callable[..., object]) -> Callable[..., object]:
    def when(exchange: Exchange, reply: Reply) -> object:
        return call(exchange, reply) if applies(reply.status, reply.get) else None

    return when


def _fail_open(call: Callable[..., object]) -> Callable[..., object]:
    def ignore_errors(exchange: Exchange) -> object:
        try:
            return call(exchange)
        except Exception:
            log.exception("filter failed, passed over as configured")
            return None

    return ignore_errors
