"""Count the tokens of every model request, and stop using a paid API at a spending cap or tenant's budget.

The filter runs for each attempt, because upstreams differ in whether they accept `stream_options` and in what
they cost. `edge.server.usage_saver` writes the usage file.

A request under a cap is sent upstream once its reservation and an estimate of its cost are in the usage file.
Each save updates the estimate, and the final cost replaces it. So a gateway that is killed forgets no money.

An ended request is priced once: by its upstream's tariff, or else by a quota's prices for its model. That
amount goes to the usage file, and so to `spend_path`, and to the counter that Grid's budgets read.
"""

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

from edge.chain import WAIT, Chain, Exchange, Reply, Response, Traits, recheck, refuse
from edge.config.vendors import bills_whole_streams
from edge.filters.background import asks_for_background
from edge.filters.context import FilterContext
from edge.filters.hop_headers import BILLS_WHOLE
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.pricing import add_to_spend, final_charges, most_usd, running_charge, total_usd
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.answers import (
    NO_BACKGROUND,
    NO_OUTPUT_PRICE,
    NO_PRICE,
    NO_RERANKING_PRICE,
    TRANSIENT_REFUSALS,
    refusal_at_cap,
    spend_response,
)
from edge.filters.usage.declared import declared_tariffs
from edge.filters.usage.journal import Journal
from edge.filters.usage.options import Options, read_budgets, read_tariffs
from edge.filters.usage.recent_prompts import prompt_blocks
from edge.filters.usage.transcript import PlainTranscript, ask_for_json
from edge.filters.usage.usage_requests import AttemptsRemover
from edge.money.caps import Admission, Claim, reached_caps
from edge.money.periods import day_of, first_of_month
from edge.money.prices.free_routes import is_free_by_tariff
from edge.money.prices.model_prices import last_prices
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import ANY_EXTERNAL, PROBES, UNPRICED, Tariff, upstream_name
from edge.money.storage.charges import Basis, Charge
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey, is_writable, read_spent
from edge.money.tenant_spend import SpendCounter
from edge.money.transaction import CommitResult
from edge.routing.decision import Reason
from edge.telemetry.model_calls import runs_model
from edge.wire.faults import Cause
from edge.wire.pool import Cluster
from grid.contract.overlay import Candidate
from grid.contract.topology import Upstream

log = logging.getLogger("edge.usage")

_BYTES_PER_TOKEN: Final = 4
_LIKELY_OUTPUT_TOKENS: Final = 256
_CHAT_TEMPLATE_TOKENS: Final = 64  # a server wraps the prompt in these, which is most of a probe's cost
_KEY_ID_BYTES: Final = 4
_NO_PRICES: Final = PriceList({})
_ALL_THAT_IS_LEFT_USD: Final = 1e9
_RERANKING: Final = (b"/rerank", b"/reranking")


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster", "model"}), is_body_filter=True)


