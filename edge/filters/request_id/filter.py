"""Give each request an ID, pass it upstream in a header, and echo it in the response.

The client's own ID is kept if it is valid and `trust_client` is on.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar, Final

from edge.chain import Exchange, Reply, Response, Traits
from edge.filters.context import FilterContext
from edge.filters.request_id.options import Options

_VALID_ID: Final = re.compile(rb"[A-Za-z0-9._:-]{1,128}")


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"request_id"}))


@dataclass(frozen=True, slots=True)
class RequestId(_FilterMetadata):
    """The request ID filter. `header` is lower case."""

    header: bytes
    trust_client: bool
    new_id: Callable[[], str]

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> RequestId:
        return cls(options.header_name.lower().encode(), options.trust_client, context.new_id)

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        given = fields.get(self.header)
        if given is None or not self.trust_client or not _VALID_ID.fullmatch(given):
            exchange.request_id = generated = self.new_id()
            fields[self.header] = generated.encode()
        else:
            exchange.request_id = given.decode()
        return None

    def sent_headers(self, _: Exchange) -> list[bytes]:
        """Return the name of the request ID header, so that paid APIs get it too."""
        return [self.header]

    def on_reply(self, exchange: Exchange, reply: Reply) -> None:
        request_id, header = exchange.request_id, self.header
        if request_id is None:
            return
        for name, _ in reply.fields:
            if name == header:
                reply.remove(name)
                break
        reply.fields.append((header, request_id.encode()))  # validated in on_head
