"""Show how much of each spending cap is used, and warn when a cap forgets what was spent."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence

from edge.filters.usage.journal import Journal
from edge.money.caps import matching_payees
from edge.money.tariffs import UNPRICED, Payee, Tariff
from edge.money.transaction import CommitResult
from edge.telemetry.metrics import EdgeMetrics

log = logging.getLogger("edge.usage")

_CENT = 0.01


class SpendReporter:
    """Reports on *journals*, which is a live view."""

    def __init__(self, journals: Sequence[Journal], metrics: EdgeMetrics) -> None:
        self._journals = journals
        self._uncounted: set[Payee] = set()
        metrics.spending = self._read_spending
        metrics.spending_caps = self._read_caps

    def warn_of_lost_spend(self, journal: Journal, statement: CommitResult) -> None:
        """Compare a new *statement* with the journal's last one, and with its tariffs."""
        if not any(tariff.spending.has_cap for tariff in journal.tariffs) or not statement.spend:
            return
        before = journal.statement
        file = str(journal.file)
        fall = sum(before.month.values()) - sum(statement.month.values())
        if statement.is_new_file:
            log.warning("the usage file is new, so spending caps start at zero", extra={"file": file})
        elif fall >= _CENT and before.today[:7] == statement.today[:7]:
            reason = f"{fall:.2f} USD are no longer in the usage file"
            log.warning("this month's spending fell", extra={"file": file, "reason": reason})
        for (_, payee), usd in statement.month.items():
            if usd < _CENT or payee.billed_as == UNPRICED or payee in self._uncounted:
                continue
            if not matching_payees(payee, statement.spend):
                self._uncounted.add(payee)
                log.warning("earlier spending counts towards no cap", extra={"model": payee.model})

    def _read_spending(self) -> dict[tuple[str, ...], float]:
        values = {}
        for journal, tariff in self._tariffs():
            spend = journal.spend(tariff.payee)
            values[_labels(tariff, "day")] = spend.day
            values[_labels(tariff, "month")] = spend.month
        return values

    def _read_caps(self) -> dict[tuple[str, ...], float]:
        values = {}
        for _, tariff in self._tariffs():
            if tariff.spending.usd_per_day is not None:
                values[_labels(tariff, "day")] = tariff.spending.usd_per_day
            if tariff.spending.usd_per_month is not None:
                values[_labels(tariff, "month")] = tariff.spending.usd_per_month
        return values

    def _tariffs(self) -> Iterator[tuple[Journal, Tariff]]:
        for journal in self._journals:
            for tariff in journal.tariffs:
                yield journal, tariff


def _labels(tariff: Tariff, period: str) -> tuple[str, ...]:
    return (tariff.payee.model, tariff.cluster or "none", period)
