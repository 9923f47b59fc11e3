"""Options of the `usage` filter."""

from typing import Annotated, Any, Literal

from pydantic import Field

from edge.config.expand import FilePath
from edge.config.limits import NO_LIMITS, Limits, Setting, Value, read_setting
from edge.config.spending import Billing, Budgets, Caps, Spending
from edge.config.strict import StrictModel, rule
from edge.config.values import Name
from edge.money.prices.tariffs import TenantBudgets

Text = Annotated[str, Field(min_length=1, max_length=256)]


class PaidUpstream(StrictModel):
    """What one model costs at one cluster.

    cluster: the cluster.
    model: the model's name in requests.
    spending: the prices and the caps.
    billed_as: what the vendor bills, in any words. While it stays the same, a renamed model keeps its spend.
        The cluster and the model if unset.
    output_limit: the `max_tokens` that `upstream_rewrite` sets there, or 0 if it drops it.
    request_usage: ask it for the usage of streams.
    url: the API's URL, by which `genai-prices` knows the vendor. If unset, the cluster's host.
    sent_as: the model's names at the API, if something other than `upstream_rewrite` renames it.
    listed_as: the names under which `genai-prices` may list the model, if those are others again.
    billing: `priced` needs typed or listed prices. With `if_listed`, requests are unpriced if there are none.
        With `unknown`, none are looked up, and budgets apply only once the API has reported a cost.
    fixed_params: the other fields that `upstream_rewrite` sets there and that change the cost, such as
        `service_tier`. Null stands for one that it drops.
    default_params: the defaults that `upstream_rewrite` adds there and that change the cost.
    """

    cluster: Text
    model: Text
    spending: Spending
    billed_as: Annotated[str, Field(min_length=2, max_length=4096)] | None = None
    output_limit: Annotated[int, Field(ge=0)] | None = None
    request_usage: bool = True
    url: Annotated[str, Field(max_length=4096)] | None = None
    sent_as: list[Text] = Field(default_factory=list, max_length=16)
    listed_as: list[Text] = Field(default_factory=list, max_length=16)
    billing: Billing = "priced"
    fixed_params: dict[Text, Any] = Field(default_factory=dict, max_length=128)
    default_params: dict[Text, Any] = Field(default_factory=dict, max_length=128)


class PaidModel(Spending):
    """What one model costs at its `external` candidates, with their caps together.

    input_price, output_price, cache_read_price, cache_write_price, long_cache_write_price: USD per million
        tokens, as in `upstreams[].spending`.
    usd_per_day, usd_per_month, account, listed_as, read_after_hang_up: as in `upstreams[].spending`.
    request_usage: ask them for the usage of streams.
    """

    request_usage: bool = True


class Options(StrictModel):
    """Options of the `usage` filter.

    Put it after routing and before `upstream_rewrite`. Error statuses: 400, 429, 503.

    file: the SQLite file that keeps usage by day, key and model across restarts, for `praxis-edge usage`.
    request_usage: the clusters that are asked for the usage of streams, or `*` for all, besides the priced
        upstreams. Where a stream reports none, its tokens are estimated.
    request_external_usage: false asks an `external` candidate for usage only if it has a price here.
    upstreams: the prices and the caps of models at single clusters.
    wait_secs: seconds that a request may wait while running requests have reserved the rest of a cap.
    paid: by model, the price and the caps of its other `external` candidates together.
    output_limits: by model, the `max_tokens` that `upstream_rewrite` sets for those, or 0 if it drops it.
    accounts: caps by name, each for all upstreams whose `spending` names that `account`.
    usd_per_day, usd_per_month: the USD that each tenant may spend at priced upstreams: a number, or numbers
        by tenant with a `default`. Null in that mapping is unlimited.
    spend_path: the path at which a GET tells the client its tenant's spend and budgets.
    free_clusters: `external` clusters that are free. A tenant with a budget gets no other without a price.
    priced_only: skip the requests that have neither a price nor a quota, which spares CPU.
    provider_caps: false declares that `file` does not last, or that other gateways serve the same backends
        without a `store`. A provider gateway then refuses the backends whose InferenceProvider has a cap.
    allow_background: accept `background: true` at a paid API or a priced server. Such a response
        reports no usage unless it streams, so it is booked at its whole output limit.
    on_store_failure: while the `store` is down, `reject` answers paid requests under a limit in USD with 503.
        `local` lets each gateway spend its share of what was left, on top of what those with the store spend.
    """

    file: FilePath | None = None
    request_usage: list[Text] = Field(default_factory=list, max_length=10_000)
    request_external_usage: bool = True
    upstreams: list[PaidUpstream] = Field(default_factory=list, max_length=10_000)
    wait_secs: Annotated[int, Field(ge=0, le=3600)] = 600
    paid: dict[Text, PaidModel] = Field(default_factory=dict, max_length=1024)
    output_limits: dict[Text, Annotated[int, Field(ge=0)]] = Field(default_factory=dict, max_length=1024)
    accounts: dict[Name, Caps] = Field(default_factory=dict, max_length=1024)
    usd_per_day: Budgets = None
    usd_per_month: Budgets = None
    spend_path: Annotated[str, Field(pattern=r"^/[!-~]{0,255}$")] | None = None
    free_clusters: list[Text] = Field(default_factory=list, max_length=10_000)
    priced_only: bool = False
    provider_caps: bool = True
    allow_background: bool = False
    on_store_failure: Literal["local", "reject"] = "reject"

    def limits(self) -> dict[str, Setting]:
        """Return the daily and the monthly budgets, by the setting's name."""
        settings = {}
        for name, budgets in (("usd_per_day", self.usd_per_day), ("usd_per_month", self.usd_per_month)):
            tenants: dict[str, Value] = dict(budgets or {})
            default = tenants.pop("default", None)
            settings[name] = read_setting(name, default, tenants)
        return settings

    @rule
    def _check_file(self) -> None:
        for name in ("paid", "upstreams", "spend_path"):
            if getattr(self, name) and self.file is None:
                raise ValueError(f"{name} needs file, or a restart would forget what was spent")
        if self.file is None and read_budgets(self).are_set:
            raise ValueError("a budget needs file, or a restart would forget what was spent")

    @rule
    def _check_repeats(self) -> None:
        if len({(each.cluster, each.model) for each in self.upstreams}) < len(self.upstreams):
            raise ValueError("upstreams lists a model twice for one cluster")


def read_budgets(options: Options, inherited: Limits = NO_LIMITS) -> TenantBudgets:
    """Return the tenants' budgets: those in *options*, narrowed by the *inherited* ones."""
    per_day, per_month = (_amounts(inherited.narrow(name, own)) for name, own in options.limits().items())
    return TenantBudgets(per_day, per_month)


def _amounts(setting: Setting) -> dict[str, float | None]:
    if setting == Setting():
        return {}
    values = setting.tenants | {"default": setting.default}
    return {name: usd if isinstance(usd, int | float) else None for name, usd in values.items()}
