"""The usage that has yet to be added to one usage file, and what has been spent this month."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from edge.chain import Exchange
from edge.config.spending import Spending
from edge.telemetry.usage_file import ROUNDING_USD, Account, Amounts, Spent

_MAX_UNSAVED_ROWS: Final = 100_000
_OTHER: Final = "*"

AfterSave = Callable[[bool], None]
"""Told whether the rows were saved."""


def day_of(wall: float) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(wall))


def first_of_month(wall: float) -> str:
    return time.strftime("%Y-%m-01", time.gmtime(wall))


class Journal:
    """One process's view of a usage file, kept across reloads. It does no I/O.

    capped: the models whose cap has been reported as reached.
    save_soon: asks for the unsaved rows to be written; None while nothing writes the file.
    """

    def __init__(self, file: Path | None, spent: Spent) -> None:
        self.file = file
        self.capped: set[str] = set()
        self.save_soon: Callable[[], None] | None = None
        self._running: dict[Exchange, tuple[Account, float] | None] = {}  # with what each was charged ahead
        self._unsaved: dict[Account, Amounts] = {}
        self._waiting: list[AfterSave] = []
        self._spent: Spent = spent  # as last read from the file, plus this process's since then

    def begin(self, exchange: Exchange) -> None:
        self._running[exchange] = None

    def charge_ahead(self, exchange: Exchange, account: Account, usd: float) -> None:
        """Count a running request's likely cost as spent, until `release`."""
        self._running[exchange] = (account, usd)
        self.add(account, Amounts(usd=usd))

    def release(self, exchange: Exchange) -> bool:
        """Take back what a request was charged ahead, and return whether it had begun."""
        if exchange not in self._running:
            return False
        charge = self._running.pop(exchange)
        if charge is not None:
            account, usd = charge
            self.add(account, Amounts(usd=-usd))
        return True

    def after_next_save(self, go_on: AfterSave) -> bool:
        """Have *go_on* called once the present rows were saved or failed to be. False if nothing saves."""
        if self.save_soon is None:
            return False
        self._waiting.append(go_on)
        self.save_soon()
        return True

    def take_waiting(self) -> list[AfterSave]:
        waiting = self._waiting
        self._waiting = []
        return waiting

    def add(self, account: Account, amounts: Amounts) -> None:
        if self.file is None:
            return
        if account not in self._unsaved and len(self._unsaved) >= _MAX_UNSAVED_ROWS:
            account = account._replace(tenant=_OTHER, key="", model=account.model if amounts.usd else _OTHER)
        self._unsaved.setdefault(account, Amounts()).add(amounts)
        _add_cost(self._spent, account, amounts)

    def has_reached_cap(self, model: str, spending: Spending, wall: float) -> bool:
        """Return whether what is spent or charged ahead has reached the day's or the month's cap."""
        today, month_began = day_of(wall), first_of_month(wall)
        in_day = in_month = ROUNDING_USD
        for (day, spent_on), usd in self._spent.items():
            if spent_on == model and day >= month_began:
                in_month += usd
                if day >= today:
                    in_day += usd
        if spending.usd_per_day is not None and in_day >= spending.usd_per_day:
            return True
        return spending.usd_per_month is not None and in_month >= spending.usd_per_month

    def take_unsaved(self) -> dict[Account, Amounts]:
        rows, self._unsaved = self._unsaved, {}
        return rows

    def put_back(self, rows: dict[Account, Amounts]) -> None:
        """Keep the rows that could not be saved, for the next try."""
        for account, amounts in rows.items():
            self._unsaved.setdefault(account, Amounts()).add(amounts)

    def take_spent(self, in_file: Spent) -> None:
        """Learn what all processes have spent, after this one's rows were saved."""
        for account, amounts in self._unsaved.items():
            _add_cost(in_file, account, amounts)
        self._spent = in_file


def _add_cost(spent: Spent, account: Account, amounts: Amounts) -> None:
    if amounts.usd:
        day_and_model = (account.day, account.model)
        spent[day_and_model] = spent.get(day_and_model, 0.0) + amounts.usd
