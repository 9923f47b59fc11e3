"""Request and token quotas per tenant, in fixed windows, with OpenAI's `x-ratelimit-*` headers.

A request is admitted while the tenant is under both limits. It reserves its likely tokens at once and settles
when it ends, so parallel streams cannot all spend the same remainder. With a store, a process admits a
bounded amount on its own; a request beyond that waits until the store has counted it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

from edge.chain import WAIT, Exchange, Reply, Response, Traits, refuse
from edge.filters.context import FilterContext
from edge.filters.quota.meter import TokenMeter
from edge.filters.quota.options import Limits, Options
from edge.filters.quota.spend import SpendCounter
from edge.filters.quota.state import UNLIMITED, Allowance, Usage, WindowCounts
from edge.filters.quota.sync import QuotaSync
from edge.filters.quota.worker_counts import WorkerCounts
from edge.telemetry.metrics import EdgeMetrics
from edge.telemetry.token_usage import Tokens
from edge.wire.messages import HeaderPrefixCache

_UPSTREAM_HEADERS: Final = HeaderPrefixCache(b"x-ratelimit-")


class Charge:
    """One request's entry in a quota.

    usage: None for a tenant without limits.
    requests_before, tokens_before: this process's counts just before the request.
    """

    __slots__ = ("allowance", "meter", "requests_before", "reserved", "tokens_before", "usage")

    def __init__(self, allowance: Allowance, usage: Usage | None) -> None:
        self.allowance, self.usage = allowance, usage
        self.requests_before = 0 if usage is None else usage.requests
        self.tokens_before = 0 if usage is None else usage.tokens
        self.meter: TokenMeter | None = None
        self.reserved = 0

    def exceeded(self, usage: Usage) -> str | None:
        """Return the limit that was used up before this request, if any."""
        if self.requests_before + usage.other_requests >= self.allowance.requests:
            return "request"
        return "token" if self.tokens_before + usage.other_tokens >= self.allowance.tokens else None


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"tenant", "model"}), security=True)


@dataclass(slots=True)
class Quota(_FilterMetadata):
    """The quota filter. Counts are shared by `sync` or by `workers`, if at all. `spend` needs prices."""

    options: Options
    default: Allowance
    tenants: dict[str, Allowance]
    counts: WindowCounts
    sync: QuotaSync | None
    workers: WorkerCounts | None
    spend: SpendCounter | None
    metrics: EdgeMetrics
    wall: Callable[[], float]
    charges: dict[Exchange, Charge] = field(default_factory=dict)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> Quota:
        state, name = context.state, f"quota:{context.filter_id}:{options.window_secs}"
        counts = state.get_or_create(name, WindowCounts, partial(WindowCounts, options.window_secs))
        sync = workers = spend = None
        if context.store is not None:
            store, plan = context.store
            key = plan.key(name)
            sync = state.get_or_create(
                key.decode(), QuotaSync, partial(QuotaSync, store, counts, key, context.wall)
            )
            plan.users.append(sync)
        elif state.shared is not None:
            workers = state.get_or_create(name, WorkerCounts, partial(WorkerCounts, state.shared, name))
        if options.prices:
            make = partial(SpendCounter, context.wall(), state.shared.workers if state.shared else 1)
            spend = state.get_or_create("spend", SpendCounter, make)
        tenants = {tenant: _allowance(limits, options) for tenant, limits in options.tenants.items()}
        default = _allowance(options.default, options)
        return cls(options, default, tenants, counts, sync, workers, spend, context.metrics, context.wall)

    def on_body(self, exchange: Exchange) -> Response | None:
        tenant = exchange.tenant or ""
        allowance, usage = self.tenants.get(tenant, self.default), None
        if allowance.requests != UNLIMITED or allowance.tokens != UNLIMITED:
            usage = self.counts.usage(tenant, self.wall())
            if usage is None or (self.workers is not None and not self.workers.read(usage)):
                return _unavailable(exchange)
        charge = self.charges[exchange] = Charge(allowance, usage)
        sync = self.sync
        if usage is not None:
            refusal = self._check(exchange, charge, usage)
            if refusal is not None:
                return refusal
        if exchange.model is not None and (allowance.tokens != UNLIMITED or self.spend is not None):
            self._start_meter(exchange, charge)
        if usage is None:
            return None
        usage.add(1, charge.reserved)
        if self.workers is not None:
            self.workers.add(usage, 1, charge.reserved)
        if sync is not None and sync.store.is_usable and usage.is_ahead(allowance, 2):
            if usage.is_ahead(allowance):
                sync.wait(usage, partial(self._resume, exchange, charge, usage))
                return WAIT
            sync.store.wake()
        return None

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Report the tenant's quota in place of the provider's own limits."""
        charge = self.charges.get(exchange)
        if charge is None:
            return
        meter, rewriter = charge.meter, exchange.rewriter
        displaced = meter is not None and rewriter is not None and rewriter is not meter
        if displaced and meter is not None and not reply.local and meter.begin(reply):
            meter.inner, exchange.rewriter = rewriter, meter
        usage, allowance = charge.usage, charge.allowance
        if usage is None:
            return
        theirs = _UPSTREAM_HEADERS[reply.received]
        if theirs:
            reply.fields = [pair for pair in reply.fields if pair[0] not in theirs]
            reply.received -= theirs  # or rate_limit would remove ours by the same names
        reset = _duration(self.counts.reset_s(self.wall()))
        if allowance.requests != UNLIMITED:
            _report(reply, b"requests", allowance.requests, usage.requests + usage.other_requests, reset)
        if allowance.tokens != UNLIMITED:
            _report(reply, b"tokens", allowance.tokens, usage.tokens + usage.other_tokens, reset)

    def on_end(self, exchange: Exchange) -> None:
        """Replace the reservation with what the request used."""
        charge = self.charges.pop(exchange, None)
        if charge is None or charge.meter is None:
            return
        tokens, is_reported = charge.meter.result(exchange)
        used, tenant = tokens[0] + tokens[1], exchange.tenant or ""
        if used:
            self._record(exchange, charge.meter, tokens, is_reported)
        if charge.usage is None:
            return
        usage, change = self.counts.usage(tenant, self.wall()), used - charge.reserved
        if usage is not None and (usage is charge.usage or change > 0):  # a later window pays only the excess
            usage.add(0, change)
            if self.workers is not None:
                self.workers.add(usage, 0, change)
            if self.sync is not None:
                self.sync.mark(usage)
                if usage.is_ahead(charge.allowance, 2):
                    self.sync.store.wake()

    def _check(self, exchange: Exchange, charge: Charge, usage: Usage) -> Response | None:
        """Refuse a request by what this process knows already."""
        sync, exceeded = self.sync, charge.exceeded(usage)
        if sync is not None:
            sync.mark(usage)
        if exceeded is not None:
            return self._refuse(exchange, exceeded)
        if sync is not None and not sync.store.is_usable and self.options.on_store_failure == "reject":
            return _unavailable(exchange)
        return None

    def _record(self, exchange: Exchange, meter: TokenMeter, tokens: Tokens, is_reported: bool) -> None:
        """Add to the metrics and to spend, once per request however many quotas it passed."""
        if not meter.is_counted:
            meter.is_counted = True
            self.metrics.quota_tokens.add("reported" if is_reported else "estimated", by=sum(tokens))
        if is_reported:
            exchange.tokens = tokens  # the log and metrics cannot see a hidden usage event
        if self.spend is not None and not meter.is_priced:
            prices = self.options.prices
            price = prices.get(exchange.model or "") or prices.get("*")
            meter.is_priced = price is not None and self.spend.add(exchange.tenant or "", tokens, price)
            if not meter.is_priced:
                self.metrics.unpriced_tokens.add(by=sum(tokens))

    def _start_meter(self, exchange: Exchange, charge: Charge) -> None:
        """Attach a meter, or share that of an earlier quota in the chain."""
        options, meter = self.options, exchange.rewriter
        if not isinstance(meter, TokenMeter):
            size, output = options.bytes_per_token, options.reserve_output_tokens
            meter = exchange.rewriter = TokenMeter(exchange.request, size, output, ask=options.request_usage)
        charge.meter, charge.reserved = meter, meter.reserved

    def _resume(self, exchange: Exchange, charge: Charge, usage: Usage, is_answered: bool) -> None:
        exchange.resume(partial(self._confirm, exchange, charge, usage, is_answered))

    def _confirm(
        self, exchange: Exchange, charge: Charge, usage: Usage, is_answered: bool
    ) -> Response | None:
        """Decide a request that waited for the store, and refund it if it is refused."""
        exceeded = charge.exceeded(usage)
        if exceeded is None and (is_answered or self.options.on_store_failure == "local"):
            return None
        usage.add(-1, -charge.reserved)
        charge.meter = None
        if self.sync is not None:
            self.sync.mark(usage)
        return _unavailable(exchange) if exceeded is None else self._refuse(exchange, exceeded)

    def _refuse(self, exchange: Exchange, limit: str) -> Response:
        wait_s = self.counts.reset_s(self.wall())
        why = f"Your {limit} quota is used up. Try again in {_duration(wait_s).decode()}."
        return refuse(exchange, 429, "quota_exceeded", why, retry_after_s=wait_s)


