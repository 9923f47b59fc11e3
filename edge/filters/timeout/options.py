"""Options of the `timeout` filter."""

from __future__ import annotations

from edge.config.model import Millis
from edge.config.strict import StrictModel


class Options(StrictModel):
    timeout_ms: Millis
