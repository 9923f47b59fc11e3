"""Decide whether a request fits under its upstream's caps, its account's and its tenant's budget. No I/O.

A request's cost is known only at its end, so parallel requests could exceed a cap together. Each one
therefore reserves the most that it can cost. A request is sent while the spend plus the other requests'
reservations is below each cap, so the bill exceeds a cap by one request at most.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from edge.config.spending import Caps
from edge.money.prices.tariffs import ANY_EXTERNAL, UNPRICED, Payee, Payer, Scope, Tariff
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.usage_file import ROUNDING_USD, Amounts, UsageKey
from praxis_frozen import Frozen

type Costs = dict[tuple[str, Scope], float]
"""USD by day and scope."""


class Admission(Enum):
    """The decision on a paid request: it may be sent, has to wait, or is refused."""

    ADMITTED = auto()
    WAIT = auto()  # only reservations fill a cap
    WAIT_FOR_BUDGET = auto()  # only the tenant's own reservations fill its budget
    CAPPED = auto()
    UNSAVED = auto()  # the usage file cannot be written
    STORE_DOWN = auto()  # the store is down, and this gateway has no share of the rest, or has spent it


TRY_AGAIN = frozenset((Admission.WAIT, Admission.WAIT_FOR_BUDGET, Admission.STORE_DOWN))


@dataclass(frozen=True, slots=True, eq=False)
class Claim:
    """A request to reserve money under the spending caps, for one paid attempt.

    Attributes:
        tariff: The prices and caps of the attempt's upstream.
        usage_key: The row of the usage file in which the attempt is counted.
        caps: The caps of each upstream, account or tenant that the attempt counts against.
        reserved_usd: The most that the attempt can cost.
        first_charge: The estimated cost that is booked when the attempt is sent. It stays booked if the
            gateway is killed then.
        arrived_at: When the claim was made, in Unix seconds.
        must_fit: True if the attempt may be sent only if its whole reservation fits under each cap, beside
            the cost of ended requests. This is set for the gateway's health probes. Other reservations do not
            count, since they may be those of the very requests that hang.
    """

    tariff: Tariff
    usage_key: UsageKey
    caps: dict[Scope, Caps]
    reserved_usd: float
    first_charge: Charge
    arrived_at: float
    must_fit: bool = False

    @property
    def is_limited(self) -> bool:
        """Whether any cap or budget applies to the request."""
        return any(caps.has_cap for caps in self.caps.values())

    def running(self, day: str, charged_usd: float) -> list[Reservation]:
        """Return the reservations that the request holds while it runs, one for each scope."""
        return [Reservation(day, scope, self.reserved_usd, charged_usd, 0.0) for scope in self.caps]

    def waiting(self, day: str, scope: Scope) -> Reservation:
        """Return the reservation that keeps a waiting request's place in the queue for the cap of *scope*."""
        return Reservation(day, scope, self.reserved_usd, 0.0, self.arrived_at)

    def charge_ahead(self, entries: Entries, day: str, charge: Charge, sign: int = 1) -> None:
        """Add *charge* to *entries* as the estimated cost of this running request.

        A *sign* of -1 takes that estimate back.
        """
        usage_key = self.usage_key._replace(day=day)
        tokens = (charge.input_tokens, charge.output_tokens)
        cached = (charge.cache_read_tokens, charge.cache_write_tokens)
        entries.count(usage_key, Amounts(1, *tokens, *cached, estimated_tokens=sum(tokens)), sign)
        key = ChargeKey(usage_key, self.tariff.payee.billed_as, self.tariff.account, Basis.RUNNING)
        entries.charge(key, charge, sign)


class Reservation(NamedTuple):
    """Money under one cap that is set aside for a running or waiting request.

    Attributes:
        day: The day on which the request is booked.
        scope: The upstream, account or tenant whose cap the reservation counts against.
        reserved_usd: The most that the request can cost.
        charged_usd: The estimated cost that is already booked for the request.
        since: For a waiting request, its arrival in Unix seconds: only later requests count this reservation.
            It is 0 for a running request, whose reservation counts for all.
    """

    day: str
    scope: Scope
    reserved_usd: float
    charged_usd: float
    since: float


class Spend(NamedTuple):
    """The USD that one upstream, account or tenant has spent on requests that have ended.

    Attributes:
        day: Today's USD.
        month: This month's USD, including today's.
    """

    day: float = 0.0
    month: float = 0.0

    def room(self, caps: Caps) -> float:
        """Return the USD left under the tighter of the daily and monthly caps; 0 or less once reached."""
        return min(_left(caps.usd_per_day, self.day), _left(caps.usd_per_month, self.month))

    def fills_month(self, caps: Caps) -> bool:
        """Return whether the monthly cap is used up."""
        return _left(caps.usd_per_month, self.month) <= 0