def _allowance(limits: Limits, options: Options) -> Allowance:
    given = limits.model_fields_set
    return Allowance(
        (limits if "requests" in given else options.default).requests,
        (limits if "tokens" in given else options.default).tokens,
        options.overshoot_percent,
    )


def _unavailable(exchange: Exchange) -> Response:
    why = "Your quota cannot be checked. Try again later."
    return refuse(exchange, 503, "quota_unavailable", why, retry_after_s=1)


def _report(reply: Reply, unit: bytes, limit: int, used: int, reset: bytes) -> None:
    """Set one unit's headers. Of several quotas, the one with the least remaining wins."""
    names = b"x-ratelimit-limit-" + unit, b"x-ratelimit-remaining-" + unit, b"x-ratelimit-reset-" + unit
    remaining, other = max(0, limit - used), reply.get(names[1])
    if other is not None:
        if other.isdigit() and int(other) <= remaining:
            return
        reply.fields = [pair for pair in reply.fields if pair[0] not in names]
    reply.fields += (names[0], b"%d" % limit), (names[1], b"%d" % remaining), (names[2], reset)


def _duration(seconds: int) -> bytes:
    """Format as OpenAI does: `7s`, `6m0s` or `1h0m5s`."""
    if seconds < 60:
        return b"%ds" % seconds
    rest = b"%dm%ds" % (seconds // 60 % 60, seconds % 60)
    return rest if seconds < 3600 else b"%dh%b" % (seconds // 3600, rest)
