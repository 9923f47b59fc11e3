"""Correct one model's recorded cost for one day, using the configured prices or the vendor's total.

The usage file keeps daily token totals, not requests. Those are enough to price plain text again, but not
media, tiers or searches. A charge that cannot be recomputed from them is changed only by `to_total`.

A correction is one transaction, so a gateway may be running meanwhile. It blocks, and raises UsageFileError.
"""

import calendar
import secrets
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.money import breakdowns, reservations
from edge.money.caps import Reservation, matching_payees
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import ANY_EXTERNAL, UNPRICED, Payee
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import ESTIMATED_BASES, ROUNDING_USD, UsageFileError, UsageKey, writing

if TYPE_CHECKING:
    import sqlite3

_HALF_HOURS_S: Final = range(0, 86_400, 1800)
_UNNAMED: Final = "unnamed"
_PLAIN_TEXT: Final = (Basis.TOKENS, Basis.ESTIMATE)
_UNRECORDED_UNITS: Final = frozenset(
    ("requests", "output_reasoning_tokens", "input_characters", "audio_seconds")
)
_CHARGES: Final = """
    SELECT charges.*, coalesce(requests, 0) FROM charges NATURAL LEFT JOIN unpriced
    WHERE day = ? AND model = ?
"""
_ROWS: Final = """
    SELECT tenant, key, is_paid, input_tokens, output_tokens, cache_read_tokens, cache_write_tokens, usd
    FROM usage WHERE day = ? AND model = ?
"""

type Charges = dict[ChargeKey, Charge]
type Rule = Callable[[Charges], Charges]
"""A correction rule: takes a day's charges, and returns only those that it could correct."""


class Correction(NamedTuple):
    """The result of correcting one model's day.

    Attributes:
        before_usd: The model's total for the day before the correction.
        after_usd: The same total after the correction.
        kept_usd: The part of both totals that was left alone: it could not be recomputed, or other upstreams
            charged it.
        unpriced_requests: The requests that still lack a price.
        elsewhere_usd: The USD that is in neither total, since only another gateway's file has its tokens.
    """

    before_usd: float
    after_usd: float
    kept_usd: float
    unpriced_requests: int
    elsewhere_usd: float = 0.0


def at_prices(
    prices: Mapping[Payee, PriceList], renamed: Collection[Payee] = (), replaced: Collection[Payee] = ()
) -> Rule:
    """Return a correction rule that recomputes the cost of a day's charges from their tokens, at *prices*.

    The rule keeps the costs that an API reported, and skips charges that need details which the usage file
    lacks, such as media. It raises UsageFileError if it cannot tell which prices applied, as when they depend
    on the hour. The *renamed* upstreams may have booked a detailed charge at the prices of another name.
    The charges of *replaced* upstreams stay, because *prices* are those of a model that came later.
    """

    def recompute_all(charges: Charges) -> Charges:
        corrected = {}
        for key, charge in charges.items():
            if Payee(key.usage.model, key.billed_as) in replaced:
                continue
            recomputed = _recompute(key, charge, prices, renamed)
            if recomputed is not None:
                corrected[key] = recomputed
        return corrected

    return recompute_all


def _recompute(
    key: ChargeKey, charge: Charge, configured: Mapping[Payee, PriceList], renamed: Collection[Payee]
) -> Charge | None:
    """Return *charge* with its USD recomputed at the configured prices, or None if it cannot be.

    A cost that the API reported is returned unchanged. Raises UsageFileError if the day can only be corrected
    by giving its total.
    """
    day, model = key.usage.day, key.usage.model
    if key.basis is Basis.SHARE:
        raise _needs_total(f"the file does not say how {model!r} was priced on {day}")
    if key.basis is Basis.COST:
        return charge
    payees = matching_payees(Payee(model, key.billed_as), configured)
    if key.billed_as == UNPRICED:  # no tariff applied, though a quota may have priced it
        payees = [Payee(model, ANY_EXTERNAL)]
        if not (key.usage.is_paid and charge.unpriced_requests and payees[0] in configured):
            return None
    elif charge.unpriced_requests and charge.usd <= ROUNDING_USD:  # another upstream's price says nothing
        payees = [each for each in payees if each.billed_as in (key.billed_as, ANY_EXTERNAL)]
    if not _tokens(charge) or (len(payees) != 1 and charge.unpriced_requests):
        return None
    if len(payees) != 1:
        raise _needs_total(f"the configuration does not say which prices {model!r} had on {day}")
    prices = configured[payees[0]]
    midnight = calendar.timegm(time.strptime(day, "%Y-%m-%d"))
    rates = prices.rates(0, midnight)
    needs_details = key.basis not in _PLAIN_TEXT or not _UNRECORDED_UNITS.isdisjoint(rates.per_unit)
    if not prices.is_known or (needs_details and (prices.listing is not None or payees[0] in renamed)):
        return None
    if rates != prices.rates(charge.input_tokens, midnight) and _may_hide_long_prompts(charge, prices):
        raise _needs_total(f"long prompts cost more at {model!r}, and the file does not say which were long")
    if any(rates != prices.rates(0, midnight + offset) for offset in _HALF_HOURS_S):
        raise _needs_total(f"the prices of {model!r} depend on the hour, which the file does not keep")
    lacks_rate = not prices.is_free(midnight) and not prices.covers_caches(charge.units, rates)
    unpriced_requests = charge.unpriced_requests if needs_details or lacks_rate else 0
    return replace(charge, usd=charge.usd_at(rates.text), unpriced_requests=unpriced_requests)