class Outage(Frozen):
    """What a usage file may spend while it cannot learn what the other gateways spend.

    Attributes:
        files: How many usage files share what was left; 0 if this one may spend nothing.
        spent: What this file has spent since the outage began.
        reserved: The USD that other gateways had reserved for requests in flight when the outage began.
    """

    files: int
    spent: Mapping[Scope, Spend]
    reserved: Mapping[Scope, Spend]

    def room(self, scope: Scope, caps: Caps, spend: Spend) -> float:
        """Return the USD left of this file's share. *spend* is all that it knows of, including `spent`."""
        if not self.files:
            return 0.0 if caps.has_cap else math.inf
        own = self.spent.get(scope, Spend())
        share = _equal_share(caps, spend, own, self.files)
        reserved = self.reserved.get(scope)
        if reserved is None or self.files == 1:
            return share
        # Another gateway's requests in flight may cost more than its share, which leaves less for the rest.
        with_reserved = Spend(spend.day + reserved.day, spend.month + reserved.month)
        return min(share, _equal_share(caps, with_reserved, own, self.files - 1))


def _equal_share(caps: Caps, spend: Spend, own: Spend, files: int) -> float:
    """Return the USD that each of *files* may still spend, if all have spent as much as *own*."""
    others = files - 1
    if_all_did_so = Spend(spend.day + others * own.day, spend.month + others * own.month)
    return if_all_did_so.room(caps) / files


def _left(cap: float | None, spent: float) -> float:
    """Return the USD left under *cap*; infinite without one."""
    return math.inf if cap is None else cap - spent - ROUNDING_USD


def reached_caps(caps: Mapping[Scope, Caps], spend: Mapping[Scope, Spend]) -> list[Scope]:
    """Return the scopes whose daily or monthly cap is used up by ended requests."""
    return [scope for scope, cap in caps.items() if spend.get(scope, Spend()).room(cap) <= 0]


def matching_payees(paid: Payee, configured: Collection[Payee]) -> list[Payee]:
    """Return the configured upstreams whose spending caps count money that was paid to *paid*.

    The first of these that exists applies: *paid* itself, the same upstream under a new model name, the
    shared entry for the model's external candidates, or all upstreams of that model. Money paid to an
    upstream without a tariff (UNPRICED) matches none.
    """
    if paid in configured:
        return [paid]
    if paid.billed_as == UNPRICED:
        return []
    renamed = [each for each in configured if paid.billed_as and each.billed_as == paid.billed_as]
    all_external = Payee(paid.model, ANY_EXTERNAL)
    if not renamed and all_external in configured:
        return [all_external]
    return renamed or [each for each in configured if each.model == paid.model]


def present_accounts(paid: Payee, configured: Mapping[Payee, str]) -> set[str]:
    """Return the accounts that the upstream *paid* has now, even if its model has a new name."""
    if paid in configured:
        return {configured[paid]} - {""}
    if paid.billed_as in (UNPRICED, ANY_EXTERNAL):
        return set()
    return {name for each, name in configured.items() if name and each.billed_as == paid.billed_as}


def paying_accounts(
    paid: Payee, configured: Mapping[Payee, str], past_accounts: Mapping[Payee, set[str]]
) -> list[Payer]:
    """Return the vendor accounts whose caps count the money that went to the upstream *paid*.

    These are the accounts that have paid it before, or else those configured for the matching upstreams.
    An upstream's present account always counts it, so renaming an account does not reset its cap.
    """
    names = past_accounts.get(paid) or {configured[payee] for payee in matching_payees(paid, configured)}
    return [Payer("account", name) for name in names | present_accounts(paid, configured) if name]


def settled(booked: Costs, reservations: Iterable[Reservation]) -> Costs:
    """Return the costs of the requests that have ended, by day and scope.

    *booked* includes an estimated cost for each running request. Those estimates, which *reservations*
    record, are subtracted.
    """
    costs = dict(booked)
    for each in reservations:
        key = (each.day, each.scope)
        if key in costs:
            costs[key] = max(0.0, costs[key] - each.charged_usd)
    return costs


