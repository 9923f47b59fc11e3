"""The background task that saves who got each response ID, and looks up those that this process lacks."""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from pathlib import Path

from edge.filters.grid_route.filter import GridRoute
from edge.filters.grid_route.response_owners import Record, ResponseOwners
from edge.filters.usage.filter import Usage
from edge.server.owner_records import OwnerRecords, RecordsInFile, RecordsInStore, RecordsUnusable
from edge.server.runtime_config import RuntimeConfig
from edge.store.settings import StoreSettings

log = logging.getLogger("edge.responses")

_BATCH = 1000
_RETRY_S = 1.0


class OwnerKeeper:
    """The background task that saves and looks up which tenant owns a stored response.

    It does the SQLite and Redis I/O for `ResponseOwners`, so that the request path does none.
    """

    def __init__(self, wall: Callable[[], float]) -> None:
        self._wall = wall
        self._owners = ResponseOwners()
        self._place: tuple[StoreSettings | None, Path | None] = (None, None)
        self._records: OwnerRecords | None = None
        self._replaced: list[OwnerRecords] = []
        self._is_failing = False
        self._is_refill_failing = False
        self._refill_at = 0.0
        self._is_stopped = False
        self._is_due = asyncio.Event()

    def follow(self, config: RuntimeConfig) -> None:
        routers = [route.responses for route in config.filters(GridRoute) if route.responses is not None]
        if not routers:
            return
        self._owners = routers[0].owners
        file = next((each.journal.file for each in config.filters(Usage) if each.journal.file), None)
        place = (config.store[1].settings if config.store else None, file)
        if place != self._place:
            if self._records is not None:
                self._replaced.append(self._records)
            self._place = place
            in_file = None if file is None else RecordsInFile(file, self._wall)
            self._records = in_file if config.store is None else RecordsInStore(*config.store, in_file)
            self._is_due.set()
        self._owners.wake = None if self._records is None else self._is_due.set

    async def run(self) -> None:
        """Save and look up records as they come, and a last time after `stop`."""
        try:
            while not self._is_stopped:
                has_work_later = self._owners.unsaved or isinstance(self._records, RecordsInStore)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_RETRY_S if has_work_later else None):
                        await self._is_due.wait()
                self._is_due.clear()
                while self._replaced:
                    await self._replaced.pop().close()
                await self._exchange(self._owners)
                await self._refill()
            await self._exchange(self._owners)
        finally:
            if self._records is not None:
                await self._records.close()

    def stop(self) -> None:
        self._is_stopped = True
        self._is_due.set()

    async def _exchange(self, owners: ResponseOwners) -> None:
        records = self._records
        questions, owners.questions = owners.questions, []
        if records is None:
            owners.unsaved.clear()
        new = list(islice(owners.unsaved, _BATCH))
        if new and await self._ask(records, new, []) is not None:
            for _ in new:
                owners.unsaved.popleft()
            if owners.unsaved:
                self._is_due.set()
        if questions:  # apart from the write, since a full disk or store can still be read
            found = await self._ask(records, [], [record.response for record, _ in questions])
            for at, (record, tell) in enumerate(questions):
                tell(owners.judge(record, None if found is None else found[at]))

    async def _refill(self) -> None:
        """Copy one batch of owners from the local file to Redis, which may have lost its data.

        Only one batch is copied in each pass, so that requests that wait for a look-up are not delayed.
        """
        if not isinstance(self._records, RecordsInStore) or time.monotonic() < self._refill_at:
            return
        try:
            has_more = await self._records.refill(int(self._wall()))
        except RecordsUnusable as error:
            if not self._is_refill_failing:
                log.warning("the owners of responses cannot refill the store", extra={"reason": str(error)})
            self._is_refill_failing = True
            has_more = False
        else:
            self._is_refill_failing = False
        if has_more:
            self._is_due.set()
        else:
            self._refill_at = time.monotonic() + _RETRY_S / 2

    async def _ask(
        self, records: OwnerRecords | None, new: list[Record], responses: list[bytes]
    ) -> list[list[bytes]] | None:
        if records is None:
            return [[] for _ in responses]
        try:
            found = await records.exchange(new, responses)
        except RecordsUnusable as error:
            if not self._is_failing:
                log.warning("the owners of responses are known only in memory", extra={"reason": str(error)})
            self._is_failing = True
            return None
        self._is_failing &= not new
        return found
