"""Limit requests in flight, in total and per tenant. A rate limit cannot bound long-lived streams.

A request holds its slot from its head until it ends for any reason, or is written off.
"""

import sys
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.concurrency_limit.options import Options
from edge.filters.context import FilterContext
from edge.shared_memory import SharedTable

_ALL: Final = ""
_MAX_TENANTS: Final = 100_000  # with requests in flight


@dataclass(slots=True)
class InFlightRequests:
    """The requests in flight, each with its tenant, and their count for each tenant.

    This state survives reloads, because open streams do.
    """

    held: dict[Exchange, str] = field(default_factory=dict)
    by_tenant: dict[str, int] = field(default_factory=dict)


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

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
    def build(cls, options: Options, context: FilterContext) -> ConcurrencyLimit | SharedConcurrencyLimit:
        reads = frozenset({"tenant"}) if options.max_per_tenant is not None else frozenset[str]()
        if context.state.shared is not None:
            return SharedConcurrencyLimit(
                options.max_requests or sys.maxsize,
                options.max_per_tenant or sys.maxsize,
                options.retry_after_secs,
                context.state.shared.table(f"{context.filter_id}/all", 1, held=True),
                context.state.shared.table(f"{context.filter_id}/tenants", _MAX_TENANTS, held=True),
                {},
                Traits(reads=reads),
            )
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

    def on_write_off(self, exchange: Exchange) -> None:
        self.on_end(exchange)


@dataclass(frozen=True, slots=True)
class SharedConcurrencyLimit:
    """The concurrency limit filter for several workers, which counts in shared memory.

    `held` maps each admitted request to its rows in the `everyone` and `tenants` tables.
    """

    max_requests: int
    max_per_tenant: int
    retry_after_s: int
    everyone: SharedTable
    tenants: SharedTable
    held: dict[Exchange, tuple[int, int]]
    traits: Traits

    def on_head(self, exchange: Exchange) -> Response | None:
        everyone, tenants = self.everyone, self.tenants
        all_row, row = everyone.row(_ALL, 0.0), tenants.row(exchange.tenant or "", 0.0)
        if (
            row < 0
            or tenants.total(row) >= self.max_per_tenant
            or everyone.total(all_row) >= self.max_requests
        ):
            return refuse(exchange, 429, "concurrency_limit_exceeded", retry_after_s=self.retry_after_s)
        everyone.add(all_row, 1.0)
        tenants.add(row, 1.0)
        self.held[exchange] = all_row, row
        return None

    def on_end(self, exchange: Exchange) -> None:
        rows = self.held.pop(exchange, None)
        if rows is not None:
            self.everyone.add(rows[0], -1.0)
            self.tenants.add(rows[1], -1.0)

    def on_write_off(self, exchange: Exchange) -> None:
        self.on_end(exchange)
