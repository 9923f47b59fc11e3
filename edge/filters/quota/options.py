"""Options of the `quota` filter."""

from typing import Annotated, Literal

from pydantic import Field

from edge.config.limits import QUOTA_UNITS, Setting, Value, quota_setting, read_setting
from edge.config.spending import Price
from edge.config.strict import StrictModel, rule
from grid.contract.names import limited_name

Amount = Annotated[int, Field(ge=0, le=10**13)]
Text = Annotated[str, Field(min_length=1, max_length=256)]


class Limits(StrictModel):
    """What a tenant may use per window. An omitted limit is inherited from `default`; null is unlimited.

    requests: requests per window.
    tokens: input and output tokens per window.
    """

    requests: Amount | None = None
    tokens: Amount | None = None


class Options(StrictModel):
    """Options of the `quota` filter.

    Needs `default`, `tenants` or `prices`. Error statuses: 429, 503.

    window_secs: the length of a window in seconds; windows are aligned to Unix time.
    default: the limits of each unlisted tenant. An omitted limit is unlimited.
    tenants: limits by tenant. An omitted limit is inherited from `default`; null is unlimited.
    overshoot_percent: the share of a limit that one process may admit before the store has counted it.
    on_store_failure: `local` goes on counting in each process; `reject` responds with 503.
    reserve_output_tokens: tokens held for a running request that sets no output limit.
    bytes_per_token: the bytes that count as one token when a provider reports no usage.
    request_usage: ask providers for the usage of streams, and hide it from clients that did not ask.
    prices: prices by model, or `*` for all others, for the usage file and the grid's budgets. An
        upstream's own prices in `usage` come first.
    """

    window_secs: Annotated[int, Field(ge=1, le=31 * 86_400)] = 60
    default: Limits = Limits()
    tenants: dict[Text, Limits] = Field(default_factory=dict, max_length=100_000)
    overshoot_percent: Annotated[float, Field(ge=0, le=100)] = 5.0
    on_store_failure: Literal["local", "reject"] = "local"
    reserve_output_tokens: Annotated[int, Field(ge=0, le=1_000_000)] = 256
    bytes_per_token: Annotated[int, Field(ge=1, le=16)] = 4
    request_usage: bool = True
    prices: dict[Text, Price] = Field(default_factory=dict, max_length=10_000)

    def limits(self) -> dict[str, Setting]:
        """Return the limits on requests and on tokens, by the setting's name."""
        settings = {}
        for unit in QUOTA_UNITS:
            tenants: dict[str, Value] = {}
            for tenant, given in self.tenants.items():
                if unit in given.model_fields_set:
                    tenants[limited_name(tenant)] = getattr(given, unit)
            name = quota_setting(unit, self.window_secs)
            settings[name] = read_setting(name, getattr(self.default, unit), tenants)
        return settings

    def _check_effect(self) -> None:
        if self.model_fields_set.isdisjoint(("default", "tenants", "prices")):
            raise ValueError("needs a limit in default or tenants, or prices")

    _effect = rule(_check_effect)
