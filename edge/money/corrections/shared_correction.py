"""Correct one model's recorded cost for one day across all gateways of a store, even stopped ones.

No gateway's own usage totals change. The difference is published as spend records (shares) under a writer
name that is derived from the model. A later correction replaces those records, wherever it is made, so
repeating a correction changes nothing.

The charges come from the per-key usage breakdowns. Spend that has none, because 0.7.0 or earlier booked it,
is called the *rest*: the daily totals minus the breakdowns. Functions that take a database block.
"""

from collections import defaultdict
from typing import TYPE_CHECKING

from edge.money import breakdowns
from edge.money.bill import read_month
from edge.money.corrections.correction import Charges, Correction, Rule, add_free_charges, summarise
from edge.money.corrections.earlier_charges import break_down, without_breakdown
from edge.money.shares import UNPRICED_REQUESTS, Breakdown, Item, Share, for_all_gateways, gains_from
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.schema import CORRECTION
from edge.money.storage.usage_file import DRIFT_USD, UsageFileError, UsageKey

if TYPE_CHECKING:
    import sqlite3


class SharedDay:
    """One day's charges at all gateways of a store. Only the constructor uses the file, and may write to it.

    Attributes:
        news: The per-key usage breakdowns that were just backfilled for this file's old charges. The caller
            must send them to the store.
    """

    def __init__(self, database: sqlite3.Connection, prefix: str, day: str) -> None:
        self._day = day
        month = read_month(database, prefix, day[:7])
        shared = for_all_gateways(month.own, month.elsewhere, {})
        self._shared = {item: amount for item, amount in shared.items() if item.day == day}
        self._read_breakdowns(database, prefix)
        self.news = self._break_down_own_rest(database)
        if self.news:
            self._read_breakdowns(database, prefix)

    def correct(
        self, model: str, rule: Rule, wall: float, *, is_total: bool, is_running: bool
    ) -> tuple[Correction, list[Share | Breakdown]]:
        """Correct the model's charges with *rule*, and return a summary and the records to send to the store.

        Raises UsageFileError.

        Args:
            is_total: True if *rule* fits the day to a given total, and so needs no token counts.
            is_running: True if requests for the model still run. Their provisional charges are left alone,
                because they are replaced when those requests end.
        """
        writer = CORRECTION + model
        earlier = [each for each in self._corrections if each.writer == writer]
        changes = breakdowns.total(earlier)
        current = Entries()
        current.add(self._booked)
        current.add(changes)
        if is_total:
            current.add(self._rest_as_charges(model))
        charges: Charges = {}
        for key, charge in current.charges.items():
            if (
                key.usage.model == model
                and not charge.is_empty
                and not (is_running and key.basis is Basis.RUNNING)
            ):
                charges[key] = charge
        rest_usd = 0.0 if is_total else sum(self._rest_by_upstream(model).values())
        if not charges and not rest_usd:
            raise UsageFileError(f"no gateway has a paid request for {model!r} on {self._day}")
        unpriced = self._unpriced_elsewhere(model)
        tenants = {key.usage.tenant for key in charges}.union(unpriced)
        if is_total and unpriced and len(tenants) > 1:
            raise _needs_other_files("which part of the total is for unpriced requests")
        corrected = rule(charges)
        for key, charge in corrected.items():
            changes.charge(key, charges[key], -1)
            changes.charge(key, charge)

        # The clock lets it win over a correction that an emptied store has yet to get back.
        version = max([int(wall * 1e6), *(each.version + 1 for each in earlier)])
        shares: list[Share | Breakdown] = []
        amounts = dict.fromkeys(gains_from(self._day, breakdowns.total(earlier)), 0.0)
        for item, amount in (amounts | gains_from(self._day, changes)).items():
            shares.append(Share(item, writer, version, amount))
        for item, entries in breakdowns.by_key(changes).items():
            shares.append(Breakdown(item, writer, version, breakdowns.encode(entries)))
        result = summarise(charges, corrected)
        unpriced_requests = result.unpriced_requests + round(sum(unpriced.values()))
        return result._replace(elsewhere_usd=rest_usd, unpriced_requests=unpriced_requests), shares

    def _read_breakdowns(self, database: sqlite3.Connection, prefix: str) -> None:
        known = breakdowns.read_all(database, prefix, self._day, self._day)
        self._corrections = [each for each in known if each.writer.startswith(CORRECTION)]
        self._booked = breakdowns.total(each for each in known if not each.writer.startswith(CORRECTION))
        self._rest: dict[Item, float] = defaultdict(float, self._shared)
        for item, amount in gains_from(self._day, self._booked).items():
            self._rest[item] -= amount

    def _break_down_own_rest(self, database: sqlite3.Connection) -> list[Breakdown]:
        """Backfill per-key breakdowns for this file's charges that lack one, and return the new breakdowns.

        None are added if those charges exceed the day's shared spend that lacks a breakdown, as when a copy
        of the file has already added them.
        """
        paid_models = "SELECT DISTINCT model FROM usage WHERE day = ? AND (is_paid OR usd > 0)"
        for (model,) in database.execute(paid_models, (self._day,)).fetchall():
            add_free_charges(database, self._day, model)
        entries = without_breakdown(database, self._day)
        for item, amount in gains_from(self._day, entries).items():
            if item.kind != "account" and amount > self._rest[item] + DRIFT_USD:
                return []
        return break_down(database, self._day, entries)

    def _unpriced_elsewhere(self, model: str) -> dict[str, float]:
        """Count each tenant's unpriced requests that other gateways reported without per-model details.

        The result is empty unless some requests for *model* are known to have lacked a price.
        """
        booked = [charge for key, charge in self._booked.charges.items() if key.usage.model == model]
        if not any(charge.unpriced_requests for charge in booked):
            return {}
        rest = self._rest_of("tenant")
        return {item.name: count for item, count in rest.items() if item.detail == UNPRICED_REQUESTS}

    def _rest_of(self, kind: str) -> dict[Item, float]:
        return {item: usd for item, usd in self._rest.items() if item.kind == kind and abs(usd) > DRIFT_USD}

    def _rest_by_upstream(self, model: str) -> dict[str, float]:
        return {item.detail: usd for item, usd in self._rest_of("upstream").items() if item.name == model}

    def _rest_as_charges(self, model: str) -> Entries:
        """Turn the model's spend that has no per-key breakdown into charges, divided among the tenants.

        Raises UsageFileError if it is unknown who spent it. That is so if the day's spend without a breakdown
        involves both several models and several tenants, or if the tenants' totals do not show it.
        """
        entries = Entries()
        upstreams = self._rest_by_upstream(model)
        if not upstreams:
            return entries
        tenants = {item.name: usd for item, usd in self._rest_of("tenant").items() if not item.detail}
        models = {item.name for item in self._rest_of("upstream")}
        if min(tenants.values(), default=0) <= 0 or (len(tenants) > 1 and len(models) > 1):
            raise _needs_other_files(f"who spent {sum(upstreams.values()):.4f} USD on {model!r}")
        accounts = {key.billed_as: key.account for key in self._booked.charges if key.usage.model == model}
        tenants_usd = sum(tenants.values())
        for billed_as, upstream_usd in upstreams.items():
            for tenant, usd in tenants.items():
                row = UsageKey(self._day, tenant, "", model, is_paid=True)
                key = ChargeKey(row, billed_as, accounts.get(billed_as, ""), Basis.SHARE)
                entries.charge(key, Charge(usd=upstream_usd * usd / tenants_usd))
        return entries


def _needs_other_files(unknown: str) -> UsageFileError:
    return UsageFileError(
        f"nothing was changed, because it is unknown {unknown} in what 0.7.0 or earlier booked elsewhere: "
        "repeat this at those gateways, or with their files as --usage-file"
    )
