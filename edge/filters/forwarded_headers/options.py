"""Options of the `forwarded_headers` filter."""

from pydantic import Field

from edge.config.networks import Cidr
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `forwarded_headers` filter.

    The client address is the last X-Forwarded-For entry that is not a trusted proxy.

    trusted_proxies: the CIDRs of peers whose forwarding headers are kept.
    use_standard_header: also write `Forwarded` (RFC 7239).
    """

    trusted_proxies: list[Cidr] = Field(default_factory=list)
    use_standard_header: bool = False
