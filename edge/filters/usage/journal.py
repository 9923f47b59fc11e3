"""The usage that has yet to be added to one usage file, and what has been spent this month."""

from __future__ import annotations

import time
from collections import defaultdict
from pathlib import Path
from typing import Final

from edge.chain import Exchange
from edge.config.spending import Spending
from edge.telemetry.usage_file import Account, Amounts, Spent

_MAX_UNSAVED_ROWS: Final = 100_000
_OTHER: Final = "*"


def day_of(wall: float) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(wall))


def first_of_month(wall: float) -> str:
    return time.strftime("%Y-%m-01", time.gmtime(wall))


class Journal:
    """One process's view of a usage file, kept across reloads. It does no I/O.

    running: the requests that are not counted yet, each with the model and USD that it has reserved.
    capped: the models whose cap has been reported as reached.
    """

    def __init__(self, file: Path | None, spent: Spent) -> None:
        self.file = file
        self.running: dict[Exchange, tuple[str, float]] = {}
        self.capped: set[str] = set()
        self._unsaved: dict[Account, Amounts] = {}
        self._spent: Spent = spent  # as last read from the file, plus this process's since then
        self._reserved: defaultdict[str, float] = defaultdict(float)

    def reserve(self, exchange: Exchange, model: str, usd: float) -> None:
        self.running[exchange] = (model, usd)
        if usd:
            self._reserved[model] += usd

    def release(self, exchange: Exchange) -> bool:
        """End a request's reservation, and return whether it had one."""
        reservation = self.running.pop(exchange, None)
        if reservation is None:
            return False
        model, usd = reservation
        if usd:
            self._reserved[model] = max(0.0, self._reserved[model] - usd)
        return True

    def add(self, account: Account, amounts: Amounts) -> None:
        if self.file is None:
            return
        if account not in self._unsaved and len(self._unsaved) >= _MAX_UNSAVED_ROWS:
            account = account._replace(tenant=_OTHER, key="", model=account.model if amounts.usd else _OTHER)
        self._unsaved.setdefault(account, Amounts()).add(amounts)
        _add_cost(self._spent, account, amounts)

    def has_reached_cap(self, model: str, spending: Spending, wall: float) -> bool:
        """Return whether the money that is spent or reserved has reached the day's or the month's cap."""
        today, month_began = day_of(wall), first_of_month(wall)
        in_day = in_month = self._reserved[model]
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
