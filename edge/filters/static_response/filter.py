"""Return the configured response to every request."""

from dataclasses import dataclass
from typing import ClassVar

from edge.chain import Exchange, Response, Traits
from edge.filters.context import FilterContext
from edge.filters.static_response.options import Options


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(ends=True)


@dataclass(frozen=True, slots=True)
class StaticResponse(_FilterMetadata):
    response: Response

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> StaticResponse:
        fields = tuple(field.pair for field in options.headers)
        return cls(Response(options.status, options.body.encode(), fields))

    def on_head(self, _: Exchange) -> Response | None:
        return self.response
