"""Each paid upstream's price and caps, and the name under which its spend is kept."""

from collections.abc import Callable, Mapping
from dataclasses import field, replace
from typing import Final, Literal, NamedTuple

from edge.config.problems import Path
from edge.config.spending import Caps, Spending, limits_anyone
from edge.money.prices.price_list import PriceList
from edge.money.prices.sent_names import Naming
from grid.contract.listings import AZURE, lacks_cache_price
from grid.contract.names import limited_name
from praxis_frozen import Frozen

ANY_EXTERNAL: Final = ""
"""The cluster or `billed_as` value that stands for all of a model's external candidates."""
UNPRICED: Final = "-"
"""The `billed_as` value of an upstream without a tariff. No upstream or account cap counts it."""
PROBES: Final = "(gateway probes)"
"""The tenant name under which the gateway's own health probes are booked.

It cannot clash with a real tenant, whose name has no space.
"""


def upstream_name(cluster: str, model: str) -> str:
    """Return the default `billed_as` name of an upstream, for when none is configured."""
    return f"{cluster} {model}"


class Payee(NamedTuple):
    """A model at a paid upstream, as the usage file identifies it.

    Renaming only one of the two parts does not reset its caps.

    Attributes:
        model: The name that clients use.
        billed_as: The upstream's identity: in the short form its URL, its model and its key's name.
    """

    model: str
    billed_as: str


class Payer(Frozen):
    """A tenant or a vendor account, whose spend is added up across models.

    Attributes:
        kind: Whether the payer is a tenant or an account.
        name: The tenant's name, or the account's name in the `accounts` option.
    """

    kind: Literal["tenant", "account"]
    name: str

    def __post_init__(self) -> None:
        if self.kind == "tenant":
            object.__setattr__(self, "name", limited_name(self.name))


type Scope = Payee | Payer
"""The upstream, tenant or account whose spend a cap limits."""


class TenantBudgets(Frozen):
    """The USD that each tenant may spend. The entry `default` covers the others, and None is unlimited.

    Attributes:
        per_day: The daily budgets, by tenant.
        per_month: The monthly budgets, by tenant.
    """

    per_day: Mapping[str, float | None] = field(default_factory=dict)
    per_month: Mapping[str, float | None] = field(default_factory=dict)

    @property
    def are_set(self) -> bool:
        """Whether the configuration has any budget."""
        return limits_anyone(self.per_day) or limits_anyone(self.per_month)

    def of(self, tenant: str) -> Caps:
        """Return the daily and monthly budget of *tenant*."""
        per_day, per_month = self.limits_of(tenant)
        return Caps(usd_per_day=per_day, usd_per_month=per_month)

    def limits_of(self, tenant: str) -> tuple[float | None, float | None]:
        """Return the same as two numbers, which is quicker for many tenants."""
        tenant = limited_name(tenant)
        per_day = self.per_day.get(tenant, self.per_day.get("default"))
        return per_day, self.per_month.get(tenant, self.per_month.get("default"))


