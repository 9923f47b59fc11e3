"""Find the upstreams whose bill would pass an account's cap, because they do not name the account."""

from collections.abc import Iterator
from itertools import product
from pathlib import Path as FilePath
from typing import Final, NamedTuple

from edge.chain import Chain
from edge.config.problems import Path
from edge.filters.credential_inject.filter import CredentialInject
from edge.filters.grid_route.filter import GridRoute
from edge.filters.usage.filter import Usage
from edge.money.prices.pricebook import Pricing
from edge.money.prices.tariffs import Payee
from edge.money.storage.accounts import past_upstreams
from edge.money.storage.usage_file import UsageFileError
from edge.server.price_findings import Chains, Findings
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

_UNUSED_ACCOUNT: Final = "an account's cap limits nothing: {}, or remove that account"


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


def check_accounts(found: Findings, chains: Chains, previous: Chains) -> None:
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
