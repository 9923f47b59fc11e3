"""Options of the `forwarded_headers` filter."""

from __future__ import annotations

from pydantic import Field

from edge.config.networks import Cidr
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Trusted proxies. `use_standard_header` also writes `Forwarded` (RFC 7239)."""

    trusted_proxies: list[Cidr] = Field(default_factory=list)
    use_standard_header: bool = False