def _may_hide_long_prompts(charge: Charge, prices: PriceList) -> bool:
    """Return whether standard rates could be too low for a *charge* for plain text.

    A long prompt is booked as a detailed charge, unless it had no price. Releases up to 0.13.0 booked it as
    plain text: at the long rate if a price was listed, and at the standard rate if both were typed.
    """
    is_typed = "input" in prices.typed and "output" in prices.typed
    return not is_typed or charge.unpriced_requests > 0 or charge.usd <= ROUNDING_USD


def _needs_total(why: str) -> UsageFileError:
    """Return the error that says that a day cannot be repriced, and asks for its total with `--usd`."""
    return UsageFileError(f"nothing was changed, because {why}: give its total with --usd")


def to_total(usd: float, *upstreams: str | None) -> Rule:
    """Return a correction rule that adjusts a day's charges at *upstreams* so that they add up to *usd*.

    No upstream needs to be named if only one charged that day. Several upstreams are on one bill if, for
    example, a vendor's account is declared at several sites.
    """

    def fit_to_total(charges: Charges) -> Charges:
        billed: Charges = {}
        for upstream in upstreams or (None,):
            billed |= _billed_by(upstream, charges)
        fitted = billed | _fit(usd, billed)
        return {key: replace(charge, unpriced_requests=0) for key, charge in fitted.items()}

    return fit_to_total


def _billed_by(upstream: str | None, charges: Charges) -> Charges:
    """Return the charges of the upstream named *upstream*, which may be a unique prefix of its name.

    With None, return those of the only upstream that charged. Raises UsageFileError if no upstream or several
    match.
    """
    if upstream is None:
        paid = {key: each for key, each in charges.items() if key.usage.is_paid or each.usd > ROUNDING_USD}
        charges = paid or charges  # an own server gets no share of a paid API's bill
    by_name: dict[str, Charges] = {}
    for key, charge in charges.items():
        by_name.setdefault(key.billed_as or _UNNAMED, {})[key] = charge
    # A killed gateway's requests and the charges of 0.4.0 name no upstream, and so show no second one.
    unnamed_bases = {key.basis for key in by_name.get(_UNNAMED, ())}
    if len(by_name) == 2 and unnamed_bases and unnamed_bases <= {Basis.RUNNING, Basis.SHARE}:
        del by_name[_UNNAMED]
        by_name = dict.fromkeys(by_name, charges)
    if upstream in by_name:
        return by_name[upstream]
    matches = [name for name in by_name if name.startswith(upstream or "")]
    # `gateway-east` is a whole cluster name, although `gateway-east-vendor` begins with it too.
    matches = [name for name in matches if name.partition(" ")[0] == upstream] or matches
    if len(matches) == 1:
        return by_name[matches[0]]
    why = "several upstreams charged" if matches else f"no upstream {upstream!r} charged"
    choices = [f"--upstream {name!r} ({_total(by_name[name]):.4f} USD)" for name in sorted(by_name)]
    raise UsageFileError(
        f"nothing was changed, because {why} that day: say whose total this is, with {' or '.join(choices)}. "
        "If several are on one bill, such as one vendor at several sites, repeat --upstream for each"
    )


def _fit(usd: float, charges: Charges) -> Charges:
    """Adjust the least certain of a day's *charges* so that all add up to *usd*; return those adjusted.

    Estimated and unpriced charges are changed first, then those computed from tokens, and costs that the API
    reported last.
    """
    difference = usd - _total(charges)
    estimated = {key: charge for key, charge in charges.items() if key.basis in ESTIMATED_BASES}
    doubtful = estimated | {key: charge for key, charge in charges.items() if charge.unpriced_requests}
    if difference > ROUNDING_USD and any(map(_tokens, doubtful.values())):
        return _raise_by_tokens(_total(doubtful) + difference, doubtful)
    computed = {key: charge for key, charge in charges.items() if key.basis is not Basis.COST}
    for group in (estimated, doubtful, computed):
        group_usd = _total(group) + difference
        if group and group_usd >= -ROUNDING_USD:
            return _share(max(group_usd, 0), group)
    return _share(usd, charges)