class Usage(_FilterMetadata):
    """The usage filter, which records each request's tokens and cost, and enforces spending caps.

    tariffs, declared: by cluster and model, the tariffs in its options, and those from a grid's topology.
    """

    def __init__(
        self,
        options: Options,
        journal: Journal,
        wall: Callable[[], float],
        clusters: Mapping[str, Cluster] | None = None,
        generated: Iterable[Upstream] = (),
    ) -> None:
        self.options = options
        self.journal = journal
        self.tariffs = read_tariffs(options, clusters)
        self.declared = declared_tariffs(options, self.tariffs, generated)
        self._billing_whole = _billing_whole(options, clusters or {})
        self.spend: SpendCounter | None = None
        self.wall = wall
        self._asked = frozenset(options.request_usage)
        self._free = frozenset(options.free_clusters)
        self._budgets = read_budgets(options)
        self._spend_path = (options.spend_path or "").encode()
        self._spend_answers: dict[Exchange, Response] = {}

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> Usage:
        for at, name in enumerate(options.request_usage):
            if name != "*" and not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "request_usage", at)
        for at, upstream in enumerate(options.upstreams):
            if not context.may_have_cluster(upstream.cluster):
                raise FilterConfigError(f"no cluster {upstream.cluster!r}", "upstreams", at, "cluster")
        file = None if options.file is None else Path(options.file)
        has_prices = bool(options.paid) or any(each.billing != "unknown" for each in options.upstreams)
        if has_prices and file is not None and not is_writable(file):
            reason = "it and its directory must be writable; until then, capped upstreams get no requests"
            log.warning("the usage file cannot be written", extra={"file": str(file), "reason": reason})
        open_journal = partial(_open_journal, file, context.wall())
        journal = context.state.get_or_create(f"usage:{file}", Journal, open_journal)
        generated = context.topology.upstreams.values() if context.topology else ()
        usage = cls(options, journal, context.wall, context.clusters, generated)
        if has_prices or usage.declared:
            usage.spend = context.spend_counter()
        return usage

    def all_tariffs(self) -> list[Tariff]:
        return list((self.tariffs | self.declared).values())

    def keeps_cap(self, cluster: str, model: str) -> bool:
        """Return whether this filter enforces the cap that an InferenceProvider declares for a backend.

        `provider_route` calls this.
        """
        has_lasting_file = self.journal.file is not None and self.options.provider_caps
        return has_lasting_file and (cluster, model) in self.declared

    def needs_books(self) -> bool:
        """Return whether there is a price above 0 or a limit, so that lost usage would lose money."""
        if self._budgets.are_set:
            return True
        for tariff in self.all_tariffs():
            if tariff.has_cap or is_free_by_tariff(tariff, (), self.wall()) is False:
                return True
        return False

    def on_head(self, exchange: Exchange) -> Response | None:
        """Answer a GET of `spend_path` with the tenant's spend.

        The request waits for the next save, so that the answer includes every request that has ended here.
        """
        request = exchange.request
        if not self._spend_path or request.path != self._spend_path or request.method != b"GET":
            return None
        answer = self._spend_answers.get(exchange)
        if answer is not None:
            return answer
        self.journal.read_spend(exchange.tenant or "", partial(self._tell_spend, exchange))
        return WAIT

    def _tell_spend(self, exchange: Exchange, statement: CommitResult | None) -> None:
        tenant = exchange.tenant or ""
        if statement is None:
            why = "Spending cannot be read. Try again later."
            answer = refuse(exchange, 503, "upstream_spending_unsaved", why, retry_after_s=1)
        else:
            answer = spend_response(tenant, self._budgets.of(tenant), statement, self.wall())
        self._spend_answers[exchange] = answer
        exchange.retry_head()
        del self._spend_answers[exchange]

    def on_body(self, exchange: Exchange) -> Response | None:
        # This hook runs again after a failover, when the previous attempt may still hold a reservation.
        self.journal.release(exchange)
        self.journal.usage_requests.end_attempt(exchange)
        if isinstance(exchange.rewriter, (AttemptsRemover, PlainTranscript)):
            exchange.rewriter = None
        if not runs_model(exchange.request, exchange.model):
            return None
        tariff = self.tariff_for(exchange)
        meter = exchange.usage  # from a quota, which may have prices, or from an earlier attempt
        if tariff is None and meter is None and self.options.priced_only:
            return None
        if not isinstance(meter, TokenMeter):
            meter = TokenMeter(exchange.request, _BYTES_PER_TOKEN, _LIKELY_OUTPUT_TOKENS, keeps_decoded=True)
            exchange.usage = meter
        meter.is_priced_upstream = meter.is_billed_whole = False
        meter.is_free_upstream = bool(self._free) and not self._free.isdisjoint(exchange.cluster_names)
        exchange.outlives_client = False
        may_pay = exchange.is_external and not exchange.is_probe and not meter.is_free_upstream
        if may_pay and self._escapes_budget(tariff, exchange.tenant or ""):
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_PRICE)
        if not self.options.allow_background and self._is_paid_background(exchange, meter, tariff):
            return exchange.refuse(NO_BACKGROUND)
        self._ask_for_usage(exchange, meter, tariff)
        outcome = None
        if tariff is None:
            self.journal.begin(exchange, None)
            if self._has_quota_price(exchange, meter):
                exchange.outlives_client = not meter.streams or self._reads_on(exchange)
        else:
            outcome = self._begin_paid(exchange, meter, tariff)
        meter.decoded = None
        return outcome

    def _escapes_budget(self, tariff: Tariff | None, tenant: str) -> bool:
        """Return whether *tenant* has a budget that could not count a paid API with this *tariff*."""
        is_priced = is_free_by_tariff(tariff, self.journal.cost_reporters, self.wall()) is not None
        return not is_priced and self._budgets.of(tenant).has_cap

    def _has_quota_price(self, exchange: Exchange, meter: TokenMeter) -> bool:
        prices = last_prices(meter.quota_prices, exchange.model or "")
        return prices is not None and not meter.is_free_upstream and not prices.is_free(self.wall())

    def _reads_on(self, exchange: Exchange) -> bool:
        """Return whether the attempt's upstream is known to bill a whole stream after a hang-up."""
        if exchange.trusts_unsent:
            return (exchange.cluster, exchange.model) in self.journal.hops_billing_whole
        return exchange.cluster in self._billing_whole

    def _is_paid_background(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff | None) -> bool:
        """Return whether the attempt asks for a background response at an upstream that is not free."""
        if not asks_for_background(exchange.request):
            return False
        if tariff is None:
            return exchange.is_external and not meter.is_free_upstream
        return is_free_by_tariff(tariff, self.journal.cost_reporters, self.wall()) is not True

    def tariff_for(self, exchange: Exchange) -> Tariff | None:
        """Return the price and the caps of the attempt's upstream; None if it has no price."""
        if not (self.tariffs or self.declared):
            return None
        if exchange.route is not None:
            return self.tariff_of(exchange.route, exchange.model or "")
        key = (exchange.cluster or "", exchange.model or "")
        return self.declared.get(key) or self.tariff_at(*key, exchange.is_external)

    def tariff_of(self, candidate: Candidate, model: str) -> Tariff | None:
        """Return the prices and caps of *model* at *candidate*, or None if it has none."""
        return self._configured_for(candidate, model) or self.declared.get((candidate.cluster, model))

    def _configured_for(self, candidate: Candidate, model: str) -> Tariff | None:
        """Return the tariff in the options for *model* at *candidate*.

        A price or cap under a site's cluster name applies to the site's paid API, with its spend, and not to
        the site's own server. That ends once the API has an entry under its own cluster name.
        """
        if any((api, model) not in self.tariffs for api in candidate.api_clusters):
            return self.tariff_at("", model, candidate.external is True)
        for cluster in candidate.cluster_names:
            tariff = self.tariffs.get((cluster, model))
            if tariff is not None:
                return tariff
        return self.tariff_at("", model, candidate.external is True)

    def tariff_at(self, cluster: str, model: str, is_external: bool) -> Tariff | None:
        """Return the prices and caps of *model* at *cluster*, or None if it has none.

        If *is_external*, the model's entry in the `paid` option is the fallback.
        """
        tariff = self.tariffs.get((cluster, model)) if cluster else None
        if tariff is None and is_external:
            return self.tariffs.get((ANY_EXTERNAL, model))
        return tariff

    def bills(self, candidate: Candidate) -> bool:
        """Return whether a health probe to *candidate* costs money, so that this filter must meter it.

        `grid_route` calls this.
        """
        tariff = self.tariff_of(candidate, candidate.name)
        return tariff is not None and self._may_bill(tariff) and not self.is_free_at(candidate)

    def _may_bill(self, tariff: Tariff) -> bool:
        """Return whether the upstream is known to bill, has reported a cost, or has a cap or an account.

        Any other upstream may be a self-hosted server that costs nothing.
        """
        reports_cost = tariff.payee in self.journal.cost_reporters
        return tariff.is_known_to_bill or reports_cost or tariff.spending.has_cap or bool(tariff.account)

    def is_free_at(self, candidate: Candidate) -> bool | None:
        """Return whether requests to *candidate* cost nothing, or None if this filter knows no price for it.

        An upstream with a tariff that has ever reported a cost is not free. `grid_route` calls this.
        """
        tariff = self.tariff_of(candidate, candidate.name)
        return is_free_by_tariff(tariff, self.journal.cost_reporters, self.wall())

    def is_closed_at(self, candidate: Candidate, tenant: str) -> bool:
        """Return whether a cap or *tenant*'s budget at *candidate* was used up when last read.

        `grid_route` calls this.
        """
        tariff = self.tariff_of(candidate, candidate.name)
        is_paid_api = candidate.external is True and self._free.isdisjoint(candidate.cluster_names)
        if is_paid_api and self._escapes_budget(tariff, tenant):
            return True
        if tariff is None or not self._may_bill(tariff):
            return False
        caps = tariff.shared_caps() if self.is_free_at(candidate) else tariff.caps_for(tenant)
        if tariff.budgets.of(tenant).has_cap:
            self.journal.refresh_spend(tenant)
        return bool(reached_caps(caps, self.journal.known_spend))

    def _ask_for_usage(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff | None) -> None:
        """Change the request so that the upstream's answer reports its usage in a readable form."""
        request = exchange.request
        request.fields.pop(b"accept-encoding", None)
        if meter.can_ask:
            self.journal.usage_requests.prepare(exchange, should_ask=self._should_ask(exchange, tariff))
        elif meter.path.endswith(b"/audio/transcriptions") and _is_openais(tariff) and ask_for_json(request):
            exchange.rewriter = PlainTranscript()

    def _should_ask(self, exchange: Exchange, tariff: Tariff | None) -> bool:
        """Return whether to ask the upstream to report a stream's token usage.

        If the upstream has a tariff (a price entry), that entry's `request_usage` alone decides, because an
        estimate could miss hidden reasoning tokens and let them past a spending limit. For other upstreams,
        the filter's `request_usage` and `request_external_usage` options decide.
        """
        if tariff is not None:
            return tariff.request_usage
        if exchange.is_external and not self.options.request_external_usage:
            return False
        return "*" in self._asked or not self._asked.isdisjoint(exchange.cluster_names)

    def _begin_paid(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> Response | None:
        """Start an attempt at an upstream that has a tariff; return None to send it, WAIT or a refusal.

        Under a spending cap or a tenant's budget, this returns WAIT until the attempt's reservation is in the
        usage file. The upstream is skipped if a cap is known to be used up, or if a limit applies and the
        model has no price for the text that it would generate.
        """
        if not self._may_bill(tariff):
            self.journal.begin(exchange, tariff)
            return None
        claim = self._claim(exchange, meter, tariff)
        if claim.is_limited and meter.has_output and tariff.prices.lacks_output_price:
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_OUTPUT_PRICE)
        is_uncounted = not (tariff.prices_reranking or meter.is_free_upstream)
        if claim.is_limited and is_uncounted and meter.path.endswith(_RERANKING):
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_RERANKING_PRICE)
        if self.journal.is_capped(claim):
            return self._refuse_at_cap(exchange, claim)
        self.journal.begin(exchange, tariff)
        if not claim.is_limited:
            self._send(exchange, meter, claim)
            return None
        # A request that only spilled here can wait for our own servers instead.
        wait_s = 0 if exchange.decision is Reason.SPILL or exchange.is_probe else self.options.wait_secs
        self.journal.wait(exchange, claim, wait_s, partial(self._resume, exchange, meter, claim))
        return WAIT

    def _claim(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> Claim:
        """Build the Claim by which an attempt asks to reserve its highest likely cost under the caps.

        This also prepares *meter* to measure a paid answer.
        """
        wall = self.wall()
        members = meter.begin_paid(exchange.request, tariff)
        meter.time_events(exchange.clock)
        meter.prompt_blocks = prompt_blocks(members, len(exchange.request.body))
        if exchange.is_probe:
            meter.request_cost.most_prompt_tokens += _CHAT_TEMPLATE_TOKENS
        reports_cost = tariff.payee in self.journal.cost_reporters
        is_free = is_free_by_tariff(tariff, self.journal.cost_reporters, wall) is True
        meter.is_free_upstream = is_free
        reserved_usd = most_usd(meter, tariff.prices, wall)
        # This upstream reports costs, but has no prices that bound a request's cost in advance. The request
        # reserves all that is left of the cap, so that such requests run one at a time.
        if reports_cost and not reserved_usd:
            reserved_usd = _ALL_THAT_IS_LEFT_USD
        return Claim(
            tariff,
            self._usage_key(exchange, is_paid=not is_free),
            tariff.shared_caps() if is_free or exchange.is_probe else tariff.caps_for(exchange.tenant or ""),
            reserved_usd,
            self._running_charge(exchange, meter, tariff),
            wall,
            must_fit=exchange.is_probe,
        )

    def _send(self, exchange: Exchange, meter: TokenMeter, claim: Claim) -> None:
        stated, costs_money = claim.tariff.spending.read_after_hang_up, claim.reserved_usd > 0
        if meter.streams and stated is not None:
            exchange.outlives_client = stated
        elif meter.streams:
            exchange.outlives_client = costs_money and self._reads_on(exchange)
        else:  # nothing shows what such an answer has cost, unless the gateway waits for it
            exchange.outlives_client = costs_money or stated is True
        self.journal.run(exchange, claim, partial(self._running_charge, exchange, meter, claim.tariff))

    def _running_charge(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> Charge:
        return running_charge(exchange, meter, tariff.prices, self.wall())

    def _resume(self, exchange: Exchange, meter: TokenMeter, claim: Claim, verdict: Admission) -> None:
        exchange.resume(partial(self._after_waiting, exchange, meter, claim, verdict))

    def _after_waiting(
        self, exchange: Exchange, meter: TokenMeter, claim: Claim, verdict: Admission
    ) -> Response | None:
        """Send or refuse an attempt once the *verdict* on its reservation is known.

        The wait may have been long, so the client's key and the tariff are checked again. If the tariff has
        changed, the attempt asks for a new reservation.
        """
        current = self._tariff_in_force(exchange)
        if isinstance(current, Response):
            return current
        if verdict is Admission.ADMITTED and current == claim.tariff:
            self.journal.capped.discard(current.payee)
            self._send(exchange, meter, claim)
            return None
        self.journal.release(exchange)
        if current != claim.tariff:
            return self._begin_paid(exchange, meter, current)
        if verdict is Admission.CAPPED:
            return self._refuse_at_cap(exchange, claim)
        is_unsaved = verdict in (Admission.UNSAVED, Admission.SHARE_SPENT)
        cause = Cause.SPENDING_UNSAVED if is_unsaved else Cause.SPENDING_CAP
        return exchange.skip_paid_api(cause, TRANSIENT_REFUSALS[verdict])

    def _refuse_at_cap(self, exchange: Exchange, claim: Claim) -> Response:
        refusal = refusal_at_cap(claim, self.journal.statement.spend, self.wall(), exchange.request)
        is_budget = refusal.status == 429
        if not is_budget and claim.tariff.payee not in self.journal.capped:
            self.journal.capped.add(claim.tariff.payee)
            where = {"cluster": exchange.cluster, "model": exchange.model, "account": claim.tariff.account}
            log.warning("spending cap reached", extra=where)
        return exchange.skip_paid_api(Cause.SPENDING_CAP, refusal)

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        self.journal.usage_requests.end_attempt(exchange, is_answered=reply.status < 300)
        if exchange.trusts_unsent and reply.status < 300:
            self._follow_provider(exchange, bills_whole=reply.get(BILLS_WHOLE) is not None)

    def _follow_provider(self, exchange: Exchange, *, bills_whole: bool) -> None:
        """Adopt a provider gateway's decision on whether a stream is read on after a hang-up.

        The decision is remembered, because the next client may leave before the response's headers.
        """
        meter, known = exchange.usage, self.journal.hops_billing_whole
        if not (bills_whole or known) or not isinstance(meter, TokenMeter) or not meter.streams:
            return
        if bills_whole:
            known.add((exchange.cluster, exchange.model))
        else:
            known.discard((exchange.cluster, exchange.model))
        tariff = self.journal.tariff_of(exchange)
        if tariff is None:
            exchange.outlives_client = bills_whole and self._has_quota_price(exchange, meter)
        elif tariff.spending.read_after_hang_up is None:
            exchange.outlives_client = bills_whole and not meter.is_free_upstream

    def on_write_off(self, exchange: Exchange) -> None:
        self.journal.write_off(exchange)

    def on_end(self, exchange: Exchange) -> None:
        self.journal.usage_requests.end_attempt(exchange)
        meter = exchange.usage
        tariff = self.journal.tariff_of(exchange)
        if not self.journal.release(exchange) or not isinstance(meter, TokenMeter):
            return
        tokens = meter.settle(exchange)
        if exchange.observer is None and not (tokens[0] or tokens[1] or meter.is_unanswered):
            return
        amounts = Amounts(1, tokens[0], tokens[1], meter.cache_read, meter.cache_write, sum(meter.estimated))
        usage_key = self._usage_key(exchange, is_paid=meter.is_paid(exchange.is_external))
        prices = last_prices(meter.quota_prices, exchange.model or "")
        cached_share = 0.0
        if tariff is not None:
            cached_share = self._note_prompt(exchange, meter, tariff)
            if tariff.prices.is_known or prices is None:
                prices = tariff.prices
        elif prices is None and (usage_key.is_paid or meter.reported_usd is not None):
            prices = _NO_PRICES
        charges: dict[Basis, Charge] = {}
        if prices is not None:
            charges = final_charges(meter, prices, self.wall(), cached_share)
            if prices.is_known or meter.reported_usd is not None:
                meter.usd = total_usd(charges)
        awaits_price = prices is _NO_PRICES and meter.reported_usd is None
        billed_as = _billed_as(exchange, tariff, awaits_price=awaits_price)
        self.journal.add(usage_key, amounts, tariff, charges, billed_as)
        if self.spend is not None and not exchange.is_probe:
            add_to_spend(meter, usage_key.tenant, self.spend)

    def _note_prompt(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> float:
        """Estimate the share of the prompt, from 0 to 1, that the API served from its prompt cache.

        The share is 0 if the API reported its own token counts, or if the prompt is too short or too long to
        be tracked. The prompt is also remembered for later estimates, but only if the share is above 0 or the
        API's usage report mentions a cache.
        """
        recent, tenant, blocks = self.journal.recent_prompts, exchange.tenant or "", meter.prompt_blocks
        if not blocks:
            return 0.0
        share = 0.0
        if meter.tokens is None:
            share = recent.cached_share(tenant, tariff.payee, blocks, exchange.started_at)
        if share > 0 or meter.cached_tokens() is not None:
            recent.remember(tenant, tariff.payee, blocks, exchange.clock())
        return share

    def _usage_key(self, exchange: Exchange, *, is_paid: bool) -> UsageKey:
        key_id = "" if exchange.api_key is None else exchange.api_key[:_KEY_ID_BYTES].hex()
        tenant = PROBES if exchange.is_probe else exchange.tenant or ""
        return UsageKey(day_of(self.wall()), tenant, key_id, exchange.model or "", is_paid)

    def _tariff_in_force(self, exchange: Exchange) -> Tariff | Response:
        """Return the prices and caps of the attempt's upstream in the latest configuration.

        An error response is returned instead if the client is no longer authorized, or if a reload has
        removed the listener, this filter or the upstream's prices.
        """
        chain = exchange.configuration.in_force()
        if isinstance(chain, Chain):
            refusal = None if exchange.is_probe else recheck(exchange, chain)
            if refusal is not None:
                return refusal
            for step in chain.steps:
                usage = step.filter
                if isinstance(usage, Usage) and usage.journal is self.journal:
                    tariff = usage.tariff_for(exchange)
                    applies = exchange.is_probe or step.applies is None or step.applies(exchange)
                    if tariff is not None and applies:
                        return tariff
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)


def _billing_whole(options: Options, clusters: Mapping[str, Cluster]) -> frozenset[str]:
    """Return the clusters whose host, or whose `url` in *options*, bills a whole stream after a hang-up."""
    hosts = [(name, cluster.authority) for name, cluster in clusters.items()]
    hosts += [
        (each.cluster, (each.url or "").partition("//")[2].partition("/")[0]) for each in options.upstreams
    ]
    return frozenset(name for name, host in hosts if bills_whole_streams(host))


def _billed_as(exchange: Exchange, tariff: Tariff | None, *, awaits_price: bool) -> str:
    """Return the name under which the attempt's upstream is recorded in the usage file.

    External APIs that share one price entry, or whose price is not known yet (*awaits_price*), are named by
    cluster and model, because they send separate bills. All other upstreams without a tariff share the name
    `UNPRICED`.
    """
    if tariff is None and not awaits_price:
        return UNPRICED
    if tariff is not None and tariff.cluster != ANY_EXTERNAL:
        return tariff.payee.billed_as
    return upstream_name(exchange.cluster_names[0], exchange.model or "")


def _is_openais(tariff: Tariff | None) -> bool:
    """Return whether the tariff's model is priced as OpenAI's or Azure's, and `request_usage` is on."""
    if tariff is None or tariff.prices.listing is None:
        return False
    return tariff.request_usage and tariff.prices.listing.vendor in ("openai", "azure")


def _open_journal(file: Path | None, wall: float) -> Journal:
    try:
        if file is not None:
            read_spent(file, first_of_month(wall))  # refuses another program's file
    except UsageFileError as unusable:
        raise FilterConfigError(str(unusable), "file") from None
    return Journal(file)
