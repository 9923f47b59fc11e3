"""Ask for a stream's token usage with `stream_options`, and resend without it if the upstream refuses.

An API's error need not say which field it objects to. So until a priced API has accepted `stream_options`,
any 400 or 422 that blames nothing else may be about that field, and the request is sent again without it.

A refusal is remembered only if its text mentions the field and the request then succeeds without it. A vague
refusal may have been a transient error, and such a coincidence must not turn everybody's charges into
estimates. A remembered refusal affects only requests with the same top-level fields, because Azure, for
example, refuses `stream_options` only together with `data_sources`.
"""

import logging
from typing import Final, NamedTuple

from edge.chain import Exchange, Reply
from edge.filters.metering.fields import member_names, with_usage, without_usage
from edge.filters.metering.usage_event import UsageEventRemover
from edge.routing.health.error_text import blames_a_field, says_prompt_is_too_long

log = logging.getLogger("edge.usage")

_REMEMBER_S: Final = 3600.0
_MAX_REMEMBERED: Final = 4096


class AttemptsRemover:
    """A BodyRewriter that removes a stream's usage event, for a single attempt.

    It is a separate type so that it can be told apart from a quota's UsageEventRemover, which lasts for all
    attempts.

    It is not a subclass, because a compiled class cannot be extended here.
    """

    def __init__(self) -> None:
        remover = UsageEventRemover()
        self.begin = remover.begin
        self.rewrite = remover.rewrite


class _Refusal(NamedTuple):
    """An upstream's refusal of a request with `stream_options`.

    Attributes:
        kind: A hash of the upstream cluster, the model and the request's top-level field names.
        names_field: True if the error text mentions `stream_options`, so the refusal was no coincidence.
    """

    kind: int
    names_field: bool


class UsageRequests:
    """Asks upstreams for stream usage, and remembers those that refuse `stream_options`.

    It survives reloads.
    """

    def __init__(self) -> None:
        self._refused_at: dict[int, float] = {}
        self._accepting: set[tuple[str | None, str | None]] = set()
        self._asked: dict[Exchange, bytes | bytearray] = {}
        self._resent: dict[Exchange, _Refusal] = {}
        self._warned_at: dict[int, float] = {}

    def prepare(self, exchange: Exchange, *, should_ask: bool) -> None:
        """Make a stream's request ask for usage, unless its upstream is known to refuse that.

        With *should_ask*, this adds `stream_options.include_usage`. A quota may have added it already, before
        the upstream was known, so it is removed for an upstream that refuses it. Otherwise the request is set
        up to be sent again without the field if the upstream objects now.
        """
        request = exchange.request
        body = with_usage(request.body) if should_ask else None
        if body is not None:
            request.body = body
            exchange.rewriter = AttemptsRemover()
        elif not isinstance(exchange.rewriter, UsageEventRemover):  # any `stream_options` is the client's
            return
        if self._refused_at and self._is_refused(exchange):
            request.body = without_usage(request.body)
            return
        self._asked[exchange] = request.body
        exchange.amend = self._amend

    def end_attempt(self, exchange: Exchange, *, is_answered: bool = False) -> None:
        """Forget the attempt, and record whether its upstream accepts `stream_options`.

        A refusal is remembered only if it named the field and the request then succeeded without it.
        """
        exchange.amend = None
        was_asked = self._asked.pop(exchange, None) is not None
        if was_asked and is_answered and _is_priced(exchange) and len(self._accepting) < _MAX_REMEMBERED:
            self._accepting.add((exchange.cluster, exchange.model))
        refusal = self._resent.pop(exchange, None)
        if refusal is None or not is_answered:
            return
        now = exchange.clock()
        if len(self._warned_at) >= _MAX_REMEMBERED:
            self._refused_at.clear()
            self._warned_at.clear()
        if refusal.names_field:
            self._refused_at[refusal.kind] = now
        if refusal.kind in self._warned_at and now - self._warned_at[refusal.kind] < _REMEMBER_S:
            return
        self._warned_at[refusal.kind] = now
        where = {"cluster": exchange.cluster, "model": exchange.model}
        log.warning("stream_options refused, so usage is estimated", extra=where)

    def _is_refused(self, exchange: Exchange) -> bool:
        refused_at = self._refused_at.get(_kind_of(exchange, exchange.request.body))
        return refused_at is not None and exchange.clock() - refused_at < _REMEMBER_S

    def _amend(self, exchange: Exchange, reply: Reply) -> bool:
        """Remove `stream_options.include_usage` from the request if it may have caused the error *reply*.

        Returns whether it was removed, in which case the request is sent again.
        """
        if reply.status not in (400, 422) or not self._may_object(exchange):
            return False
        kind = _kind_of(exchange, self._asked.pop(exchange))
        self._resent[exchange] = _Refusal(kind, _names_field(exchange.excerpt))
        exchange.request.body = without_usage(exchange.request.body)
        return True

    def _may_object(self, exchange: Exchange) -> bool:
        error = exchange.excerpt
        if _names_field(error):
            return True
        if not _is_priced(exchange) or (exchange.cluster, exchange.model) in self._accepting:
            return False
        return not blames_a_field(error) and not says_prompt_is_too_long(error, exchange.request.body)


def _names_field(error: bytes) -> bool:
    return b"stream_options" in error or b"include_usage" in error


def _is_priced(exchange: Exchange) -> bool:
    return exchange.usage is not None and exchange.usage.is_priced_upstream


def _kind_of(exchange: Exchange, body: bytes | bytearray) -> int:
    """Return a hash of the request's cluster, model and top-level field names.

    A hash avoids keeping long names in memory.
    """
    return hash((exchange.cluster, exchange.model, member_names(body)))
