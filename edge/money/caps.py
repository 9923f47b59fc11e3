"""Decide whether a request fits under its spending caps. No I/O.

A request leaves while what was spent, plus the most that the running requests can cost, is below the cap.
So the bill passes a cap by one request at most.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from edge.config.spending import Spending
from edge.money.tariffs import UNPRICED, Payee, Tariff
from edge.money.usage_file import ROUNDING_USD, UsageKey

Costs = dict[tuple[str, Payee], float]
"""USD by day and payee."""


class Verdict(Enum):
    ADMITTED = auto()
    WAIT = auto()  # only reservations fill the cap
    CAPPED = auto()
    UNSAVED = auto()  # the usage file cannot be written


@dataclass(frozen=True, slots=True, eq=False)
class Claim:
    """One request's bid for room under a cap.

    reserved_usd: the most that it can cost.
    charged_usd: what is booked until it ends, and so stays if the gateway is killed.
    arrived_at: Unix seconds.
    """

    tariff: Tariff
    usage_key: UsageKey
    reserved_usd: float
    charged_usd: float
    arrived_at: float

    def running(self, day: str) -> Reservation:
        return Reservation(day, self.tariff.payee, self.reserved_usd, self.charged_usd, 0.0)

    def waiting(self, day: str) -> Reservation:
        return Reservation(day, self.tariff.payee, self.reserved_usd, 0.0, self.arrived_at)


class Reservation(NamedTuple):
    """Room that is kept from the requests that arrive after `since`, which is 0 once the request runs."""

    day: str
    payee: Payee
    reserved_usd: float
    charged_usd: float
    since: float


class Spend(NamedTuple):
    """The USD of ended requests."""

    day: float = 0.0
    month: float = 0.0

    def room(self, caps: Spending) -> float:
        """Return what is left under the tighter cap; 0 or less once it is reached."""
        in_day = math.inf if caps.usd_per_day is None else caps.usd_per_day - self.day
        in_month = math.inf if caps.usd_per_month is None else caps.usd_per_month - self.month
        return min(in_day, in_month) - ROUNDING_USD


def matching_payees(paid: Payee, configured: Collection[Payee]) -> list[Payee]:
    """Return whose caps count money that went to *paid*, which may have been renamed or replaced since."""
    if paid in configured:
        return [paid]
    if paid.billed_as == UNPRICED:
        return []
    renamed = [each for each in configured if paid.billed_as and each.billed_as == paid.billed_as]
    return renamed or [each for each in configured if each.model == paid.model]


def settled(booked: Costs, reservations: Iterable[Reservation]) -> Costs:
    """Return *booked* without what running requests were charged ahead."""
    costs = dict(booked)
    for each in reservations:
        key = (each.day, each.payee)
        if key in costs:
            costs[key] = max(0.0, costs[key] - each.charged_usd)
    return costs


def spend_by_payee(month: Costs, configured: Collection[Payee], today: str) -> dict[Payee, Spend]:
    totals = dict.fromkeys(configured, Spend())
    for (day, paid), usd in month.items():
        usd_today = usd if day >= today else 0.0
        for payee in matching_payees(paid, configured):
            totals[payee] = Spend(totals[payee].day + usd_today, totals[payee].month + usd)
    return totals


def decide(
    claims: Iterable[Claim], spend: Mapping[Payee, Spend], reservations: Iterable[Reservation], today: str
) -> tuple[dict[Claim, Verdict], list[Reservation]]:
    """Return the verdicts on *claims*, which come oldest first, and the reservations that they add.

    The oldest request that waits for a payee reserves too, or a busier process would always take its turn.
    """
    held: dict[Payee, list[Reservation]] = {payee: [] for payee in spend}
    for reservation in reservations:
        for payee in matching_payees(reservation.payee, spend):
            held[payee].append(reservation)
    verdicts = {}
    added = []
    full = set()
    for claim in claims:
        payee = claim.tariff.payee
        if payee not in spend:  # a reload has removed it
            verdicts[claim] = Verdict.WAIT
            continue
        room = spend[payee].room(claim.tariff.spending)
        if room <= 0:
            verdicts[claim] = Verdict.CAPPED
        elif payee in full:
            verdicts[claim] = Verdict.WAIT
        elif sum(each.reserved_usd for each in held[payee] if each.since < claim.arrived_at) < room:
            verdicts[claim] = Verdict.ADMITTED
            held[payee].append(claim.running(today))
            added.append(claim.running(today))
        else:
            verdicts[claim] = Verdict.WAIT
            full.add(payee)
            added.append(claim.waiting(today))
    return verdicts, added
