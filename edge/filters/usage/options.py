"""Options of the `usage` filter."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.expand import FilePath
from edge.config.spending import Spending
from edge.config.strict import StrictModel, rule

Text = Annotated[str, Field(min_length=1, max_length=256)]


class Options(StrictModel):
    """Put it after routing and before `upstream_rewrite`. Error status: 503.

    file: the SQLite file that keeps usage by day, key and model across restarts, for `praxis-edge usage`.
    request_usage: the clusters that are asked for the usage of streams, or `*` for all. Where a stream
        reports none, its tokens are estimated.
    paid: by model, the price and the caps of its `external` candidates.
    output_limits: by model, the `max_tokens` that `upstream_rewrite` sets for those, or 0 if it drops it.
    """

    file: FilePath | None = None
    request_usage: list[Text] = Field(default_factory=list, max_length=10_000)
    paid: dict[Text, Spending] = Field(default_factory=dict, max_length=1024)
    output_limits: dict[Text, Annotated[int, Field(ge=0)]] = Field(default_factory=dict, max_length=1024)

    @rule
    def _check_file(self) -> None:
        if self.paid and self.file is None:
            raise ValueError("paid needs file, or a restart would forget what was spent")
