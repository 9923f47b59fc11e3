"""Allow or deny requests by client address. An unparsable address is denied."""

from dataclasses import dataclass
from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse
from edge.config.networks import CidrSet, parse
from edge.filters.context import FilterContext
from edge.filters.ip_acl.options import Options


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(heeds=frozenset({"client_address"}), security=True)


@dataclass(frozen=True, slots=True)
class IpAcl(_FilterMetadata):
    allow: CidrSet
    deny: CidrSet

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> IpAcl:
        return cls(CidrSet(options.allow), CidrSet(options.deny))

    def on_recheck(self, exchange: Exchange) -> Response | None:
        return self.on_head(exchange)

    def on_head(self, exchange: Exchange) -> Response | None:
        allowed = self._is_allowed(exchange.address)
        return None if allowed else refuse(exchange, 403, "address_not_allowed")

    def _is_allowed(self, address: str) -> bool:
        if self.allow:
            return address in self.allow
        return address not in self.deny and parse(address) is not None
