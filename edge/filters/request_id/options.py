"""Options of the `request_id` filter."""

from __future__ import annotations

from edge.config.headers import HeaderName
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Request ID settings. `trust_client` keeps a valid ID sent by the client."""

    header_name: HeaderName = "X-Request-ID"
    trust_client: bool = True
