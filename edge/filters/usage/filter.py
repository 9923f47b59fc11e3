"""Count the tokens of every request, and stop using a paid API at its spending cap.

It runs for each attempt, because upstreams differ in whether they accept `stream_options` and in what they
cost. `edge.server.usage_saver` writes the file.

A request to a capped API is charged its likely cost, and leaves once that is in the file. Its end corrects
the charge. So a gateway that is killed forgets no money.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

from edge.chain import WAIT, Exchange, Response, Traits, refuse
from edge.config.spending import Spending
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.metering.fields import with_usage
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.usage_event import UsageEventRemover
from edge.filters.usage.journal import Journal, day_of, first_of_month
from edge.filters.usage.options import Options
from edge.telemetry.model_calls import runs_model
from edge.telemetry.usage_file import Account, Amounts, UsageFileError, is_writable, read_spent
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
        self._wall = wall
        self._asked = frozenset(options.request_usage)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> Usage:
        for at, name in enumerate(options.request_usage):
            if name != "*" and not context.may_have_cluster(name):
                raise FilterConfigError(f"no cluster {name!r}", "request_usage", at)
        file = None if options.file is None else Path(options.file)
        if options.paid and file is not None and not is_writable(file):
            raise FilterConfigError(
                f"{file} and its directory must be writable, to keep what was spent: "
                "set this to a path in a writable directory",
                "file",
            )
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
        meter.paid_output = None
        spending = self._spending(exchange)
        if spending is not None:
            return self._begin_paid(exchange, meter, spending)
        self._begin(exchange, meter)
        return None

    def _spending(self, exchange: Exchange) -> Spending | None:
        """Return the price and the caps of the attempt's upstream; None if it has no price."""
        if not exchange.is_external:
            return None
        return self.options.paid.get(exchange.model or "")

    def _begin(self, exchange: Exchange, meter: TokenMeter) -> None:
        """Count the attempt, and ask the upstream for an answer whose usage can be read."""
        self.journal.begin(exchange)
        request = exchange.request
        request.fields.pop(b"accept-encoding", None)
        if meter.can_ask and ("*" in self._asked or exchange.cluster in self._asked):
            body = with_usage(request.body)
            if body is not None:
                request.body = body
                exchange.rewriter = _OwnRemover()

    def _begin_paid(self, exchange: Exchange, meter: TokenMeter, spending: Spending) -> Response | None:
        """Refuse the attempt at a cap. Below one, it waits until its likely cost is in the file."""
        model = exchange.model or ""
        if self.journal.has_reached_cap(model, spending, self._wall()):
            if model not in self.journal.capped:
                self.journal.capped.add(model)
                log.warning("spending cap reached", extra={"cluster": exchange.cluster, "model": model})
            return _skip_paid_api(exchange, Cause.SPENDING_CAP)
        self.journal.capped.discard(model)
        input_tokens, output_tokens = meter.likely_tokens(self.options.output_limits.get(model))
        meter.paid_output = output_tokens
        self._begin(exchange, meter)
        if not spending.has_cap:
            return None
        likely_usd = spending.cost(input_tokens, output_tokens)
        self.journal.charge_ahead(exchange, self._account(exchange), likely_usd)
        must_wait = self.journal.after_next_save(partial(self._resume, exchange))
        return WAIT if must_wait else None

    def _resume(self, exchange: Exchange, is_saved: bool) -> None:
        exchange.resume(partial(self._leave_if_saved, exchange, is_saved))

    def _leave_if_saved(self, exchange: Exchange, is_saved: bool) -> Response | None:
        """A charge that is only in memory would be lost at a restart, and no other gateway sees it."""
        if is_saved:
            return None
        self.journal.release(exchange)
        return _skip_paid_api(exchange, Cause.SPENDING_UNSAVED)

    def on_end(self, exchange: Exchange) -> None:
        meter = exchange.usage
        if not self.journal.release(exchange) or not isinstance(meter, TokenMeter):
            return
        input_tokens, output_tokens = meter.settle(exchange)
        if exchange.observer is None and not input_tokens:
            return
        amounts = Amounts(
            1, input_tokens, output_tokens, meter.cache_read, meter.cache_write, sum(meter.estimated)
        )
        spending = self._spending(exchange)
        if spending is not None:
            amounts.usd = spending.cost(input_tokens, output_tokens)
        self.journal.add(self._account(exchange), amounts)

    def _account(self, exchange: Exchange) -> Account:
        key_id = "" if exchange.api_key is None else exchange.api_key[:_KEY_ID_BYTES].hex()
        day = day_of(self._wall())
        return Account(day, exchange.tenant or "", key_id, exchange.model or "", exchange.is_external)


def _skip_paid_api(exchange: Exchange, cause: Cause) -> Response:
    """Move on to another candidate. The response applies if there is none."""
    exchange.skip_candidate(cause)
    return refuse(exchange, 503, f"upstream_{cause.value}", retry_after_s=SPENDING_RETRY_S)


def _open_journal(file: Path | None, wall: float) -> Journal:
    try:
        return Journal(file, {} if file is None else read_spent(file, first_of_month(wall)))
    except UsageFileError as unusable:
        raise FilterConfigError(str(unusable), "file") from None
