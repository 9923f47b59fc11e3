"""Find the upstreams whose bill would pass an account's cap, and the prices that lead to refusals."""

from collections.abc import Iterator, Mapping
from itertools import product, starmap
from pathlib import Path as FilePath
from typing import Final, NamedTuple

from edge.chain import Chain
from edge.config.load import LoadedConfig
from edge.config.problems import ConfigProblem, Path
from edge.config.short_form import BUDGETS
from edge.filters.credential_inject.filter import CredentialInject
from edge.filters.grid_route.filter import GridRoute
from edge.filters.usage.filter import Usage
from edge.money.prices.pricebook import Pricing
from edge.money.prices.tariffs import Payee, Tariff
from edge.money.storage.accounts import past_upstreams
from edge.money.storage.usage_file import UsageFileError
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

type Chains = Mapping[str, Chain]
type Problems = list[ConfigProblem]

IDLE_BUDGET: Final = "limits nothing, because no upstream has spending"
_NO_OUTPUT_PRICE: Final = (
    "has an input_price and no output_price, so generated text is unpriced, and is refused under a budget or "
    "cap. Set output_price; for a model that generates no text, `output_price: 0` silences this warning"
)
_NO_CACHE_PRICE: Final = (
    "a limit would count cached prompts at the full price, because genai-prices does not list {name!r} at "
    "{vendor}: add `cache_read_price: USD` to its spending, per million tokens, or `listed_as` for a listed "
    "model under another name"
)
_UNUSED_ACCOUNT: Final = "an account's cap limits nothing: {}, or remove that account"


class _Findings(NamedTuple):
    errors: dict[Path, str]
    warnings: dict[Path, str]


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
    payee: Payee | None
    file: FilePath | None

    def is_same(self, other: _Gap) -> bool:
        """Return whether *other* is this gap, perhaps with another name for the model or another key."""
        is_same_place = (self.account, self.url) == (other.account, other.url)
        return is_same_place and (self.model == other.model or self.key == other.key)


def check_prices(
    loaded: LoadedConfig, chains: Chains, previous: Chains, *, is_check: bool = False
) -> tuple[Problems, Problems]:
    """Return the errors and the warnings. Blocks, since a usage file may have to be read.

    *previous* has the chains that are in force during a reload, and *is_check* is True for `-t`.
    """
    found = _Findings({}, {})
    _check_accounts(found, chains, previous)
    _check_cache_prices(found, chains, previous, is_start=not (previous or is_check))
    for usage in _usage_filters(chains):
        if loaded.gateway.topology is None:  # which may bring prices
            found.warnings.update({(*usage.path, name): IDLE_BUDGET for name in idle_budgets(usage)})
        for tariff in usage.book.configured.values():
            if tariff.prices.lacks_output_price:
                found.warnings.setdefault((*usage.path, *tariff.source), _NO_OUTPUT_PRICE)
    problem = loaded.document.problem
    return list(starmap(problem, found.errors.items())), list(starmap(problem, found.warnings.items()))


def _usage_filters(chains: Chains) -> list[Usage]:
    return [usage for chain in chains.values() for usage in chain.filters(Usage)]


def _check_accounts(found: _Findings, chains: Chains, previous: Chains) -> None:
    before = [gap for chain in previous.values() for gap in _gaps(chain)]
    for chain in chains.values():
        for gap in _gaps(chain):
            why = f"add `account: {gap.account}` to the spending of {gap.model}"
            if gap.shares_key:
                found.errors[gap.path] = f"would pass the cap of an account with the same URL and key: {why}"
            elif not gap.is_account_unused:
                continue
            elif not gap.has_own_cap and previous and not any(map(gap.is_same, before)):
                found.errors[gap.path] = _UNUSED_ACCOUNT.format(why)
            elif gap.has_own_cap or _has_lost_other_upstreams(gap):
                found.warnings[gap.path] = f"the account {gap.account} limits nothing: remove it, or {why}"
            elif previous:
                # Rejecting the removal of an account's last upstream would keep that upstream billing.
                found.warnings[gap.path] = f"a restart will fail: remove the unused account, or {why}"
            else:
                found.errors[gap.path] = _UNUSED_ACCOUNT.format(why)


def _has_lost_other_upstreams(gap: _Gap) -> bool:
    """Return whether the usage file shows that the account had upstreams, and never the one that lacks it."""
    if gap.file is None or gap.payee is None:
        return False
    try:
        past = past_upstreams(gap.file, gap.account)
    except UsageFileError:
        return False
    is_renamed = bool(gap.payee.billed_as) and any(each.billed_as == gap.payee.billed_as for each in past)
    return bool(past) and not (gap.payee in past or is_renamed)


def _check_cache_prices(found: _Findings, chains: Chains, previous: Chains, *, is_start: bool) -> None:
    """Refuse a model whose cached prompts a limit cannot count, unless that would stop the other models.

    A start goes on without that model. So does each reload after it, which may have to renew a certificate.
    """
    known = {tariff.payee for _, tariff in _without_cache_price(previous)}
    lacking = list(_without_cache_price(chains))
    may_start = is_start and bool(lacking) and any(map(_serves_another, chains.values()))
    for path, tariff in lacking:
        why = _NO_CACHE_PRICE.format(name=tariff.names[0], vendor=tariff.vendor)
        if may_start or tariff.payee in known:
            found.warnings[path] = f"{why}. Until then, requests under a limit are not sent there"
        else:
            found.errors[path] = why


def _without_cache_price(chains: Chains) -> Iterator[tuple[Path, Tariff]]:
    for usage in _usage_filters(chains):
        for tariff in usage.book.all_tariffs():
            if tariff.lacks_cache_price:
                yield (*usage.path, *tariff.source), tariff


def _serves_another(chain: Chain) -> bool:
    """Return whether the chain may have a route that is not refused for a missing cache price."""
    routes = [route.options.candidates for route in chain.filters(GridRoute)]
    if not routes or not all(routes):  # the routes come from another filter, or from an overlay
        return True
    for each in (candidate for candidates in routes for candidate in candidates):
        route = Candidate(INFERENCE_MODEL, each.name, "", each.cluster, "", external=each.external)
        tariffs = [usage.book.tariff_of(route, each.name) for usage in chain.filters(Usage)]
        if not any(tariff is not None and tariff.lacks_cache_price for tariff in tariffs):
            return True
    return False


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
                account,
                url,
                key,
                model,
                has_own_cap,
                shares_key,
                terms.is_metered and not members,
                path,
                None if terms.tariff is None else terms.tariff.payee,
                usage.journal.file,
            )


def _key_of(chain: Chain, cluster: str) -> bytes:
    for inject in chain.filters(CredentialInject):
        if reference := inject.listed.get(cluster, inject.default):
            return inject.fields[reference][1].removeprefix(b"Bearer ")
    return b""
