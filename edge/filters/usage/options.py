"""Options of the `usage` filter."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.expand import FilePath
from edge.config.spending import Spending
from edge.config.strict import StrictModel, rule
from edge.money.tariffs import ANY_EXTERNAL, Payee, Tariff

Text = Annotated[str, Field(min_length=1, max_length=256)]


class PaidUpstream(StrictModel):
    """What one model costs at one cluster.

    cluster: the cluster.
    model: the model's name in requests.
    spending: the prices and the caps.
    billed_as: what the vendor bills, in any words. While it stays the same, a renamed model keeps its spend.
        The cluster and the model if unset.
    output_limit: the `max_tokens` that `upstream_rewrite` sets there, or 0 if it drops it.
    """

    cluster: Text
    model: Text
    spending: Spending
    billed_as: Annotated[str, Field(min_length=2, max_length=4096)] | None = None
    output_limit: Annotated[int, Field(ge=0)] | None = None


class Options(StrictModel):
    """Put it after routing and before `upstream_rewrite`. Error status: 503.

    file: the SQLite file that keeps usage by day, key and model across restarts, for `praxis-edge usage`.
    request_usage: the clusters that are asked for the usage of streams, or `*` for all. Where a stream
        reports none, its tokens are estimated.
    request_external_usage: false exempts `external` candidates from `request_usage`, which some APIs refuse.
    upstreams: the prices and the caps of models at single clusters.
    wait_secs: seconds that a request may wait while running requests have reserved the rest of a cap.
    paid: by model, the price and the caps of its other `external` candidates together.
    output_limits: by model, the `max_tokens` that `upstream_rewrite` sets for those, or 0 if it drops it.
    """

    file: FilePath | None = None
    request_usage: list[Text] = Field(default_factory=list, max_length=10_000)
    request_external_usage: bool = True
    upstreams: list[PaidUpstream] = Field(default_factory=list, max_length=10_000)
    wait_secs: Annotated[int, Field(ge=0, le=3600)] = 600
    paid: dict[Text, Spending] = Field(default_factory=dict, max_length=1024)
    output_limits: dict[Text, Annotated[int, Field(ge=0)]] = Field(default_factory=dict, max_length=1024)

    @rule
    def _check_file(self) -> None:
        if (self.paid or self.upstreams) and self.file is None:
            name = "paid" if self.paid else "upstreams"
            raise ValueError(f"{name} needs file, or a restart would forget what was spent")

    @rule
    def _check_repeats(self) -> None:
        if len({(each.cluster, each.model) for each in self.upstreams}) < len(self.upstreams):
            raise ValueError("upstreams lists a model twice for one cluster")


def read_tariffs(options: Options) -> dict[tuple[str, str], Tariff]:
    """Return the tariffs by cluster and model."""
    tariffs = []
    for model, spending in options.paid.items():
        payee = Payee(model, ANY_EXTERNAL)
        limit = options.output_limits.get(model)
        tariffs.append(Tariff(ANY_EXTERNAL, payee, spending, spending.price, limit))
    for each in options.upstreams:
        payee = Payee(each.model, each.billed_as or f"{each.cluster} {each.model}")
        tariffs.append(Tariff(each.cluster, payee, each.spending, each.spending.price, each.output_limit))
    return {(tariff.cluster, tariff.payee.model): tariff for tariff in tariffs}
