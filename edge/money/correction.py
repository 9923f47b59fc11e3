"""Book one model's requests of one day again: at the prices that hold now, or at the vendor's total.

Every function blocks, and raises UsageFileError. A gateway may be running meanwhile.
"""

from __future__ import annotations

import calendar
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.money import reservations
from edge.money.caps import matching_payees
from edge.money.charges import Basis, Charge, ChargeKey, Entries, book, create_tables
from edge.money.liveness_lock import LivenessLock
from edge.money.price_list import PriceList
from edge.money.tariffs import ANY_EXTERNAL, Payee
from edge.money.usage_file import ROUNDING_USD, UsageFileError, UsageKey, writing

if TYPE_CHECKING:
    import sqlite3

_NOON_S: Final = 12 * 3600
_ESTIMATED: Final = (Basis.ESTIMATE, Basis.RUNNING)
_CHARGES: Final = "SELECT * FROM charges WHERE day = ? AND model = ?"
_ROWS: Final = """
    SELECT tenant, key, is_paid, input_tokens, output_tokens, cache_read_tokens, cache_write_tokens, usd
    FROM usage WHERE day = ? AND model = ?
"""
_PAYEES: Final = "SELECT billed_as, usd FROM spending WHERE day = ? AND model = ?"
_TAKE_FROM_PAYEE: Final = "UPDATE spending SET usd = usd - ? WHERE day = ? AND model = ? AND billed_as = ?"

Charges = dict[ChargeKey, Charge]


class Correction(NamedTuple):
    before_usd: float
    after_usd: float


def reprice(file: Path, day: str, model: str, prices: Mapping[Payee, PriceList]) -> Correction:
    """Price the day's tokens again. A cost that the API reported stays."""
    noon = calendar.timegm(time.strptime(day, "%Y-%m-%d")) + _NOON_S

    def new_usd(key: ChargeKey, charge: Charge) -> float:
        if key.basis is Basis.COST:
            return charge.usd
        if not _tokens(charge) and key.basis is not Basis.SHARE:
            return charge.usd
        payees = matching_payees(Payee(model, key.billed_as), prices)
        if len(payees) != 1 or key.basis is Basis.SHARE:
            why = f"the configuration does not say which prices {model!r} had on {day}"
            raise UsageFileError(f"nothing was changed, because {why}: give its total with --usd")
        price = prices[payees[0]].price(0, noon)
        if price != prices[payees[0]].price(charge.input_tokens, noon):
            why = f"long prompts cost more at {model!r}, and the file does not say which were long"
            raise UsageFileError(f"nothing was changed, because {why}: give its total with --usd")
        return charge.usd_at(price)

    return _correct(file, day, model, lambda charges: {key: new_usd(key, charges[key]) for key in charges})


def set_total(file: Path, day: str, model: str, usd: float) -> Correction:
    """Make the day's charges add up to *usd*. If lowering the estimates does that, the rest stays."""

    def new_usd(charges: Charges) -> dict[ChargeKey, float]:
        booked = {key: charge.usd for key, charge in charges.items()}
        estimates = {key: charge for key, charge in charges.items() if key.basis in _ESTIMATED}
        reported = sum(amount for key, amount in booked.items() if key not in estimates)
        if reported - ROUNDING_USD <= usd <= sum(booked.values()):
            return booked | _share(max(usd - reported, 0), estimates)
        return _share(usd, charges)

    return _correct(file, day, model, new_usd)


def _share(usd: float, charges: Charges) -> dict[ChargeKey, float]:
    """*usd* in proportion to the charges, or to their tokens if they were 0."""
    weights = {key: charge.usd for key, charge in charges.items()}
    if sum(weights.values()) <= ROUNDING_USD:
        weights = {key: _tokens(charge) for key, charge in charges.items()}
    whole = sum(weights.values())
    return {key: usd * weight / whole for key, weight in weights.items()}


def _correct(
    file: Path, day: str, model: str, new_usd: Callable[[Charges], dict[ChargeKey, float]]
) -> Correction:
    try:
        with writing(file) as database, closing(LivenessLock(file)) as liveness_lock:
            create_tables(database)
            _itemise_earlier_releases(database, day, model)
            charges = _read_charges(database, day, model)
            if _is_running(database, liveness_lock, day, model):  # their ends take these charges back
                charges = {key: charge for key, charge in charges.items() if key.basis is not Basis.RUNNING}
            if not charges:
                raise UsageFileError(f"{file} has no paid request for {model!r} on {day}")
            corrected = new_usd(charges)
            entries = Entries()
            for key, charge in charges.items():
                entries.charge(key, Charge(usd=corrected[key] - charge.usd))
            book(database, entries)
    except OSError as error:
        raise UsageFileError(f"a lock file beside {file} cannot be used: {error.strerror}") from None
    return Correction(sum(charge.usd for charge in charges.values()), sum(corrected.values()))


def _is_running(database: sqlite3.Connection, liveness_lock: LivenessLock, day: str, model: str) -> bool:
    for live in reservations.read_live(database, liveness_lock).values():
        if any(
            each.day == day and isinstance(each.scope, Payee) and each.scope.model == model for each in live
        ):
            return True
    return False


def _read_charges(database: sqlite3.Connection, day: str, model: str) -> Charges:
    charges = {}
    for row in database.execute(_CHARGES, (day, model)):
        _, tenant, key, _, is_paid, billed_as, account, basis, *amounts = row
        usage_key = UsageKey(day, tenant, key, model, bool(is_paid))
        charge = Charge(*amounts)
        if _tokens(charge) or charge.usd > ROUNDING_USD:
            charges[ChargeKey(usage_key, billed_as, account, Basis(basis))] = charge
    return charges


def _itemise_earlier_releases(database: sqlite3.Connection, day: str, model: str) -> None:
    """Add charges for the USD that a release without them has booked. No total changes."""
    rows: dict[UsageKey, Charge] = {}
    for tenant, key, is_paid, *tokens, usd in database.execute(_ROWS, (day, model)):
        row = Charge(*tokens)
        row.usd = usd
        rows[UsageKey(day, tenant, key, model, bool(is_paid))] = row
    by_payee: dict[str, float] = dict(database.execute(_PAYEES, (day, model)).fetchall())
    for charge_key, charge in _read_charges(database, day, model).items():
        rows[charge_key.usage].add(charge, -1)
        by_payee[charge_key.billed_as] -= charge.usd
    payees = {billed_as: usd for billed_as, usd in by_payee.items() if usd > ROUNDING_USD}
    for billed_as, usd in payees.items():
        database.execute(_TAKE_FROM_PAYEE, (usd, day, model, billed_as))
    entries = Entries()
    for usage_key, rest in rows.items():
        if rest.usd <= ROUNDING_USD:
            continue
        if len(payees) <= 1:
            rest.long_cache_write_tokens = 0
            entries.charges[ChargeKey(usage_key, next(iter(payees), ANY_EXTERNAL), "", Basis.TOKENS)] = rest
            continue
        for billed_as, usd in payees.items():  # it did not record which key used which upstream
            share = Charge(usd=rest.usd * usd / sum(payees.values()))
            entries.charges[ChargeKey(usage_key, billed_as, "", Basis.SHARE)] = share
    book(database, entries)


def _tokens(charge: Charge) -> int:
    return charge.input_tokens + charge.output_tokens
