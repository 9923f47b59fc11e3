"""Request and token quotas per tenant, in fixed windows, with OpenAI's `x-ratelimit-*` headers.

A request is admitted while the tenant is under both limits. It reserves its likely tokens at once and settles
when it ends, so parallel streams cannot all spend the same remainder. With a store, a process admits a
bounded amount on its own; a request beyond that waits until the store has counted it. A request that is
refused gets back all that it was charged. One that costs nothing, such as a model listing, is neither checked
nor counted.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

from edge.chain import WAIT, Exchange, Reply, Response, Traits, refuse
from edge.config.limits import Value
from edge.filters.context import FilterContext
from edge.filters.metering.fields import with_usage
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.pricing import add_to_spend, discard_resold_zero, final_charges, total_usd
from edge.filters.metering.usage_event import UsageEventRemover
from edge.filters.quota.options import Options
from edge.filters.quota.state import UNLIMITED, Allowance, Usage, WindowCounts
from edge.filters.quota.sync import QuotaSync, probe
from edge.filters.quota.worker_counts import WorkerCounts
from edge.money.prices.pricebook import ModelPrices, last_prices
from edge.money.tenant_spend import SpendCounter
from edge.money.tokens.token_usage import Tokens
from edge.telemetry.metrics import EdgeMetrics
from edge.telemetry.model_calls import is_free, runs_model
from edge.wire.messages import HeaderPrefixCache
from grid.contract.names import limited_name

_UPSTREAM_HEADERS: Final = HeaderPrefixCache(b"x-ratelimit-")


class Charge:
    """One request's entry in a quota.

    usage: the tenant's counts in the window that admitted the request; None for a tenant without limits.
    requests_before, tokens_before: this process's counts just before the request.
    requests, reserved: what the request has added to `usage` and may get back.
    """

    __slots__ = (
        "allowance",
        "meter",
        "requests",
        "requests_before",
        "reserved",
        "runs_model",
        "tokens_before",
        "usage",
    )

    def __init__(self, allowance: Allowance, usage: Usage | None, runs_model: bool) -> None:
        self.allowance, self.usage, self.runs_model = allowance, usage, runs_model
        self.requests_before = 0 if usage is None else usage.requests
        self.tokens_before = 0 if usage is None else usage.tokens
        self.meter: TokenMeter | None = None
        self.requests = self.reserved = 0

    def exceeded(self, usage: Usage) -> str | None:
        """Return which quota limit, "request" or "token", is used up without this request, or None.

        The total is this process's count from just before the request, plus the other processes' latest
        counts in *usage*. The token limit applies only to requests that run a model.
        """
        if self.requests_before + usage.other_requests >= self.allowance.requests:
            return "request"
        has_tokens = self.tokens_before + usage.other_tokens < self.allowance.tokens
        return None if has_tokens or not self.runs_model else "token"


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"tenant", "model"}), security=True)


@dataclass(slots=True)
class Quota(_FilterMetadata):
    """The `quota` filter, which limits each tenant's requests and tokens in fixed time windows.

    `sync` shares the counts with other gateways through the store. Without a store, `workers` shares them
    between this gateway's worker processes. Both are None for a single process without a store. `spend` is
    None unless the filter has prices. `urls` has the URL of each cluster.
    """

    options: Options
    default: Allowance
    tenants: dict[str, Allowance]
    counts: WindowCounts
    sync: QuotaSync | None
    workers: WorkerCounts | None
    spend: SpendCounter | None
    prices: ModelPrices
    metrics: EdgeMetrics
    wall: Callable[[], float]
    filter_id: str
    urls: dict[str, str]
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
            if sync not in plan.users:  # an inherited quota has a filter for each listener
                plan.users.append(sync)
            plan.probes.append(probe(plan.key("probe:quota")))
        elif state.shared is not None:
            workers = state.get_or_create(name, WorkerCounts, partial(WorkerCounts, state.shared, name))
        if options.prices:
            spend = context.spend_counter()
        prices = ModelPrices(options.prices)
        first_prices = state.get_or_create(name, ModelPrices, partial(ModelPrices, options.prices))
        # An upstream that has reported a cost is known not to be free. That knowledge is carried over, so
        # that a reload does not make it count as free again.
        prices.cost_reporters = first_prices.cost_reporters
        default, tenants = _allowances(options, context)
        metrics, wall = context.metrics, context.wall
        urls = {name: cluster.url for name, cluster in context.clusters.items()}
        return cls(
            options,
            default,
            tenants,
            counts,
            sync,
            workers,
            spend,
            prices,
            metrics,
            wall,
            context.filter_id,
            urls,
        )

    def on_body(self, exchange: Exchange) -> Response | None:
        return self._admit(exchange, may_ask=True)

    def _admit(self, exchange: Exchange, *, may_ask: bool) -> Response | None:
        """Check the tenant's quota and reserve the request's share; return None, an error or WAIT.

        None admits the request, and WAIT holds it until the shared store has answered. A request that costs
        nothing, such as a model listing, is admitted without being counted.

        Args:
            may_ask: Ask the store before refusing because of other processes' reservations, which may have
                ended.
        """
        tenant = limited_name(exchange.tenant or "")
        allowance, usage, sync = self.tenants.get(tenant, self.default), None, self.sync
        costs_nothing = is_free(exchange.request)
        if allowance.requests != UNLIMITED or allowance.tokens != UNLIMITED:
            usage = self.counts.usage(tenant, self.wall())
            if usage is None or (self.workers is not None and not self.workers.read(usage)):
                return None if costs_nothing else _unavailable(exchange)
        charge = Charge(allowance, usage, runs_model(exchange.request, exchange.model))
        self.charges[exchange] = charge
        if costs_nothing:
            return None
        refusal = None if usage is None else self._check(exchange, charge, usage, may_ask)
        if refusal is not None:
            return refusal
        if charge.runs_model and (allowance.tokens != UNLIMITED or self.spend is not None):
            charge.meter = self._meter(exchange)
            if self.spend is not None:
                charge.meter.quota_prices += (self.prices,)
        if usage is None:
            return None
        charge.requests, charge.reserved = 1, 0 if charge.meter is None else charge.meter.reserved
        self._add(usage, 1, charge.reserved, charge.reserved)
        if sync is not None and sync.store.is_usable and usage.is_ahead(allowance, 2):
            if usage.is_ahead(allowance):
                sync.wait(usage, partial(self._resume, exchange, charge, usage))
                return WAIT
            sync.store.wake()
        return None

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Refund a failed request, and report the tenant's quota in the `x-ratelimit-*` headers.

        A response of 400 or above gives back the request and its reserved tokens, unless it is the gateway's
        own error for a request that was already forwarded. The headers replace the provider's own, and are
        left alone for a tenant without limits.
        """
        charge = self.charges.get(exchange)
        if charge is None:
            return
        # If the gateway itself fails a request that it has forwarded, as on a timeout, the model may have
        # run. That request is not refunded.
        if reply.status >= 400 and not (reply.local and exchange.is_forwarded):
            self._settle(charge, 0, refund=True)
        usage, allowance = charge.usage, charge.allowance
        if usage is None:
            return
        theirs = _UPSTREAM_HEADERS[reply.received]
        if theirs:
            reply.fields = [pair for pair in reply.fields if pair[0] not in theirs]
            # The `rate_limit` filter removes the upstream's `x-ratelimit-*` headers by name. If these names
            # stayed listed as received, it would remove the headers that are set below.
            reply.received -= theirs
        reset = _duration(self.counts.reset_s(self.wall()))
        if allowance.requests != UNLIMITED:
            _report(reply, b"requests", allowance.requests, usage.requests + usage.other_requests, reset)
        if allowance.tokens != UNLIMITED:
            _report(reply, b"tokens", allowance.tokens, usage.tokens + usage.other_tokens, reset)

    def on_write_off(self, exchange: Exchange) -> None:
        charge = self.charges.get(exchange)
        if charge is not None and charge.meter is not None and not charge.meter.is_billed_whole:
            self._settle(charge, 0, refund=False)

    def on_end(self, exchange: Exchange) -> None:
        """Replace the request's reservation with the tokens that it used, and record them.

        With prices, the cost is added to the tenant's spend. A request that was neither forwarded nor
        answered is refunded.
        """
        charge = self.charges.pop(exchange, None)
        if charge is None:
            return
        meter, used = charge.meter, 0
        if meter is not None:
            tokens = meter.settle(exchange)
            used = tokens[0] + tokens[1]
            if used:
                self._record(meter, tokens)
            if self.spend is not None:
                self._add_spend(exchange, meter, self.spend, used)
        self._settle(charge, used, refund=exchange.status is None and not exchange.is_forwarded)

    def _settle(self, charge: Charge, used: int, *, refund: bool) -> None:
        """Replace a request's reserved tokens with the *used* tokens in its tenant's quota counts.

        With *refund*, the request also stops counting against the request limit. If a new quota window has
        begun since the request was admitted, that window is charged only the tokens beyond the reservation.
        """
        requests, reserved = -charge.requests if refund else 0, charge.reserved
        if charge.usage is None or not (requests or reserved or used):
            return
        charge.requests = charge.reserved = 0
        usage = self.counts.usage(charge.usage.tenant, self.wall())
        if usage is None:
            return
        if usage is charge.usage:
            self._add(usage, requests, used - reserved, -reserved)
        elif used > reserved:  # a later window pays only the excess
            self._add(usage, 0, used - reserved, 0)
        if self.sync is not None and usage.is_ahead(charge.allowance, 2):
            self.sync.store.wake()

    def _add(self, usage: Usage, requests: int, tokens: int, held: int) -> None:
        usage.add(requests, tokens, held)
        if self.workers is not None:
            self.workers.add(usage, requests, tokens, held)
        if self.sync is not None:
            self.sync.mark(usage)

    def _check(self, exchange: Exchange, charge: Charge, usage: Usage, may_ask: bool) -> Response | None:
        """Check the tenant's quota against the locally known counts; return None, a refusal or WAIT.

        None lets the request pass. WAIT means that only other processes' reservations exceed the limit, so
        the store is asked for fresh counts.
        """
        sync, exceeded = self.sync, charge.exceeded(usage)
        if sync is not None:
            sync.mark(usage)
            is_certain = usage.tokens + usage.other_tokens - usage.other_held >= charge.allowance.tokens
            if exceeded == "token" and not is_certain and may_ask and sync.store.is_usable:
                sync.wait(usage, partial(self._ask_again, exchange))
                return WAIT
        if exceeded is not None:
            return self._refuse(exchange, exceeded, charge, usage)
        if sync is not None and not sync.store.is_usable and self.options.on_store_failure == "reject":
            return _unavailable(exchange)
        return None

    def _record(self, meter: TokenMeter, tokens: Tokens) -> None:
        """Add the request's tokens to the metrics, once however many quotas it passed."""
        if not meter.is_counted:
            meter.is_counted = True
            estimated = sum(meter.estimated)
            self.metrics.quota_tokens.add("reported", by=sum(tokens) - estimated)
            self.metrics.quota_tokens.add("estimated", by=estimated)

    def _add_spend(self, exchange: Exchange, meter: TokenMeter, spend: SpendCounter, used: int) -> None:
        """Add the request's cost to the tenant's spend for Grid's budgets.

        The cost comes from the `usage` filter, or else is computed here from the quotas' prices. If the cost
        is unknown or cannot be added, the *used* tokens are counted in the metric of unpriced tokens.
        """
        if meter.reported_usd and exchange.candidate is not None:
            self.prices.cost_reporters.add(exchange.candidate)
        if meter.usd is None and used:
            prices = last_prices(meter.quota_prices, exchange.model or "")
            if prices is not None:
                discard_resold_zero(meter, "", self.urls.get(exchange.cluster or "", ""))
                meter.usd = total_usd(final_charges(meter, prices, self.wall()))
        if not add_to_spend(meter, exchange.tenant or "", spend):
            self.metrics.unpriced_tokens.add(by=used)

    def _meter(self, exchange: Exchange) -> TokenMeter:
        """Return the request's token meter, creating it unless an earlier quota has.

        For a new meter, the upstream is asked for an uncompressed response and, with `request_usage`, for a
        stream's usage event.
        """
        options, request, meter = self.options, exchange.request, exchange.usage
        if isinstance(meter, TokenMeter):
            return meter
        meter = exchange.usage = TokenMeter(request, options.bytes_per_token, options.reserve_output_tokens)
        if options.prices:
            meter.time_events(exchange.clock)
        request.fields.pop(b"accept-encoding", None)
        body = with_usage(request.body) if options.request_usage and meter.can_ask else None
        if body is not None:
            request.body, exchange.rewriter = body, UsageEventRemover()
        return meter

    def _ask_again(self, exchange: Exchange, _is_answered: bool) -> None:
        exchange.resume(partial(self._admit, exchange, may_ask=False))

    def _resume(self, exchange: Exchange, charge: Charge, usage: Usage, is_answered: bool) -> None:
        exchange.resume(partial(self._confirm, exchange, charge, usage, is_answered))

    def _confirm(
        self, exchange: Exchange, charge: Charge, usage: Usage, is_answered: bool
    ) -> Response | None:
        """Admit or refuse a request that waited for the store to count it."""
        exceeded = charge.exceeded(usage)
        if exceeded is None and (is_answered or self.options.on_store_failure == "local"):
            return None
        self._settle(charge, 0, refund=True)
        return _unavailable(exchange) if exceeded is None else self._refuse(exchange, exceeded, charge, usage)

    def _refuse(self, exchange: Exchange, limit: str, charge: Charge, usage: Usage) -> Response:
        used = usage.tokens + usage.other_tokens - usage.held - usage.other_held
        if limit == "token" and used < charge.allowance.tokens:
            why = "Your running requests have reserved the rest of your token quota. Try again when one ends."
            return refuse(exchange, 429, "quota_exceeded", why, retry_after_s=1)
        wait_s = self.counts.reset_s(self.wall())
        why = f"Your {limit} quota is used up. Try again in {_duration(wait_s).decode()}."
        return refuse(exchange, 429, "quota_exceeded", why, retry_after_s=wait_s)


