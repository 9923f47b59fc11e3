"""Export spend and spending caps as gauges, and warn when the usage file has lost earlier spend."""

import logging
from collections.abc import Iterator, Sequence

from edge.config.spending import Caps
from edge.filters.usage.journal import Journal
from edge.money.caps import Spend, matching_payees
from edge.money.prices.tariffs import UNPRICED, Payee, Payer, Tariff
from edge.money.transaction import CommitResult
from edge.telemetry.metrics import EdgeMetrics

log = logging.getLogger("edge.usage")

_CENT = 0.01

type Samples = dict[tuple[str, ...], float]


class SpendReporter:
    """Supplies the Prometheus gauges of spend and spending caps, and warns about lost spend.

    *journals* are the `usage` filters' in-memory records of spend. The list is not copied, so journals that
    the caller adds later are reported too.
    """

    def __init__(self, journals: Sequence[Journal], metrics: EdgeMetrics) -> None:
        self._journals = journals
        self._uncounted: set[Payee] = set()
        metrics.spending = self._read_spending
        metrics.estimated_spending = lambda: self._read_spending(only_estimates=True)
        metrics.spending_caps = self._read_caps
        metrics.account_spending = self._read_accounts
        metrics.account_caps = self._read_account_caps

    def warn_of_lost_spend(
        self, journal: Journal, statement: CommitResult, *, has_store: bool = False
    ) -> None:
        """Log a warning if a save of the usage file shows that the caps have lost earlier spend.

        That is a new usage file without a store, a fall in the month's spend, or spend that no cap counts.
        Nothing is checked unless the journal has a cap.
        """
        if not any(tariff.has_cap for tariff in journal.tariffs) or not statement.spend:
            return
        configured = [tariff.payee for tariff in journal.tariffs]
        counts_all_models = any(tariff.account or tariff.budgets.are_set for tariff in journal.tariffs)
        before = journal.statement
        file = str(journal.file)
        fall = sum(before.month.values()) - sum(statement.month.values())
        if statement.is_new_file and has_store:
            log.info("the usage file is new, so earlier spend comes from the store", extra={"file": file})
        elif statement.is_new_file:
            log.warning("the usage file is new, so spending caps start at zero", extra={"file": file})
        if fall >= _CENT and before.today[:7] == statement.today[:7]:
            reason = f"{fall:.2f} USD are no longer in the usage file"
            log.warning("this month's spending fell", extra={"file": file, "reason": reason})
        for (_, payee), usd in statement.month.items():
            if usd < _CENT or payee.billed_as == UNPRICED or payee in self._uncounted:
                continue
            if not counts_all_models and not matching_payees(payee, configured):
                self._uncounted.add(payee)
                log.warning("earlier spending counts towards no cap", extra={"model": payee.model})

    def _read_spending(self, *, only_estimates: bool = False) -> Samples:
        values: Samples = {}
        for journal, tariff in self._tariffs():
            by_scope = journal.statement.estimated if only_estimates else journal.statement.spend
            values |= spend_samples(_labels(tariff), by_scope.get(tariff.payee, Spend()))
        return values

    def _read_caps(self) -> Samples:
        values: Samples = {}
        for _, tariff in self._tariffs():
            values |= cap_samples(_labels(tariff), tariff.spending)
        return values

    def _read_accounts(self) -> Samples:
        values: Samples = {}
        for journal, tariff in self._tariffs():
            if tariff.account:
                account = Payer("account", tariff.account)
                values |= spend_samples((tariff.account,), journal.statement.spend.get(account, Spend()))
        return values

    def _read_account_caps(self) -> Samples:
        values: Samples = {}
        for _, tariff in self._tariffs():
            values |= cap_samples((tariff.account,), tariff.account_caps)
        return values

    def _tariffs(self) -> Iterator[tuple[Journal, Tariff]]:
        for journal in self._journals:
            for tariff in journal.tariffs:
                # An upstream with no price and no reported cost would show a spend of 0, as if it were free.
                if tariff.prices.is_known or tariff.payee in journal.cost_reporters:
                    yield journal, tariff


def _labels(tariff: Tariff) -> tuple[str, ...]:
    return (tariff.payee.model, tariff.cluster or "none")


def spend_samples(labels: tuple[str, ...], spend: Spend) -> Samples:
    return {(*labels, "day"): spend.day, (*labels, "month"): spend.month}


def cap_samples(labels: tuple[str, ...], caps: Caps) -> Samples:
    by_period = {"day": caps.usd_per_day, "month": caps.usd_per_month}
    return {(*labels, period): usd for period, usd in by_period.items() if usd is not None}
