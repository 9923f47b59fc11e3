"""Abort the upstream request with 504 if its response head does not arrive in time.

The body is bounded separately, by the cluster's `read_timeout_ms` and `total_timeout_ms`.
"""

from dataclasses import dataclass
from typing import ClassVar

from edge.chain import Exchange, Response, Traits
from edge.filters.context import FilterContext
from edge.filters.timeout.options import Options


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()


@dataclass(frozen=True, slots=True)
class Timeout(_FilterMetadata):
    seconds: float

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> Timeout:
        return cls(options.timeout_ms / 1000)

    def on_head(self, exchange: Exchange) -> Response | None:
        """Set the first-byte timeout. With several timeout filters, the shortest wins."""
        given = exchange.first_byte_s
        exchange.first_byte_s = self.seconds if given is None else min(given, self.seconds)
        return None