def spend_by_scope(
    month: Costs, configured: Mapping[Payee, str], past_accounts: Mapping[Payee, set[str]], today: str
) -> dict[Scope, Spend]:
    """Return today's and this month's spend of each upstream, account and tenant.

    Args:
        month: This month's costs, by day and by payee or tenant.
        configured: The account of each configured upstream, or an empty name if it has none.
        past_accounts: The accounts through which each upstream was paid this month. That spend stays with
            these accounts even if the configuration has changed.
    """
    totals: dict[Scope, Spend] = dict.fromkeys(configured, Spend())
    for (day, paid), usd in month.items():
        scopes: list[Scope] = [paid]
        if isinstance(paid, Payee):
            scopes = [*matching_payees(paid, configured), *paying_accounts(paid, configured, past_accounts)]
        usd_today = usd if day >= today else 0.0
        for scope in scopes:
            before = totals.get(scope, Spend())
            totals[scope] = Spend(before.day + usd_today, before.month + usd)
    return totals


def decide(
    claims: Iterable[Claim],
    spend: Mapping[Scope, Spend],
    reservations: Iterable[Reservation],
    configured: Collection[Payee],
    today: str,
    outage: Outage | None = None,
) -> tuple[dict[Claim, Admission], list[Reservation]]:
    """Decide for each paid request's claim, in the given order, whether it is admitted, waits or is refused.

    Returns the decisions and the new reservations that they make. The first request that waits for a cap
    reserves too, or a busier process would always take its turn. A request that waits for its tenant's budget
    reserves nothing else, so that it delays no other tenant. A health probe (`must_fit`) reserves only if it
    is admitted.
    """
    held = _by_scope(reservations, configured)
    verdicts = {}
    added = []
    awaited: set[Scope] = set()
    for claim in claims:
        if claim.tariff.payee not in configured:  # a reload has removed it
            verdicts[claim] = Admission.WAIT
            continue
        if reached_caps(claim.caps, spend):
            verdicts[claim] = Admission.CAPPED
            continue
        is_free = claim.tariff.prices.is_known and not claim.reserved_usd
        rooms = _rooms(claim, spend, None if is_free else outage)
        if any(usd <= 0 for usd in rooms.values()):
            verdicts[claim] = Admission.STORE_DOWN
            continue
        full = [scope for scope in claim.caps if _is_full(scope, claim, rooms[scope], held[scope], awaited)]
        if not full:
            verdicts[claim] = Admission.ADMITTED
            for reservation in claim.running(today, claim.first_charge.usd):
                held[reservation.scope].append(reservation)
                added.append(reservation)
            continue
        if claim.must_fit:  # it does not wait, so it holds back no client's request
            verdicts[claim] = Admission.WAIT
            continue
        tenant = Payer("tenant", claim.usage_key.tenant)
        verdicts[claim] = Admission.WAIT
        if tenant in full:
            verdicts[claim] = Admission.WAIT_FOR_BUDGET
            full = [tenant]
        added += [claim.waiting(today, scope) for scope in full if scope not in awaited]
        awaited.update(full)
    return verdicts, added


def _rooms(claim: Claim, spend: Mapping[Scope, Spend], outage: Outage | None) -> dict[Scope, float]:
    """Return the USD that this gateway may still spend under each of the claim's caps."""
    rooms = {}
    for scope, caps in claim.caps.items():
        spent = spend.get(scope, Spend())
        rooms[scope] = spent.room(caps) if outage is None else outage.room(scope, caps, spent)
    return rooms


def _is_full(
    scope: Scope, claim: Claim, room_usd: float, held: list[Reservation], awaited: set[Scope]
) -> bool:
    """Return whether the cap of *scope* has no room for *claim*, beside the reservations that are *held*."""
    if claim.must_fit:
        return claim.reserved_usd >= room_usd
    ahead = [each for each in held if each.since < claim.arrived_at]
    ahead_usd = sum(each.reserved_usd for each in ahead)
    # A request may overtake a waiting one only if the waiting one still fits under the cap afterwards.
    if any(each.since for each in ahead):
        ahead_usd += claim.reserved_usd
    return scope in awaited or ahead_usd >= room_usd


def _by_scope(
    reservations: Iterable[Reservation], configured: Collection[Payee]
) -> dict[Scope, list[Reservation]]:
    """Group reservations by the configured scope that they count against."""
    held: dict[Scope, list[Reservation]] = defaultdict(list)
    for reservation in reservations:
        if isinstance(reservation.scope, Payer):
            held[reservation.scope].append(reservation)
            continue
        for payee in matching_payees(reservation.scope, configured):
            held[payee].append(reservation)
    return held
