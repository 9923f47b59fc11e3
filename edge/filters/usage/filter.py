"""Count the tokens of every request, and stop using a paid API at its spending cap.

It runs for each attempt, because upstreams differ in whether they accept `stream_options` and in what they
cost. `edge.server.usage_saver` writes the file.

A request to a capped API leaves once its reservation and a provisional charge are in the file. Its end
corrects the charge. So a gateway that is killed forgets no money.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

from edge.chain import WAIT, Chain, Exchange, Response, Traits, recheck, refuse
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.metering.fields import with_usage
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.usage_event import UsageEventRemover
from edge.filters.usage.journal import Journal, day_of, first_of_month
from edge.filters.usage.options import Options, read_tariffs
from edge.money.caps import Claim, Verdict
from edge.money.tariffs import ANY_EXTERNAL, UNPRICED, Tariff
from edge.money.usage_file import Amounts, UsageFileError, UsageKey, is_writable, read_spent
from edge.routing.decision import Reason
from edge.telemetry.model_calls import runs_model
from edge.wire.errors import SPENDING_RETRY_S
from edge.wire.faults import Cause

log = logging.getLogger("edge.usage")

_BYTES_PER_TOKEN: Final = 4
_LIKELY_OUTPUT_TOKENS: Final = 256
_KEY_ID_BYTES: Final = 4


class _OwnRemover(UsageEventRemover):
    """Marks the remover as belonging to one attempt, unlike a quota's."""


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster", "model"}))


