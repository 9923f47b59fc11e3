"""Options of the `request_id` filter."""

from edge.config.headers import HeaderName
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `request_id` filter.

    A valid ID has 1 to 128 letters, digits or `._:-`.

    header_name: the request and response header with the ID.
    trust_client: keep a valid ID sent by the client.
    """

    header_name: HeaderName = "X-Request-ID"
    trust_client: bool = True
