"""Each paid upstream's price and caps, and the name under which its spend is kept."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from edge.config.spending import Caps, Spending
from edge.money.price_list import PriceList

ANY_EXTERNAL: Final = ""
"""In place of a cluster or `billed_as`: a model's external candidates together."""
UNPRICED: Final = "-"
"""In place of `billed_as`: an upstream that has no price but reports a cost. No cap counts it."""


class Payee(NamedTuple):
    """Where money goes. Either part may change without restarting a cap."""

    model: str
    billed_as: str


@dataclass(frozen=True, slots=True)
class Payer:
    """Whose money it is, across models."""

    kind: Literal["tenant", "account"]
    name: str


Scope = Payee | Payer
"""What a cap adds up."""


@dataclass(frozen=True, slots=True)
class TenantBudgets:
    """USD by tenant, with a `default`. None is unlimited."""

    per_day: Mapping[str, float | None] = field(default_factory=dict)
    per_month: Mapping[str, float | None] = field(default_factory=dict)

    @property
    def are_set(self) -> bool:
        return bool(self.per_day or self.per_month)

    def of(self, tenant: str) -> Caps:
        return Caps(
            usd_per_day=self.per_day.get(tenant, self.per_day.get("default")),
            usd_per_month=self.per_month.get(tenant, self.per_month.get("default")),
        )


@dataclass(frozen=True, slots=True)
class Tariff:
    """The terms of one model at one cluster. output_limit, request_usage: as in `PaidUpstream`."""

    cluster: str
    payee: Payee
    spending: Spending
    prices: PriceList
    output_limit: int | None = None
    request_usage: bool = True
    account_caps: Caps = field(default_factory=Caps)
    budgets: TenantBudgets = field(default_factory=TenantBudgets)

    @property
    def account(self) -> str:
        """The account's name; empty without one."""
        return self.spending.account or ""

    @property
    def has_cap(self) -> bool:
        return self.spending.has_cap or self.account_caps.has_cap or self.budgets.are_set

    def shared_caps(self) -> dict[Scope, Caps]:
        """Return the scopes that count every tenant's requests, with their caps."""
        caps: dict[Scope, Caps] = {self.payee: self.spending}
        if self.account:
            caps[Payer("account", self.account)] = self.account_caps
        return caps

    def caps_for(self, tenant: str) -> dict[Scope, Caps]:
        """Return the scopes that count a request of *tenant*, with their caps."""
        caps = self.shared_caps()
        if not self.prices.is_free:
            caps[Payer("tenant", tenant)] = self.budgets.of(tenant)
        return caps