def _allowances(options: Options, context: FilterContext) -> tuple[Allowance, dict[str, Allowance]]:
    """Return the default allowance and those of single tenants, narrowed by a peer's quota with this ID."""
    settings = options.limits()
    if (context.filter_id, options.window_secs) in context.inherited.quotas:
        settings = {name: context.inherited.narrow(name, own) for name, own in settings.items()}
    requests, tokens = settings.values()
    percent = options.overshoot_percent
    tenants = {}
    for name in requests.tenants | tokens.tenants:
        tenants[name] = Allowance(_count(requests.of(name)), _count(tokens.of(name)), percent)
    return Allowance(_count(requests.default), _count(tokens.default), percent), tenants


def _count(value: Value) -> int | None:
    return value if isinstance(value, int) else None


def _unavailable(exchange: Exchange) -> Response:
    why = "Your quota cannot be checked. Try again later."
    return refuse(exchange, 503, "quota_unavailable", why, retry_after_s=1)


def _report(reply: Reply, unit: bytes, limit: int, used: int, reset: bytes) -> None:
    """Set the response's `x-ratelimit-*` headers for one *unit*, requests or tokens.

    If several quotas apply, the headers describe the one with the least left.
    """
    names = b"x-ratelimit-limit-" + unit, b"x-ratelimit-remaining-" + unit, b"x-ratelimit-reset-" + unit
    remaining, other = max(0, limit - used), reply.get(names[1])
    if other is not None:
        if other.isdigit() and int(other) <= remaining:
            return
        reply.fields = [pair for pair in reply.fields if pair[0] not in names]
    reply.fields += (names[0], b"%d" % limit), (names[1], b"%d" % remaining), (names[2], reset)


def _duration(seconds: int) -> bytes:
    """Format *seconds* as in OpenAI's `x-ratelimit-reset-*` headers: `7s`, `6m0s` or `1h0m5s`."""
    if seconds < 60:
        return b"%ds" % seconds
    rest = b"%dm%ds" % (seconds // 60 % 60, seconds % 60)
    return rest if seconds < 3600 else b"%dh%b" % (seconds // 3600, rest)
