"""Find the upstreams whose bill would pass an account's cap, and the prices that lead to refusals."""

from collections.abc import Iterator, Mapping
from itertools import product, starmap
from typing import Final, NamedTuple

from edge.chain import Chain
from edge.config.load import LoadedConfig
from edge.config.problems import ConfigProblem, Path
from edge.config.short_form import BUDGETS
from edge.filters.credential_inject.filter import CredentialInject
from edge.filters.grid_route.filter import GridRoute
from edge.filters.usage.filter import Usage
from edge.money.prices.pricebook import Pricing
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

type Chains = Mapping[str, Chain]
type Problems = list[ConfigProblem]

IDLE_BUDGET: Final = "limits nothing, because no upstream has spending"
_NO_OUTPUT_PRICE: Final = (
    "has an input_price and no output_price, so generated text is unpriced, and is refused under a budget or "
    "cap. Set output_price; for a model that generates no text, `output_price: 0` silences this warning"
)


class _Gap(NamedTuple):
    """An upstream that may bill and has no account, seen from one account with a cap."""

    account: str
    url: str
    key: bytes
    model: str
    has_own_cap: bool
    shares_key: bool
    is_account_unused: bool
    path: Path

    def is_same(self, other: _Gap) -> bool:
        """Return whether *other* is this gap, perhaps with another name for the model or another key."""
        is_same_place = (self.account, self.url) == (other.account, other.url)
        return is_same_place and (self.model == other.model or self.key == other.key)


def check_prices(loaded: LoadedConfig, chains: Chains, previous: Chains) -> tuple[Problems, Problems]:
    """Return the errors and the warnings. *previous* has the chains that are in force during a reload."""
    before = [gap for chain in previous.values() for gap in _gaps(chain)]
    errors: dict[Path, str] = {}
    warnings: dict[Path, str] = {}
    for chain in chains.values():
        for gap in _gaps(chain):
            why = f"add `account: {gap.account}` to the spending of {gap.model}"
            if gap.shares_key:
                errors[gap.path] = f"would pass the cap of an account with the same URL and key: {why}"
            elif gap.is_account_unused and gap.has_own_cap:
                warnings[gap.path] = f"the account {gap.account} limits nothing: remove it, or {why}"
            elif gap.is_account_unused and any(map(gap.is_same, before)):
                # Rejecting the removal of an account's last upstream would keep that upstream billing.
                warnings[gap.path] = f"a restart will fail: remove the unused account, or {why}"
            elif gap.is_account_unused:
                errors[gap.path] = f"an account's cap limits nothing: {why}, or remove that account"
        for usage in chain.filters(Usage):
            if loaded.gateway.topology is None:  # which may bring prices
                warnings |= {(*usage.path, name): IDLE_BUDGET for name in idle_budgets(usage)}
            for tariff in usage.book.configured.values():
                if tariff.prices.lacks_output_price:
                    warnings.setdefault((*usage.path, *tariff.source), _NO_OUTPUT_PRICE)
    problem = loaded.document.problem
    return list(starmap(problem, errors.items())), list(starmap(problem, warnings.items()))


def idle_budgets(usage: Usage) -> list[str]:
    """Return the names of the filter's budgets, if it has no prices."""
    stated = [name for name in BUDGETS if getattr(usage.options, name) is not None]
    return [] if usage.book.all_tariffs() else stated


def _gaps(chain: Chain) -> Iterator[_Gap]:
    routed = [(one.cluster, one.name) for each in chain.filters(GridRoute) for one in each.options.candidates]
    for usage in chain.filters(Usage):
        book = usage.book
        capped = [name for name, caps in usage.options.accounts.items() if caps.has_cap]
        for account, (cluster, model) in product(capped, [*book.configured, *routed]):
            route = Candidate(INFERENCE_MODEL, model, "", cluster, "", external=not cluster)
            terms = book.terms(route, model)
            if terms.pricing is Pricing.FREE or (terms.tariff and terms.tariff.account):
                continue
            members = {each.cluster for each in book.configured.values() if each.account == account}
            url, key = book.urls.get(cluster, ""), _key_of(chain, cluster)
            shares_key = any((book.urls.get(each), _key_of(chain, each)) == (url, key) for each in members)
            # Without a key it may be a free model of an own server, or a provider gateway with several APIs.
            shares_key &= bool(key) or (terms.is_metered and (cluster, model) in routed)
            path = (*usage.path, *(terms.tariff.source if terms.tariff else ("accounts", account)))
            has_own_cap = terms.tariff is not None and terms.tariff.spending.has_cap
            yield _Gap(
                account, url, key, model, has_own_cap, shares_key, terms.is_metered and not members, path
            )


def _key_of(chain: Chain, cluster: str) -> bytes:
    for inject in chain.filters(CredentialInject):
        if reference := inject.listed.get(cluster, inject.default):
            return inject.fields[reference][1].removeprefix(b"Bearer ")
    return b""
