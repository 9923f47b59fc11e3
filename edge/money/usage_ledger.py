"""In-memory token usage by tenant and model, which the admin listener serves.

It is separate from the metrics and logs, because those may not name a tenant.
"""

from typing import Final

from edge.money.storage.usage_file import Amounts, UsageKey
from edge.money.tokens.token_usage import UsageReader

OTHER: Final = "*"
MAX_ROWS: Final = 100_000
MAX_MODELS: Final = 256  # per tenant, which may invent names if a backend answers to any
_COLUMNS: Final = (
    "requests",
    "input_tokens",
    "output_tokens",
    "cache_read_tokens",
    "cache_write_tokens",
    "estimated_tokens",
    "paid_tokens",
)

Totals = dict[str, dict[str, list[int]]]
"""Usage counts by tenant and then model. Each list has requests and token counts in `_COLUMNS` order."""


class UsageLedger:
    """In-memory usage totals by tenant and model. Past a size limit, new names are added up under OTHER.

    since: the Unix time of the earliest usage that was restored from a file; None if none was.
    """

    def __init__(self) -> None:
        self._totals: Totals = {}
        self._rows = 0
        self.since: float | None = None

    def add(self, tenant: str, model: str, usage: UsageReader, *, is_paid: bool = False) -> None:
        row, tokens, estimated = self._row(tenant, model), usage.tokens, usage.estimated
        row[0] += 1
        before = row[1] + row[2]
        if tokens is not None:
            row[1] += tokens[0]
            row[2] += tokens[1]
            row[3] += usage.cache_read
            row[4] += usage.cache_write
        if estimated[0] or estimated[1]:
            row[1] += estimated[0]
            row[2] += estimated[1]
            row[5] += estimated[0] + estimated[1]
        if is_paid:
            row[6] += row[1] + row[2] - before

    def restore(self, account: UsageKey, amounts: Amounts, since: float) -> None:
        """Add one row of usage that an earlier process saved in the usage file.

        *since* is the Unix time at which that usage began.
        """
        paid = amounts.input_tokens + amounts.output_tokens if account.is_paid else 0
        row = [
            amounts.requests,
            amounts.input_tokens,
            amounts.output_tokens,
            amounts.cache_read_tokens,
            amounts.cache_write_tokens,
            amounts.estimated_tokens,
            paid,
        ]
        self.merge({account.tenant: {account.model: row}})
        self.since = since if self.since is None else min(self.since, since)

    def take(self) -> Totals:
        """Return the totals and reset them, so that another ledger can merge them."""
        totals, self._totals, self._rows = self._totals, {}, 0
        return totals

    def merge(self, totals: Totals) -> None:
        for tenant, models in totals.items():
            for model, amounts in models.items():
                row = self._row(tenant, model)
                for column, amount in enumerate(amounts):
                    row[column] += amount

    def report(self) -> list[dict[str, object]]:
        return [
            {"tenant": tenant or None, "model": model or None, **dict(zip(_COLUMNS, row, strict=True))}
            for tenant in sorted(self._totals)
            for model, row in sorted(self._totals[tenant].items())
        ]

    def _row(self, tenant: str, model: str) -> list[int]:
        models = self._totals.get(tenant)
        if models is None:
            models = self._totals.setdefault(tenant if self._rows < MAX_ROWS else OTHER, {})
        row = models.get(model)
        if row is None:
            if self._rows >= MAX_ROWS or len(models) >= MAX_MODELS:
                model = OTHER
            self._rows += model not in models
            row = models.setdefault(model, [0] * len(_COLUMNS))
        return row
