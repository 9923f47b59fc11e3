"""Token bucket rate limiting: global, per client address or per tenant.

Buckets refill lazily and survive reloads. Their number is bounded, and buckets that have refilled completely
are evicted to make room. If there is still no room, requests that need a new bucket are rejected: evicting
active buckets would let an attacker reset their own limit.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar, Final

from edge.chain import Exchange, Reply, Response, Traits, refuse
from edge.filters.context import FilterContext
from edge.filters.rate_limit.options import Options
from edge.filters.token_bucket import TokenBuckets, address_key, token_buckets
from edge.wire.messages import HeaderPrefixCache

_REFUSED: Final = "rate_limit_exceeded"
_TRAITS: Final = {
    "global": Traits(),
    "per_ip": Traits(heeds=frozenset({"client_address"})),
    "per_tenant": Traits(reads=frozenset({"tenant"})),
}
_LIMIT: Final = b"x-ratelimit-limit"
_REMAINING: Final = b"x-ratelimit-remaining"
_RESET: Final = b"x-ratelimit-reset"
_UPSTREAM_HEADERS: Final = HeaderPrefixCache(b"x-ratelimit-")


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(slots=True)
class RateLimit(_FilterMetadata):
    """The rate limit filter.

    per_tenant, per_ip: True if each tenant, or each client address, has its own bucket. With neither, all
    requests share one bucket.
    host_bits: the IPv6 bits ignored when identifying a client.
    limit: the preformatted limit header.
    reset, reset_at: the cached reset header and its Unix second.
    """

    rate: float
    burst: int
    max_entries: int
    buckets: TokenBuckets
    per_tenant: bool
    per_ip: bool
    host_bits: int
    limit: tuple[bytes, bytes]
    wall: Callable[[], float]
    traits: Traits
    reset_at: int = 0
    reset: tuple[bytes, bytes] = (_RESET, b"0")

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> RateLimit:
        name = f"{context.filter_id}/{options.mode}"
        return cls(
            options.rate,
            options.burst,
            options.max_entries,
            token_buckets(context, name, options.rate, options.burst, options.max_entries),
            options.mode == "per_tenant",
            options.mode == "per_ip",
            128 - options.ipv6_prefix_len,
            (_LIMIT, b"%d" % options.burst),
            context.wall,
            _TRAITS[options.mode],
        )

    def on_head(self, exchange: Exchange) -> Response | None:
        key = (exchange.tenant or "") if self.per_tenant else self._key(exchange)
        left = self.buckets.take(key, self.rate, self.burst, self.max_entries, exchange.started_at)
        if left >= 0:
            return None
        wait_s = 1 if math.isinf(left) else math.ceil(-left / self.rate)
        return refuse(exchange, 429, _REFUSED, retry_after_s=wait_s)

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        """Report the tokens left in the client's bucket in the `x-ratelimit-*` response headers.

        The upstream's own headers are removed. If several limiters apply, the one with the fewest tokens left
        is reported.
        """
        key = (exchange.tenant or "") if self.per_tenant else self._key(exchange)
        level = self.buckets.level(key, self.rate, self.burst, exchange.reply_at or exchange.started_at)
        upstream_headers = _UPSTREAM_HEADERS[reply.received]
        if upstream_headers:
            reply.fields = [pair for pair in reply.fields if pair[0] not in upstream_headers]
        if level is None and exchange.refusal != _REFUSED:
            return  # the request never reached this filter
        left = 0.0 if level is None or level < 0 else level
        remaining = int(left)
        for name, value in reply.fields:
            if name == _REMAINING:  # set by another limiter in this chain
                if int(value) <= remaining:
                    return
                reply.fields = [pair for pair in reply.fields if pair[0] not in (_LIMIT, _REMAINING, _RESET)]
                break
        full_at = self.wall() + (self.burst - left) / self.rate
        if not self.reset_at - 1 < full_at <= self.reset_at:
            self.reset_at = math.ceil(full_at)
            self.reset = (_RESET, b"%d" % self.reset_at)
        reply.fields += self.limit, (_REMAINING, b"%d" % remaining), self.reset

    def _key(self, exchange: Exchange) -> str:
        """Return the bucket key in per_ip or global mode."""
        return address_key(exchange.address, self.host_bits) if self.per_ip else ""
