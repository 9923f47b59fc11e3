"""Count the tokens of every request, and stop using a paid API at its spending cap.

It runs for each attempt, because upstreams differ in whether they accept `stream_options` and in what they
cost. `edge.server.usage_saver` writes the file.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.metering.fields import with_usage
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.usage_event import UsageEventRemover
from edge.filters.usage.journal import Journal, day_of, first_of_month
from edge.filters.usage.options import Options
from edge.telemetry.model_calls import runs_model
from edge.telemetry.usage_file import Account, Amounts, UsageFileError, is_writable, read_spent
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
                f"{file} and its directory must be writable, to keep what was spent", "file"
            )
        open_journal = partial(_open_journal, file, context.wall())
        return cls(options, context.state.get_or_create(f"usage:{file}", Journal, open_journal), context.wall)

    def on_body(self, exchange: Exchange) -> Response | None:
        request, model = exchange.request, exchange.model or ""
        self.journal.release(exchange)  # an earlier attempt's
        if isinstance(exchange.rewriter, _OwnRemover):
            exchange.rewriter = None
        if not runs_model(request, exchange.model):
            return None
        meter = exchange.usage
        if not isinstance(meter, TokenMeter):
            meter = TokenMeter(request, _BYTES_PER_TOKEN, _LIKELY_OUTPUT_TOKENS)
            exchange.usage = meter
        spending = self.options.paid.get(model) if exchange.is_external else None
        meter.paid_output = None
        if spending is None:
            self.journal.reserve(exchange, model, 0.0)
        elif self.journal.has_reached_cap(model, spending, self._wall()):
            return self._refuse(exchange, model)
        else:
            self.journal.capped.discard(model)
            input_tokens, output_tokens = meter.likely_tokens(self.options.output_limits.get(model))
            meter.paid_output = output_tokens
            self.journal.reserve(exchange, model, spending.cost(input_tokens, output_tokens))
        request.fields.pop(b"accept-encoding", None)
        if meter.can_ask and ("*" in self._asked or exchange.cluster in self._asked):
            body = with_usage(request.body)
            if body is not None:
                request.body = body
                exchange.rewriter = _OwnRemover()
        return None

    def on_end(self, exchange: Exchange) -> None:
        meter = exchange.usage
        if not self.journal.release(exchange) or not isinstance(meter, TokenMeter):
            return
        input_tokens, output_tokens = meter.settle(exchange)
        if exchange.observer is None and not input_tokens:
            return
        model = exchange.model or ""
        amounts = Amounts(
            1, input_tokens, output_tokens, meter.cache_read, meter.cache_write, sum(meter.estimated)
        )
        spending = self.options.paid.get(model) if exchange.is_external else None
        if spending is not None:
            amounts.usd = spending.cost(input_tokens, output_tokens)
        key_id = "" if exchange.api_key is None else exchange.api_key[:_KEY_ID_BYTES].hex()
        account = Account(day_of(self._wall()), exchange.tenant or "", key_id, model, exchange.is_external)
        self.journal.add(account, amounts)

    def _refuse(self, exchange: Exchange, model: str) -> Response:
        """Move on to another candidate. The response applies if there is none."""
        if model not in self.journal.capped:
            self.journal.capped.add(model)
            log.warning("spending cap reached", extra={"cluster": exchange.cluster, "model": model})
        exchange.skip_candidate(Cause.SPENDING_CAP)
        return refuse(exchange, 503, "upstream_spending_cap", retry_after_s=5)


def _open_journal(file: Path | None, wall: float) -> Journal:
    try:
        return Journal(file, {} if file is None else read_spent(file, first_of_month(wall)))
    except UsageFileError as unusable:
        raise FilterConfigError(str(unusable), "file") from None