class Usage(_FilterMetadata):
    """The usage filter."""

    def __init__(self, options: Options, journal: Journal, wall: Callable[[], float]) -> None:
        self.options = options
        self.journal = journal
        self.tariffs = read_tariffs(options)
        self._wall = wall
        self._asked = frozenset(options.request_usage)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> Usage:
        for at, name in enumerate(options.request_usage):
            if name != "*" and not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "request_usage", at)
        for at, upstream in enumerate(options.upstreams):
            if not context.may_have_cluster(upstream.cluster):
                raise FilterConfigError(f"no cluster {upstream.cluster!r}", "upstreams", at, "cluster")
        file = None if options.file is None else Path(options.file)
        if (options.paid or options.upstreams) and file is not None and not is_writable(file):
            reason = "it and its directory must be writable; until then, capped upstreams get no requests"
            log.warning("the usage file cannot be written", extra={"file": str(file), "reason": reason})
        open_journal = partial(_open_journal, file, context.wall())
        return cls(options, context.state.get_or_create(f"usage:{file}", Journal, open_journal), context.wall)

    def on_body(self, exchange: Exchange) -> Response | None:
        self.journal.release(exchange)  # an earlier attempt's
        if isinstance(exchange.rewriter, _OwnRemover):
            exchange.rewriter = None
        if not runs_model(exchange.request, exchange.model):
            return None
        meter = exchange.usage
        if not isinstance(meter, TokenMeter):
            meter = TokenMeter(exchange.request, _BYTES_PER_TOKEN, _LIKELY_OUTPUT_TOKENS)
            exchange.usage = meter
        meter.is_priced_upstream = False
        self._ask_for_usage(exchange, meter)
        tariff = self.tariff_for(exchange)
        if tariff is not None:
            return self._begin_paid(exchange, meter, tariff)
        self.journal.begin(exchange, None)
        return None

    def tariff_for(self, exchange: Exchange) -> Tariff | None:
        """Return the price and the caps of the attempt's upstream; None if it has no price."""
        if not self.tariffs:
            return None
        model = exchange.model or ""
        tariff = self.tariffs.get((exchange.cluster, model)) if exchange.cluster else None
        if tariff is None and exchange.is_external:
            return self.tariffs.get((ANY_EXTERNAL, model))
        return tariff

    def _ask_for_usage(self, exchange: Exchange, meter: TokenMeter) -> None:
        """Ask the upstream for an answer whose usage can be read."""
        request = exchange.request
        request.fields.pop(b"accept-encoding", None)
        if exchange.is_external and not self.options.request_external_usage:
            return
        if meter.can_ask and ("*" in self._asked or exchange.cluster in self._asked):
            body = with_usage(request.body)
            if body is not None:
                request.body = body
                exchange.rewriter = _OwnRemover()

    def _begin_paid(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff) -> Response | None:
        """Refuse the attempt at a cap. Below one, it waits until its reservation is in the file."""
        usage_key = self._usage_key(exchange, is_paid=True)
        if self.journal.is_capped(tariff, usage_key.day):
            return self._refuse_at_cap(exchange, tariff)
        meter.begin_paid(exchange.request, tariff.output_limit)
        self.journal.begin(exchange, tariff)
        if not tariff.spending.has_cap:
            return None
        reserved_usd = tariff.price.most_micro_usd(*meter.most_tokens(exchange.request)) / 1e6
        charged_usd = tariff.spending.cost(*meter.unseen_tokens())
        claim = Claim(tariff, usage_key, reserved_usd, charged_usd, self._wall())
        # A request that only spilled here can wait for our own servers instead.
        wait_s = 0 if exchange.decision is Reason.SPILL else self.options.wait_secs
        self.journal.wait(exchange, claim, wait_s, partial(self._resume, exchange, meter, tariff))
        return WAIT

    def _resume(self, exchange: Exchange, meter: TokenMeter, tariff: Tariff, verdict: Verdict) -> None:
        exchange.resume(partial(self._after_waiting, exchange, meter, tariff, verdict))

    def _after_waiting(
        self, exchange: Exchange, meter: TokenMeter, tariff: Tariff, verdict: Verdict
    ) -> Response | None:
        """The wait may have been long, so the client's key and the tariff are checked again."""
        current = self._tariff_in_force(exchange)
        if isinstance(current, Response):
            return current
        if verdict is Verdict.ADMITTED and current == tariff:
            self.journal.capped.discard(tariff.payee)
            return None
        self.journal.release(exchange)
        if current != tariff:
            return self._begin_paid(exchange, meter, current)
        if verdict is Verdict.CAPPED:
            return self._refuse_at_cap(exchange, tariff)
        if verdict is Verdict.UNSAVED:
            return _skip_paid_api(exchange, Cause.SPENDING_UNSAVED)
        return _skip_paid_api(exchange, Cause.SPENDING_CAP)

    def _refuse_at_cap(self, exchange: Exchange, tariff: Tariff) -> Response:
        if tariff.payee not in self.journal.capped:
            self.journal.capped.add(tariff.payee)
            log.warning("spending cap reached", extra={"cluster": exchange.cluster, "model": exchange.model})
        return _skip_paid_api(exchange, Cause.SPENDING_CAP)

    def on_end(self, exchange: Exchange) -> None:
        meter = exchange.usage
        tariff = self.journal.tariff_of(exchange)
        if not self.journal.release(exchange) or not isinstance(meter, TokenMeter):
            return
        tokens = meter.settle(exchange)
        if exchange.observer is None and not (tokens[0] or tokens[1]):
            return
        amounts = Amounts(1, tokens[0], tokens[1], meter.cache_read, meter.cache_write, sum(meter.estimated))
        if tariff is None:
            amounts.usd = meter.reported_usd or 0.0
            self.journal.add(self._usage_key(exchange, is_paid=exchange.is_external), amounts, UNPRICED)
        else:
            amounts.usd = meter.micro_usd(tokens, tariff.price) / 1e6
            self.journal.add(self._usage_key(exchange, is_paid=True), amounts, tariff.payee.billed_as)

    def _usage_key(self, exchange: Exchange, *, is_paid: bool) -> UsageKey:
        key_id = "" if exchange.api_key is None else exchange.api_key[:_KEY_ID_BYTES].hex()
        return UsageKey(day_of(self._wall()), exchange.tenant or "", key_id, exchange.model or "", is_paid)

    def _tariff_in_force(self, exchange: Exchange) -> Tariff | Response:
        """Return the attempt's tariff in the configuration that holds now, or the refusal by that."""
        chain = exchange.configuration.in_force()
        if isinstance(chain, Chain):
            refusal = recheck(exchange, chain)
            if refusal is not None:
                return refusal
            for step in chain.steps:
                usage = step.filter
                if isinstance(usage, Usage) and usage.journal is self.journal:
                    tariff = usage.tariff_for(exchange)
                    if tariff is not None and (step.applies is None or step.applies(exchange)):
                        return tariff
        return refuse(exchange, 503, "configuration_changed", retry_after_s=1)


def _skip_paid_api(exchange: Exchange, cause: Cause) -> Response:
    """Move on to another candidate. The response applies if there is none."""
    exchange.skip_candidate(cause)
    return refuse(exchange, 503, f"upstream_{cause.value}", retry_after_s=SPENDING_RETRY_S)


def _open_journal(file: Path | None, wall: float) -> Journal:
    try:
        if file is not None:
            read_spent(file, first_of_month(wall))  # refuses another program's file
    except UsageFileError as unusable:
        raise FilterConfigError(str(unusable), "file") from None
    return Journal(file)
