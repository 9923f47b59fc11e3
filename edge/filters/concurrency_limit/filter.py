"""Limit requests in flight, in total and per tenant. A rate limit cannot bound long-lived streams.

A request holds its slot from its head until it ends for any reason.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.concurrency_limit.options import Options
from edge.filters.context import FilterContext


@dataclass(slots=True)
class InFlightRequests:
    """The tenant of each request in flight, and counts per tenant. Kept across reloads, as streams are."""

    held: dict[Exchange, str] = field(default_factory=dict)
    by_tenant: dict[str, int] = field(default_factory=dict)


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True)
class ConcurrencyLimit(_FilterMetadata):
    """The concurrency limit filter. An unset limit is `sys.maxsize`."""

    max_requests: int
    max_per_tenant: int
    retry_after_s: int
    in_flight: InFlightRequests
    traits: Traits

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> ConcurrencyLimit:
        reads = frozenset({"tenant"}) if options.max_per_tenant is not None else frozenset[str]()
        return cls(
            options.max_requests or sys.maxsize,
            options.max_per_tenant or sys.maxsize,
            options.retry_after_secs,
            context.state.get_or_create(context.filter_id, InFlightRequests, InFlightRequests),
            Traits(reads=reads),
        )

    def on_head(self, exchange: Exchange) -> Response | None:
        held, by_tenant = self.in_flight.held, self.in_flight.by_tenant
        tenant = exchange.tenant or ""
        count = by_tenant.get(tenant, 0)
        if count >= self.max_per_tenant or len(held) >= self.max_requests:
            return refuse(exchange, 429, "concurrency_limit_exceeded", retry_after_s=self.retry_after_s)
        held[exchange] = tenant
        by_tenant[tenant] = count + 1
        return None

    def on_end(self, exchange: Exchange) -> None:
        tenant = self.in_flight.held.pop(exchange, None)
        if tenant is None:
            return
        by_tenant = self.in_flight.by_tenant
        left = by_tenant[tenant] - 1
        if left:
            by_tenant[tenant] = left
        else:
            del by_tenant[tenant]
