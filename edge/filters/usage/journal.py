"""The usage that has yet to be added to one usage file, and the paid requests that wait for it."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from edge.chain import Exchange
from edge.money.caps import Claim, Costs, Spend, Verdict
from edge.money.tariffs import Payee, Tariff
from edge.money.transaction import Batch, CommitResult
from edge.money.usage_file import Amounts, UsageKey

_MAX_UNSAVED_ROWS: Final = 100_000
_OTHER: Final = "*"


class _Waiter(NamedTuple):
    claim: Claim
    deadline: float
    go_on: Callable[[Verdict], None]


def day_of(wall: float) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(wall))


def first_of_month(wall: float) -> str:
    return time.strftime("%Y-%m-01", time.gmtime(wall))


class Journal:
    """One process's view of a usage file, kept across reloads. It does no I/O.

    tariffs: those of the configuration in force.
    statement: the result of the last transaction.
    capped: the payees whose cap has been reported as reached.
    save_soon: asks for a transaction; None until the gateway runs.
    """

    def __init__(self, file: Path | None) -> None:
        self.file = file
        self.tariffs: list[Tariff] = []
        self.statement = CommitResult("", {}, {}, {})
        self.capped: set[Payee] = set()
        self.save_soon: Callable[[], None] | None = None
        self._running: dict[Exchange, Tariff | None] = {}
        self._waiting: dict[Exchange, _Waiter] = {}
        self._admitted: dict[Exchange, tuple[Claim, str]] = {}  # with the day of the charge
        self._rows: dict[UsageKey, Amounts] = {}
        self._costs: Costs = {}

    @property
    def has_waiting(self) -> bool:
        return bool(self._waiting)

    @property
    def needs_file(self) -> bool:
        return bool(self._rows or self.tariffs or self._waiting or self._admitted)

    def spend(self, payee: Payee) -> Spend:
        return self.statement.spend.get(payee, Spend())

    def is_capped(self, tariff: Tariff, today: str) -> bool:
        """Return whether the last transaction already showed that a cap is reached."""
        return self.statement.today == today and self.spend(tariff.payee).room(tariff.spending) <= 0

    def begin(self, exchange: Exchange, tariff: Tariff | None) -> None:
        self._running[exchange] = tariff

    def tariff_of(self, exchange: Exchange) -> Tariff | None:
        return self._running.get(exchange)

    def wait(self, exchange: Exchange, claim: Claim, wait_s: float, go_on: Callable[[Verdict], None]) -> None:
        """Have *go_on* told the verdict. It is told WAIT after *wait_s*, or if the tariff changes."""
        self._waiting[exchange] = _Waiter(claim, exchange.clock() + wait_s, go_on)
        self._ask_to_save()

    def release(self, exchange: Exchange) -> bool:
        """Take back what a request reserved and was charged ahead, and return whether it had begun."""
        if exchange not in self._running:
            return False
        if self._running.pop(exchange) is not None:
            self._waiting.pop(exchange, None)
            if exchange in self._admitted:
                self._refund(*self._admitted.pop(exchange))
        return True

    def add(self, usage_key: UsageKey, amounts: Amounts, billed_as: str) -> None:
        if self.file is None:
            return
        if usage_key not in self._rows and len(self._rows) >= _MAX_UNSAVED_ROWS:
            usage_key = usage_key._replace(
                tenant=_OTHER, key="", model=usage_key.model if amounts.usd else _OTHER
            )
        self._rows.setdefault(usage_key, Amounts()).add(amounts)
        if amounts.usd:
            key = (usage_key.day, Payee(usage_key.model, billed_as))
            self._costs[key] = self._costs.get(key, 0.0) + amounts.usd

    def take_batch(self, wall: float) -> Batch:
        """Hand over what is to be written. `on_saved` or `on_unsaved` must follow."""
        claims = [waiter.claim for waiter in self._waiting.values()]
        running = [claim.running(day) for claim, day in self._admitted.values()]
        payees = frozenset(tariff.payee for tariff in self.tariffs)
        batch = Batch(day_of(wall), self._rows, self._costs, running, claims, payees)
        self._rows = {}
        self._costs = {}
        return batch

    def on_saved(self, statement: CommitResult) -> None:
        self.statement = statement
        self._announce(statement.verdicts)

    def on_unsaved(self, batch: Batch) -> None:
        """Keep the batch for the next try. Its requests cannot leave: a restart would forget their cost."""
        for usage_key, amounts in batch.rows.items():
            self._rows.setdefault(usage_key, Amounts()).add(amounts)
        for key, usd in batch.costs.items():
            self._costs[key] = self._costs.get(key, 0.0) + usd
        self._announce(dict.fromkeys(batch.claims, Verdict.UNSAVED))

    def _announce(self, verdicts: dict[Claim, Verdict]) -> None:
        exchanges = {waiter.claim: exchange for exchange, waiter in self._waiting.items()}
        for claim, verdict in verdicts.items():
            exchange = exchanges.get(claim)
            if exchange is None or exchange not in self._waiting:  # its client left during the transaction
                if verdict is Verdict.ADMITTED:
                    self._refund(claim, self.statement.today)
                continue
            waiter = self._waiting[exchange]
            if (
                verdict is Verdict.WAIT
                and exchange.clock() < waiter.deadline
                and claim.tariff in self.tariffs
            ):
                continue
            if verdict is Verdict.ADMITTED:
                self._admitted[exchange] = (claim, self.statement.today)
            del self._waiting[exchange]
            waiter.go_on(verdict)

    def _refund(self, claim: Claim, day: str) -> None:
        self.add(
            claim.usage_key._replace(day=day), Amounts(usd=-claim.charged_usd), claim.tariff.payee.billed_as
        )
        self._ask_to_save()

    def _ask_to_save(self) -> None:
        if self.save_soon is not None:
            self.save_soon()
