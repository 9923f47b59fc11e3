"""Reject oversized request bodies with 413: at once by Content-Length, otherwise while reading."""

from dataclasses import dataclass
from typing import ClassVar

from edge.chain import Exchange, Response, Traits
from edge.filters.body_limit.options import Options
from edge.filters.context import FilterContext
from edge.wire.faults import too_large


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()


@dataclass(frozen=True, slots=True)
class BodyLimit(_FilterMetadata):
    """Allow request bodies of up to and including `max_bytes`."""

    max_bytes: int

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> BodyLimit:
        return cls(options.max_bytes)

    def on_head(self, exchange: Exchange) -> Response | None:
        if exchange.request.declared_length > self.max_bytes:
            return exchange.refuse(too_large(self.max_bytes))
        if self.max_bytes < exchange.body_limit:  # noqa: PLR1730 - min() costs three times as much
            exchange.body_limit = self.max_bytes
        return None
