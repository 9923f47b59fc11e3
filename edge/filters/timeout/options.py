"""Options of the `timeout` filter."""

from edge.config.strict import StrictModel
from edge.config.values import Millis


class Options(StrictModel):
    """Options of the `timeout` filter.

    Error status: 504.

    timeout_ms: milliseconds to wait for the response head, if less than the cluster's
        `first_byte_timeout_ms`.
    """

    timeout_ms: Millis