def _raise_by_tokens(usd: float, charges: Charges) -> Charges:
    """Divide *usd* among *charges* in proportion to their tokens, and return the charges with their new cost.

    A charge that already exceeds its part keeps its cost, and is left out of the result.
    """
    rate = usd / sum(map(_tokens, charges.values()))
    higher = {key: charge for key, charge in charges.items() if charge.usd > rate * _tokens(charge)}
    if higher:
        others = {key: charge for key, charge in charges.items() if key not in higher}
        return _raise_by_tokens(usd - _total(higher), others)
    return {key: replace(charge, usd=rate * _tokens(charge)) for key, charge in charges.items()}


def _share(usd: float, charges: Charges) -> Charges:
    """Divide *usd* among *charges* in proportion to their USD, or to their tokens if those are all 0."""
    weights = {key: charge.usd for key, charge in charges.items()}
    if sum(weights.values()) <= ROUNDING_USD:
        weights = {key: _tokens(charge) or charge.unpriced_requests for key, charge in charges.items()}
    if not any(weights.values()):
        weights = dict.fromkeys(charges, 1.0)
    whole = sum(weights.values())
    return {key: replace(charges[key], usd=usd * weight / whole) for key, weight in weights.items()}


def correct(file: Path, day: str, model: str, rule: Rule) -> Correction:
    """Apply *rule* to a model's charges on one day, in the usage file of a gateway without a store.

    `shared_correction` does this for gateways with a store.
    """
    try:
        with writing(file) as database, closing(LivenessLock(file)) as liveness_lock:
            add_free_charges(database, day, model)
            charges = read_charges(database, day, model)
            live = reservations.read_live(database, liveness_lock)
            if is_running(live, day, model):  # their ends take these charges back
                charges = {key: charge for key, charge in charges.items() if key.basis is not Basis.RUNNING}
            if not charges:
                raise UsageFileError(f"{file} has no paid request for {model!r} on {day}")
            corrected = rule(charges)
            entries = Entries()
            for key, charge in corrected.items():
                entries.charge(key, charges[key], -1)
                entries.charge(key, charge)
            book(database, entries)
            breakdowns.record(database, secrets.token_hex(8), entries)
    except OSError as error:
        raise UsageFileError(f"a lock file beside {file} cannot be used: {error.strerror}") from None
    return summarise(charges, corrected)


def summarise(charges: Charges, corrected: Charges) -> Correction:
    after = charges | corrected
    unpriced_requests = sum(charge.unpriced_requests for charge in after.values())
    return Correction(_total(charges), _total(after), _total(after) - _total(corrected), unpriced_requests)


def is_running(by_process: Mapping[int, list[Reservation]], day: str, model: str) -> bool:
    """Return whether a live gateway still holds a reservation for *model* on *day*."""
    for live in by_process.values():
        if any(
            each.day == day and isinstance(each.scope, Payee) and each.scope.model == model for each in live
        ):
            return True
    return False


def read_charges(database: sqlite3.Connection, day: str, model: str) -> Charges:
    """Return the usage file's itemised charges for *model* on *day*, without the rows that are all zero."""
    charges = {}
    for row in database.execute(_CHARGES, (day, model)):
        _, tenant, key, _, is_paid, billed_as, account, basis, *amounts = row
        usage_key = UsageKey(day, tenant, key, model, bool(is_paid))
        charge = Charge(*amounts)
        if _tokens(charge) or charge.unpriced_requests or charge.usd > ROUNDING_USD:
            charges[ChargeKey(usage_key, billed_as, account, Basis(basis))] = charge
    return charges


def add_free_charges(database: sqlite3.Connection, day: str, model: str) -> None:
    """Add a charge of 0 USD for each key, if a model's requests on *day* have neither costs nor charges.

    A correction can then divide the vendor's total among the keys by their tokens.
    """
    rows = database.execute(_ROWS, (day, model)).fetchall()
    if read_charges(database, day, model) or any(usd > ROUNDING_USD for *_, usd in rows):
        return
    entries = Entries()
    for tenant, key, is_paid, *tokens, _ in rows:
        usage_key = UsageKey(day, tenant, key, model, bool(is_paid))
        entries.charges[ChargeKey(usage_key, ANY_EXTERNAL, "", Basis.SHARE)] = Charge(*tokens)
    book(database, entries)


def _tokens(charge: Charge) -> int:
    return charge.input_tokens + charge.output_tokens


def _total(charges: Charges) -> float:
    return sum(charge.usd for charge in charges.values())
