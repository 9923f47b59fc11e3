"""Watch an overlay ConfigMap and write accepted documents to a file, reconnecting indefinitely.

A lock serialises the writes. Validation is in `state`.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from grid.contract.overlay import Scope
from grid.contract.reasons import RejectReason
from grid.kube.api import CONFIG_MAP, Document, KubeApi, KubeError
from grid.kube.backoff import Backoff
from grid.sync import file
from grid.sync.metrics import SyncMetrics
from grid.sync.state import (
    SyncOutcome,
    SyncState,
    SyncStep,
    check_drift,
    initial_state,
    on_delete,
    on_document,
)
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
RECHECK_S = 2.0
# A watch that lasts this long resets the backoff, however it ends.
_GOOD_STREAM_S = 30.0
# A watch that ends sooner than this triggers backoff.
_SHORT_STREAM_S = 1.0


class OverlaySource(Frozen):
    """The ConfigMap and key to sync to a file, and the network, gateway and site that it must be for."""

    namespace: str
    configmap: str
    key: str
    expected: Scope


@dataclass(slots=True)
class OverlaySyncer:
    """Syncs one overlay to a file. `now` returns Unix seconds; `write_error` is empty after a good write."""

    kube: KubeApi
    source: OverlaySource
    output: Path
    metrics: SyncMetrics
    now: Callable[[], float]
    random: Callable[[], float]
    recheck_s: float = RECHECK_S
    state: SyncState = field(default_factory=SyncState)
    write_error: str = ""
    _text: str | None = None
    _pending: SyncStep | None = None
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def load_existing(self) -> None:
        """Load the existing output file and delete stale temporary files. Raises OSError."""
        self.state = initial_state(file.read(self.output), self.source.expected, self.now())
        file.sweep(self.output, self.now())

    async def sync_once(self) -> SyncStep:
        """Fetch the ConfigMap once and write its overlay to the file if it is valid. Raises KubeError.

        A failed write raises nothing, and sets `write_error`.
        """
        document = await self.kube.get(CONFIG_MAP, self.source.configmap, self.source.namespace)
        return await self._handle_document(document)

    async def run(self) -> None:
        """Watch the ConfigMap and check the file until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch())
            group.create_task(self._recheck())

    async def _watch(self) -> None:
        backoff = Backoff(self.random)
        while True:
            began_at = self.now()
            retry_after_s = None
            try:
                await self._watch_once()
                outcome = "ended"
            except KubeError as error:
                outcome = "gone" if error.is_gone else "fault"
                retry_after_s = error.retry_after_s
                log.warning("watch lost", extra={"reason": error.reason, "status": error.status})
            self.metrics.reconnects.add(outcome)
            lasted_s = self.now() - began_at
            if lasted_s > _GOOD_STREAM_S:
                backoff.reset()
            if outcome == "fault" or lasted_s < _SHORT_STREAM_S:
                await asyncio.sleep(backoff.next_delay(retry_after_s))

    async def _watch_once(self) -> None:
        """Fetch the ConfigMap, then process watch events until the stream ends."""
        source = self.source
        version = await self._list()
        async for change in self.kube.watch(CONFIG_MAP, version, source.namespace, name=source.configmap):
            if change.verb == "DELETED":
                await self._handle_deletion()
            elif change.verb != "BOOKMARK":
                await self._handle_document(change.document)

    async def _list(self) -> str:
        """Process the current ConfigMap, or its absence, and return the list's resourceVersion.

        The object's own version may be older than the server's watch cache, which would cause endless 410s.
        """
        listed = await self.kube.list(CONFIG_MAP, self.source.namespace, name=self.source.configmap)
        if listed.items:
            await self._handle_document(listed.items[0])
        else:
            await self._handle_deletion()
        return listed.resource_version

    async def _recheck(self) -> None:
        """Periodically retry a failed write or a future-dated overlay, and revert changes to the file."""
        while True:
            await asyncio.sleep(self.recheck_s)
            async with self._lock:
                if self._pending is not None:
                    await self._commit(self._pending)
                if self.state.problem == RejectReason.CLOCK_SKEW:
                    step = on_document(self.state, self._text, self.source.expected, self.now())
                    if step.outcome is SyncOutcome.ACCEPTED:
                        await self._apply(step)
                await self._check()

    async def _check(self) -> None:
        """Restore the output file to the last good overlay if it was changed or deleted.

        The caller must hold the lock.
        """
        try:
            found = await asyncio.to_thread(file.read, self.output)
        except OSError:
            found = b""  # treat an unreadable file as drift; the rewrite reports the error
        step = check_drift(self.state, found)
        if step is not None:
            await self._apply(step)

    async def _handle_deletion(self) -> None:
        async with self._lock:
            await self._apply(on_delete(self.state))

    async def _handle_document(self, document: Document) -> SyncStep:
        async with self._lock:
            self._text = (document.get("data") or {}).get(self.source.key)
            step = on_document(self.state, self._text, self.source.expected, self.now())
            await self._apply(step)
            await self._check()
        return step

    async def _apply(self, step: SyncStep) -> None:
        """Carry out a sync step: write the file if needed, adopt the new state, and update metrics and logs.

        Decide the step and call this under one hold of the lock. A step from an older state would undo a
        newer overlay.
        """
        self.metrics.events.add(step.outcome)
        if step.outcome is SyncOutcome.REJECTED:
            self.metrics.rejections.add(step.detail)
        if not await self._commit(step):
            return
        overlay = step.state.overlay
        if step.outcome is not SyncOutcome.UNCHANGED:
            fields = {
                "outcome": step.outcome,
                "reason": step.detail,
                "revision": overlay.label if overlay else "",
            }
            log.info("overlay seen", extra=fields)

    async def _commit(self, step: SyncStep) -> bool:
        """Write a sync step's overlay to the file if it has one, and then make the step's state current.

        Returns False if the write fails. A new overlay then stays pending until it is written or superseded.
        """
        if step.write is not None and not await self._write(step.write):
            self._pending = step if step.outcome is SyncOutcome.ACCEPTED else self._pending
            return False
        if step.outcome in {SyncOutcome.ACCEPTED, SyncOutcome.UNCHANGED}:
            self._pending = None
        self.state = step.state
        return True

    async def _write(self, data: bytes) -> bool:
        try:
            await asyncio.to_thread(file.replace, self.output, data)
        except OSError as error:
            self.write_error = error.strerror or type(error).__name__
            log.error("overlay not written", extra={"error": self.write_error})
            self.metrics.writes.add("failure")
            return False
        self.metrics.writes.add("success")
        self.write_error = ""
        return True
