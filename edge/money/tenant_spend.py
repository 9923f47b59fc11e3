"""Count each tenant's spend in this process, for the Grid operator to collect from `/status`."""

import secrets
from collections.abc import Callable
from typing import Final

from grid.contract.status import MAX_MICRO_USD, SpendReport

# For all workers together: about 10,000 tenants, which keeps a status within its size limit.
_MAX_REPORT_BYTES: Final = 384 * 1024
_ENTRY_BYTES: Final = 20


class SpendCounter:
    """Each tenant's total spend since this process started, in millionths of a USD.

    Reports carry a random source ID, so that the operator can tell a restart from a repeated report.
    """

    def __init__(self, wall: Callable[[], float], workers: int = 1) -> None:
        self._wall = wall
        self._started_at = int(wall())
        self._source: str | None = None
        self._micro_usd: dict[str, float] = {}
        self._room = _MAX_REPORT_BYTES // workers

    def add(self, tenant: str, micro_usd: float) -> bool:
        """Add a request's cost to the tenant's total.

        Returns False, and adds nothing, for a new tenant if the report is full or its name is unprintable.
        """
        if tenant not in self._micro_usd:
            if self._room <= 0 or not tenant.isprintable():
                return False
            # An operator that has lost its ledger counts only the spend that is certainly newer than itself.
            if not self._micro_usd:
                self._started_at = int(self._wall())
            self._room -= len(tenant.encode()) + _ENTRY_BYTES
        self._micro_usd[tenant] = self._micro_usd.get(tenant, 0.0) + micro_usd
        return True

    def report(self) -> SpendReport:
        """Return the totals in the form that `/status` serves."""
        self._source = self._source or secrets.token_hex(8)  # chosen late: forked workers need their own
        # Round before cutting off: a cent that was converted from USD can be 9999.999999 millionths.
        totals = {
            tenant: min(MAX_MICRO_USD, int(round(amount, 3))) for tenant, amount in self._micro_usd.items()
        }
        return SpendReport(source=self._source, started_at=self._started_at, micro_usd=totals)
