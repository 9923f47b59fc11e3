"""Count the tokens of every model request, and stop using a paid API at a spending cap or tenant's budget.

The filter runs for each attempt, because upstreams differ in whether they accept `stream_options` and in what
they cost. `edge.server.usage_saver` writes the usage file.

A request under a cap is sent upstream once its reservation and an estimate of its cost are in the usage file.
Each save updates the estimate, and the final cost replaces it. So a gateway that is killed forgets no money.

`edge.money.prices.pricebook` says what an attempt costs. That amount goes to the usage file, and so to
`spend_path`, and to the counter that Grid's budgets read.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

from edge.chain import WAIT, Chain, Exchange, Reply, Response, Step, Traits, recheck, refuse
from edge.config.limits import NO_LIMITS, Limits
from edge.filters.background import asks_for_background
from edge.filters.context import FilterContext
from edge.filters.hop_headers import BILLS_WHOLE
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.pricing import (
    add_to_spend,
    discard_resold_zero,
    final_charges,
    most_usd,
    running_charge,
    total_usd,
)
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.answers import (
    NO_BACKGROUND,
    NO_CACHE_PRICE,
    NO_OUTPUT_PRICE,
    NO_PRICE,
    NO_PRICE_FOR_NAME,
    NO_RERANKING_PRICE,
    TRANSIENT_REFUSALS,
    refusal_at_cap,
    spend_response,
)
from edge.filters.usage.journal import Journal
from edge.filters.usage.options import Options, read_budgets
from edge.filters.usage.recent_prompts import prompt_blocks
from edge.filters.usage.tariffs import read_price_book
from edge.filters.usage.transcript import PlainTranscript, ask_for_json
from edge.filters.usage.usage_requests import AttemptsRemover
from edge.money.caps import Admission, Claim, reached_caps
from edge.money.periods import day_of, first_of_month
from edge.money.prices.price_list import PriceList
from edge.money.prices.pricebook import PriceBook, Pricing, Terms
from edge.money.prices.sent_names import Naming
from edge.money.prices.tariffs import ANY_EXTERNAL, PROBES, UNPRICED, Payee, Tariff, upstream_name
from edge.money.storage.charges import Basis, Charge
from edge.money.storage.paces import read_paces
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey, is_writable, read_cost_reporters
from edge.money.tenant_spend import SpendCounter
from edge.money.transaction import CommitResult
from edge.routing.decision import Reason
from edge.telemetry.model_calls import runs_model
from edge.wire.faults import Cause
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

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

    keeps_provider_caps: True if it can enforce the caps that InferenceProviders declare.
    """

    def __init__(
        self,
        options: Options,
        journal: Journal,
        wall: Callable[[], float],
        book: PriceBook,
        inherited: Limits = NO_LIMITS,
    ) -> None:
        self.options = options
        self.journal = journal
        self.budgets = read_budgets(options, inherited)
        self.book = replace(
            book.with_budgets(self.budgets),
            wall=wall,
            cost_reporters=journal.cost_reporters,
            hops_billing_whole=journal.hops_billing_whole,
        )
        self.keeps_provider_caps = journal.file is not None and options.provider_caps
        self.path: tuple[str | int, ...] = ()  # where the configuration has it
        self.spend: SpendCounter | None = None
        self.wall = wall
        self._asked = frozenset(options.request_usage)
        self._has_conditional_names = any(tariff.other_names for tariff in book.all_tariffs())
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
        path = options.file
        if path is None and read_budgets(options, context.inherited).are_set:
            path = context.spare_usage_file
        file = None if path is None else Path(path)
        has_prices = bool(options.paid) or any(each.billing != "unknown" for each in options.upstreams)
        if has_prices and file is not None and not is_writable(file):
            reason = "it and its directory must be writable; until then, capped upstreams get no requests"
            log.warning("the usage file cannot be written", extra={"file": str(file), "reason": reason})
        open_journal = partial(_open_journal, file, context.wall())
        journal = context.state.get_or_create(f"usage:{file}", Journal, open_journal)
        generated = context.topology.upstreams.values() if context.topology else ()
        book = read_price_book(options, context.clusters, generated, context.renames)
        usage = cls(options, journal, context.wall, book, context.inherited)
        usage.path = context.path
        if has_prices or usage.book.declared:
            usage.spend = context.spend_counter()
        return usage

    def needs_books(self) -> bool:
        """Return whether there is a price above 0 or a limit, so that lost usage would lose money.

        A provider's cap does not count: its API is refused while the file cannot be written, and the
        provider gateway must go on serving the site's own servers.
        """
        declared = [each for each in self.book.declared.values() if not each.account]
        for tariff in (*self.book.configured.values(), *declared):
            if tariff.has_cap or (tariff.prices.is_known and not tariff.prices.is_free(self.wall())):
                return True
        return self.budgets.are_set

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
            answer = spend_response(tenant, self.budgets.of(tenant), statement, self.wall())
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
        meter = exchange.usage  # from a quota, which may have prices, or from an earlier attempt
        skips_unpriced = meter is None and self.options.priced_only
        if skips_unpriced and not (self.book.configured or self.book.declared):
            return None
        terms = self.terms_for(exchange)
        if skips_unpriced and terms.tariff is None:
            return None
        if not isinstance(meter, TokenMeter):
            meter = TokenMeter(exchange.request, _BYTES_PER_TOKEN, _LIKELY_OUTPUT_TOKENS, keeps_decoded=True)
            exchange.usage = meter
        meter.is_priced_upstream = meter.is_billed_whole = exchange.outlives_client = False
        meter.is_free_upstream = terms.pricing is Pricing.FREE
        if terms.escapes_budgets and not exchange.is_probe and self.budgets.of(exchange.tenant or "").has_cap:
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_PRICE)
        may_pay = (terms.tariff is not None or exchange.is_external) and not meter.is_free_upstream
        if may_pay and not self.options.allow_background and asks_for_background(exchange.request):
            return exchange.refuse(NO_BACKGROUND)
        self._ask_for_usage(exchange, meter, terms.tariff)
        outcome = self._begin(exchange, meter, terms)
        meter.decoded = None
        return outcome

    def terms_for(self, exchange: Exchange) -> Terms:
        meter, model = exchange.usage, exchange.model or ""
        route = exchange.route
        if route is None:  # a filter other than `grid_route` has chosen the cluster
            cluster, stable_id = exchange.cluster or "", exchange.candidate or ""
            route = Candidate(INFERENCE_MODEL, model, "", cluster, stable_id, external=exchange.is_external)
        quotas = meter.quota_prices if isinstance(meter, TokenMeter) else ()
        sent_as = self._name_to_send(exchange) if self._has_conditional_names else None
        return self.book.terms(route, model, quotas, sent_as)

    def _name_to_send(self, exchange: Exchange) -> str:
        """Return the name that the request's model will have after the later filters, if they rename it."""
        name = exchange.sent_model
        for step in self._later_steps(exchange):
            sent_name = getattr(step.filter, "sent_name", None)  # filters do not import each other
            if sent_name is not None and (step.applies is None or step.applies(exchange)):
                name = sent_name(exchange) or name
        return name

    def _later_steps(self, exchange: Exchange) -> tuple[Step, ...]:
        for chain in (exchange.configuration, exchange.configuration.in_force()):
            steps = chain.steps if isinstance(chain, Chain) else ()
            for at, step in enumerate(steps):
                if step.filter is self:
                    return steps[at + 1 :]
        return ()

    def is_closed_at(self, route: Candidate, tenant: str) -> bool:
        terms = self.book.terms(route, route.name)
        tariff, has_budget = terms.tariff, self.budgets.of(tenant).has_cap
        if tariff is None or not terms.is_metered or (terms.escapes_budgets and has_budget):
            return terms.escapes_budgets and has_budget
        if has_budget:
            self.journal.refresh_spend(tenant)
        caps = tariff.shared_caps() if terms.pricing is Pricing.FREE else tariff.caps_for(tenant)
        if tariff.lacks_cache_price and any(each.has_cap for each in caps.values()):
            return True
        return bool(reached_caps(caps, self.journal.known_spend))

    def needs_store_at(self, route: Candidate, tenant: str) -> bool:
        terms = self.book.terms(route, route.name)
        if terms.tariff is None or not terms.is_metered or terms.pricing is Pricing.FREE:
            return False
        return any(caps.has_cap for caps in terms.tariff.caps_for(tenant).values())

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

    def _begin(self, exchange: Exchange, meter: TokenMeter, terms: Terms) -> Response | None:
        """Start an attempt; return None to send it, WAIT or a refusal.

        Under a spending cap or a tenant's budget, this returns WAIT until the attempt's reservation is in the
        usage file. The upstream is skipped if a cap is known to be used up, or if a limit applies and the
        model has no price for the text that it would generate.
        """
        tariff = terms.tariff
        if tariff is None or not terms.is_metered:
            self.journal.begin(exchange, terms)
            self._send(exchange, meter, terms)
            return None
        claim = self._claim(exchange, meter, tariff)
        if claim.is_limited and meter.has_output and tariff.prices.lacks_output_price:
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_OUTPUT_PRICE)
        is_uncounted = not (tariff.prices_reranking or meter.is_free_upstream)
        if claim.is_limited and is_uncounted and meter.path.endswith(_RERANKING):
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_RERANKING_PRICE)
        if claim.is_limited and meter.has_output and tariff.lacks_cache_price:
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_CACHE_PRICE)
        if not (tariff.prices.is_known or tariff.source) and tariff.account_caps.has_cap:
            return exchange.skip_paid_api(Cause.SPENDING_CAP, NO_PRICE_FOR_NAME)
        if self.journal.is_capped(claim):
            return self._refuse_at_cap(exchange, claim)
        self.journal.begin(exchange, terms)
        if not claim.is_limited:
            self._send(exchange, meter, terms, claim)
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
        is_free = meter.is_free_upstream
        reserved_usd = most_usd(meter, tariff.prices, wall)
        # This upstream reports costs, but has no prices that bound a request's cost in advance. The request
        # reserves all that is left of the cap, so that such requests run one at a time.
        if not reserved_usd and self.book.reports_cost(tariff):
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

    def _send(self, exchange: Exchange, meter: TokenMeter, terms: Terms, claim: Claim | None = None) -> None:
        exchange.outlives_client = terms.reads_stream_on if meter.streams else terms.reads_body_on
        is_priced = terms.pricing is Pricing.PRICED or (terms.tariff is not None and terms.tariff.awaits_name)
        if is_priced and (claim is not None or exchange.route is not None):
            meter.begin_timing(exchange.clock(), self.journal.paces[_upstream_of(exchange)])
        if claim is not None:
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
        terms = self._terms_in_force(exchange)
        if isinstance(terms, Response):
            return terms
        if verdict is Admission.ADMITTED and terms.tariff == claim.tariff:
            self.journal.capped.discard(claim.tariff.payee)
            self._send(exchange, meter, terms, claim)
            return None
        self.journal.release(exchange)
        if terms.tariff != claim.tariff:
            meter.is_free_upstream = terms.pricing is Pricing.FREE
            return self._begin(exchange, meter, terms)
        if verdict is Admission.CAPPED:
            return self._refuse_at_cap(exchange, claim)
        is_unsaved = verdict in (Admission.UNSAVED, Admission.STORE_DOWN)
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
        hop = _upstream_of(exchange)
        if bills_whole:
            known.add(hop)
        else:
            known.discard(hop)
        exchange.outlives_client = self.terms_for(exchange).reads_stream_on

    def on_write_off(self, exchange: Exchange) -> None:
        self.journal.write_off(exchange)

    def on_end(self, exchange: Exchange) -> None:
        self.journal.usage_requests.end_attempt(exchange)
        meter = exchange.usage
        terms = self.journal.end(exchange)
        if terms is None or not isinstance(meter, TokenMeter):
            return
        tokens = meter.settle(exchange)
        if exchange.observer is None and not (tokens[0] or tokens[1] or meter.is_unanswered):
            return
        amounts = Amounts(1, tokens[0], tokens[1], meter.cache_read, meter.cache_write, sum(meter.estimated))
        usage_key = self._usage_key(exchange, is_paid=meter.is_paid(exchange.is_external))
        if meter.pace is not None:
            self.journal.note_pace(_upstream_of(exchange))
        tariff = terms.tariff
        if meter.reported_usd == 0:
            url = (tariff and tariff.url) or self.book.urls.get(exchange.cluster or "", "")
            discard_resold_zero(meter, tariff.vendor if tariff else "", url)
        prices, naming = self._prices_as_sent(exchange, terms)
        cached_share = 0.0 if tariff is None else self._note_prompt(exchange, meter, tariff)
        if prices is None and (usage_key.is_paid or meter.reported_usd is not None):
            prices = _NO_PRICES
        charges: dict[Basis, Charge] = {}
        if prices is not None:
            charges = final_charges(meter, prices, self.wall(), cached_share, naming)
            if prices.is_known or meter.reported_usd is not None:
                meter.usd = total_usd(charges)
        awaits_price = prices is _NO_PRICES and meter.reported_usd is None
        billed_as = _billed_as(exchange, tariff, awaits_price=awaits_price)
        self.journal.add(usage_key, amounts, tariff, charges, billed_as)
        if self.spend is not None and not exchange.is_probe:
            add_to_spend(meter, usage_key.tenant, self.spend)

    def _prices_as_sent(self, exchange: Exchange, terms: Terms) -> tuple[PriceList | None, Naming]:
        """Return the prices of an ended attempt, by the name under which its model reached the API."""
        tariff, name = terms.tariff, exchange.sent_model
        if tariff is None:
            return terms.prices, Naming.USUAL
        if exchange.trusts_unsent:
            # A request that ends before the provider gateway's headers takes the name of the last answer.
            known = self.journal.names_at_hops
            if exchange.observer is not None:
                known[_upstream_of(exchange)] = name
            name = known.get(_upstream_of(exchange), name)
        prices, naming = tariff.prices_as_sent(name)
        return prices if prices.is_known else terms.prices, naming

    def _note_prompt(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> float:
        """Estimate the share of an unreported prompt, from 0 to 1, that the API served from its cache.

        The prompt is also remembered, if this answer or the tenant's earlier ones show that there is a cache.
        """
        recent, tenant, blocks = self.journal.recent_prompts, exchange.tenant or "", meter.prompt_blocks
        if not blocks or not tariff.caches_stopped_prompts:
            return 0.0
        share = 0.0
        if meter.tokens is None:
            share = recent.cached_share(tenant, tariff.payee, blocks, exchange.started_at)
        was_stopped = meter.tokens is None and meter.has_begun and recent.has_any(tenant, tariff.payee)
        if share > 0 or was_stopped or meter.cached_tokens() is not None:
            recent.remember(tenant, tariff.payee, blocks, exchange.clock())
        return share

    def _usage_key(self, exchange: Exchange, *, is_paid: bool) -> UsageKey:
        key_id = "" if exchange.api_key is None else exchange.api_key[:_KEY_ID_BYTES].hex()
        tenant = PROBES if exchange.is_probe else exchange.tenant or ""
        return UsageKey(day_of(self.wall()), tenant, key_id, exchange.model or "", is_paid)

    def _terms_in_force(self, exchange: Exchange) -> Terms | Response:
        """Return the terms of the attempt in the latest configuration.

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
                    terms = usage.terms_for(exchange)
                    applies = exchange.is_probe or step.applies is None or step.applies(exchange)
                    if terms.tariff is not None and applies:
                        return terms
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)


def _upstream_of(exchange: Exchange) -> tuple[str, str]:
    return exchange.cluster or "", exchange.model or ""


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
    journal = Journal(file)
    try:
        if file is not None:  # or an API with prices of 0 that reports costs would start as free
            journal.cost_reporters.update(
                Payee(*row) for row in read_cost_reporters(file, first_of_month(wall))
            )
            for upstream, paces in read_paces(file).items():
                journal.paces[upstream].extend(paces)
    except UsageFileError as unusable:
        raise FilterConfigError(str(unusable), "file") from None
    return journal