class Tariff(Frozen):
    """The prices and caps of one model at one upstream.

    Attributes:
        cluster: The upstream's cluster, or ANY_EXTERNAL.
        payee: The name under which the upstream's spend is booked.
        spending: The operator's settings, with the upstream's own caps.
        prices: The configured and published prices.
        output_limit: The operator's ceiling on output tokens; 0 if the client's limit is dropped.
        request_usage: Whether the upstream may be asked to report usage.
        account_caps: The caps of the vendor account that pays for the upstream.
        budgets: The tenants' budgets.
        fixed_params: The operator's request fields that change the cost; None for a dropped one.
        is_known_to_bill: True if the upstream is known to charge; False for a server that may be self-hosted.
        default_params: The fields that change the cost, and that a request gets unless it has its own.
        vendor: The ID in `genai-prices` of the vendor at the upstream's URL; empty if it is unknown.
        names: The model's names at the vendor.
        url: The API's URL, if the configuration states it.
        source: Where the configuration has these prices, for messages. Empty if a provider declares them.
        prices_by_name: Returns the prices of a request that is sent under a name; None if names do not count.
        other_names: The names that this gateway sends only under `conditions`.
        is_for_other_name: True if `prices` are those of one of these names.
        is_behind_gateway: True if a provider gateway sends the request on, and may rename the model.
        is_limited_by_options: True if the gateway's own options state both the prices and a limit.
    """

    cluster: str
    payee: Payee
    spending: Spending
    prices: PriceList
    output_limit: int | None = None
    request_usage: bool = True
    account_caps: Caps = field(default_factory=Caps)
    budgets: TenantBudgets = field(default_factory=TenantBudgets)
    fixed_params: Mapping[str, object] = field(default_factory=dict)
    is_known_to_bill: bool = True
    default_params: Mapping[str, object] = field(default_factory=dict)
    vendor: str = ""
    names: tuple[str, ...] = ()
    url: str = ""
    source: Path = field(default=(), compare=False)
    prices_by_name: Callable[[str], PriceList] | None = field(default=None, compare=False, repr=False)
    other_names: tuple[str, ...] = ()
    is_for_other_name: bool = False
    is_behind_gateway: bool = False
    is_limited_by_options: bool = False

    def for_name(self, name: str) -> Tariff:
        """Return the tariff of a request that this gateway sends as *name*."""
        if name not in self.other_names or self.prices_by_name is None:
            return self
        names = (name or self.payee.model,)
        return replace(self, prices=self.prices_by_name(name), names=names, is_for_other_name=True)

    def prices_as_sent(self, name: str) -> tuple[PriceList, Naming]:
        """Return the prices of a request that reached its API as *name*, and whether they are the usual."""
        prices = self.prices if self.prices_by_name is None else self.prices_by_name(name)
        if prices is self.prices or prices == self.prices:
            return prices, Naming.OTHER if self.is_for_other_name else Naming.USUAL
        if not prices.is_known or (prices.lacks_output_price and not self.prices.lacks_output_price):
            return self.prices, Naming.UNPRICED
        return prices, Naming.OTHER

    @property
    def usual_name(self) -> str:
        """The name that the API usually gets for the model; empty if only a provider gateway can tell."""
        if not self.names:
            return ""
        if not self.is_behind_gateway:
            return self.names[0]
        is_listed_by_name = self.prices.listing is not None and self.vendor not in ("", AZURE)
        return self.names[-1] if is_listed_by_name else ""

    @property
    def may_be_renamed(self) -> bool:
        """Whether some requests may have been booked at the prices of another name."""
        return bool(self.other_names) or (self.is_behind_gateway and bool(self.vendor))

    @property
    def awaits_name(self) -> bool:
        """Whether only a provider gateway's answer can give the model a price."""
        return self.is_behind_gateway and not self.prices.is_known

    @property
    def lacks_cache_price(self) -> bool:
        """Whether a limit would count cached prompts at the full price. Grid checks its providers itself."""
        if not self.is_limited_by_options or self.prices.listing is not None:
            return False
        return lacks_cache_price(self.vendor, self.spending)

    @property
    def prices_reranking(self) -> bool:
        """False at Cohere without a listed price: it bills search units, and reports no tokens."""
        return self.vendor != "cohere" or self.prices.listing is not None

    @property
    def caches_stopped_prompts(self) -> bool:
        """Whether the prompt of a cancelled stream may be billed at the cache rate."""
        return self.vendor != "openrouter" or any("gemini" in name for name in self.names)

    @property
    def account(self) -> str:
        """The name of the vendor account that pays for this upstream; empty without one."""
        return self.spending.account or ""

    @property
    def has_cap(self) -> bool:
        """Whether the upstream or its account has a spending cap, or any tenant has a budget."""
        return self.spending.has_cap or self.account_caps.has_cap or self.budgets.are_set

    def shared_caps(self) -> dict[Scope, Caps]:
        """Return the caps that all tenants share: the upstream's, and its account's if it has one."""
        caps: dict[Scope, Caps] = {self.payee: self.spending}
        if self.account:
            caps[Payer("account", self.account)] = self.account_caps
        return caps

    def caps_for(self, tenant: str) -> dict[Scope, Caps]:
        """Return the caps on a request of *tenant*: the upstream's, any account's, and the tenant's."""
        caps = self.shared_caps()
        caps[Payer("tenant", tenant)] = self.budgets.of(tenant)
        return caps
