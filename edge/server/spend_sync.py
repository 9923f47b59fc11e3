"""Exchange spend and reservations with the store, before and after each transaction on a usage file.

Before it decides on waiting requests, a process announces them as *claims*, and reads the others' spend,
reservations and claims in the same step. Of two processes that want the same money, the later one therefore
sees the earlier one. Afterwards it replaces its claims by the reservations that it granted. If further
requests have arrived by then, one exchange does that and announces them.

The arrival time of the oldest request waiting under a cap is stored too, so that gateways take turns.
"""

import logging
import secrets
import time
from typing import Final

from edge.money.caps import Reservation
from edge.money.copies import EarlierSpend
from edge.money.prices.tariffs import Payee
from edge.money.shares import Item, Share, Sharing
from edge.money.transaction import Batch, CommitResult
from edge.server.spend_link import LEASE_S, SpendLink
from edge.store.client import Store
from edge.store.connection import StoreFailure
from edge.store.settings import StorePlan

log = logging.getLogger("edge.usage")

_REFRESH_S: Final = 0.5
_CHECK_BOOKS_S: Final = 10.0


class SpendSync:
    """Keeps one month's spend and reservations in a usage file in sync with the shared store.

    Each gateway process has its own, and calls `before` and `after` around each transaction on the file.

    Attributes:
        plan: The store's settings.
        month: The month, such as `2027-01`.
    """

    def __init__(self, store: Store, plan: StorePlan, month: str, process: int, file_id: str = "") -> None:
        self.plan = plan
        self.month = month
        self._store = store
        self._link = SpendLink(plan, month, process, file_id)
        self._writer = secrets.token_hex(8)
        self._version = 0
        self._credited: dict[Item, float] = {}
        self._is_up = True
        self._has_checked_all = False
        self._up_since = time.monotonic()
        self._refresh_at = 0.0
        self._check_at = 0.0
        self._checked_payees: dict[Payee, str] = {}
        self._has_news = False
        self._held: list[Reservation] = []
        self._cut_off: dict[int, list[Reservation]] = {}
        self._unnamed_changes = 0.0
        self._declared: list[Share] = []
        self._has_warned_of_copy = False

    @property
    def has_rival(self) -> bool:
        """Whether another process was also trying to reserve money during the last transaction."""
        return self._link.has_rival

    @property
    def is_up(self) -> bool:
        """Whether the last exchange of spend with the store succeeded."""
        return self._is_up

    @property
    def is_behind(self) -> bool:
        """Whether the store needs another exchange, even if no request comes.

        That is so with unsent changes, or after a failure.
        """
        return self._has_news or self._link.needs_all or not self._is_up

    async def before(self, batch: Batch, *, needs_store: bool) -> Sharing:
        """Prepare a transaction on the usage file, and return the store's data that the transaction needs.

        When needed, this first exchanges data with the store, which announces the reservations that the batch
        asks for. With *needs_store*, those reservations are refused while the store is down.
        """
        now = time.monotonic()
        self._link.has_rival = False
        # A batch with charges is refreshed by the exchange that publishes them.
        needs_refresh = now >= self._refresh_at and not batch.entries.charges
        if batch.claims or batch.tenants or self.is_behind or needs_refresh:
            claimed: list[Reservation] = []
            for claim in batch.claims:
                claimed += claim.running(batch.today, 0.0)
            await self._exchange(claimed)
        # A reload can put earlier spend under an account.
        checks_upstreams = now >= self._check_at or batch.payees != self._checked_payees
        if checks_upstreams:
            self._check_at = now + _CHECK_BOOKS_S
            self._checked_payees = batch.payees
        self._version += 1
        return Sharing(
            self._link.prefix,
            self._writer,
            self._version,
            self._link.received,
            self._link.others,
            checks_all=not self._has_checked_all,
            sends_all=self._link.needs_all,
            refuses=needs_store and not self._is_up,
            credited=self._credited,
            checks_upstreams=checks_upstreams,
            unnamed_changes=self._unnamed_changes,
            files=self._link.files if self._is_up else None,
            has_counted_all=now - self._up_since > LEASE_S,
            cut_off=self._cut_off,
        )

    def after(self, batch: Batch, statement: CommitResult | None) -> None:
        """Record the result of a transaction on the usage file, and queue its changes for the store.

        *statement* is None if the transaction failed. Call `publish` or `before` next, to send the changes.
        """
        held_before = self._held
        if statement is None:
            self._held = [each for each in self._held if not each.since]  # its waiting requests are refused
        else:
            self._link.on_saved(statement.shares)
            self._has_checked_all = True
            self._cut_off = {}
            self._held = statement.held
            self._unnamed_changes = statement.unnamed_changes
            for share in statement.shares:
                if isinstance(share, Share) and (share.writer, share.version) == (
                    self._writer,
                    self._version,
                ):
                    self._credited[share.item] = share.amount
            # A usage file that was deleted and created again lacks the shares that were received earlier.
            if statement.is_new_file:
                self._link.rewind()
            if statement.earlier is not None:
                self._follow_copy(statement.earlier)
        self._has_news = bool(batch.claims) or self._link.has_unsent or self._held != held_before

    async def publish(self) -> None:
        """Send the spend and the granted reservations of the last usage file transaction to the store.

        They replace the claims that were announced before it. If nothing has changed, this only fetches the
        other processes' data when a refresh is due.
        """
        if self._has_news or time.monotonic() >= self._refresh_at:
            self._has_news = False
            await self._exchange([])

    async def close(self) -> None:
        self._store.note_failure(self, None)
        await self._link.close()

    def _follow_copy(self, earlier: EarlierSpend) -> None:
        """Keep spend from counting twice if this usage file is a copy of another gateway's.

        Only the operator knows whether it is. So this warns once if it may be, and sends the store the
        corrections that `praxis-edge mark-copy` has made.
        """
        declared = earlier.declared()
        if declared != self._declared:
            self._declared = declared
            self._link.on_saved(declared)
        if not self._has_warned_of_copy and earlier.may_be_copy():
            self._has_warned_of_copy = True
            reason = (
                "it is unknown whether this usage file of 0.6.0 or earlier is a copy or backup of another, "
                "so both count: if it is, run `praxis-edge mark-copy DAY` here, with the day of the copy"
            )
            log.warning("earlier spend may count twice", extra={"reason": reason})

    async def _exchange(self, claimed: list[Reservation]) -> None:
        """Exchange spend records and reservations with the store, and record any failure.

        *claimed* are the reservations that waiting requests ask for. After a failure, this does nothing until
        half a second has passed and the `Store` client finds the store usable.
        """
        if not self._is_up and not (self._store.is_usable and time.monotonic() >= self._refresh_at):
            return
        try:
            await self._link.exchange(self._held, claimed)
        except StoreFailure as error:
            reason = str(error)
            if self._is_up:
                log.warning("spend is not being shared", extra={"reason": reason, "cause": error.cause})
                self._cut_off = self._link.others
            self._store.metrics.store_failures.add(reason)
            self._is_up = False
            self._store.note_failure(self, reason)
            await self._link.close()
        else:
            self._store.note_failure(self, None)
            self._store.note_write()
            if not self._is_up or self._link.needs_all:
                self._up_since = time.monotonic()
            self._is_up = True
            self._cut_off = {}
        self._refresh_at = time.monotonic() + _REFRESH_S
