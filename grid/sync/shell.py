"""Watch an overlay ConfigMap and write accepted documents to a file, reconnecting indefinitely.

A lock serialises the writes. Validation is in `state`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from grid.contract.overlay import Scope
from grid.kube.backoff import Backoff
from grid.kube.port import CONFIG_MAP, Document, Kube, KubeFault
from grid.sync import file
from grid.sync.follow import Following, Outcome, Step, began, deleted, looked, shown
from grid.sync.metrics import SyncMetrics

log = logging.getLogger(__name__)
LOOK_AGAIN_S = 2.0
# A watch that lasts this long resets the backoff, however it ends.
_GOOD_STREAM_S = 30.0
# A watch that ends sooner than this triggers backoff.
_SHORT_STREAM_S = 1.0


@dataclass(frozen=True, slots=True)
class Source:
    """The ConfigMap key to watch and the scope that its overlay must have."""

    namespace: str
    configmap: str
    key: str
    expected: Scope


@dataclass(slots=True)
class Syncer:
    """Syncs one overlay to a file. `now` returns Unix seconds; `write_error` is empty after a good write."""

    kube: Kube
    source: Source
    output: Path
    metrics: SyncMetrics
    now: Callable[[], float]
    random: Callable[[], float]
    look_again_s: float = LOOK_AGAIN_S
    following: Following = field(default_factory=Following)
    unwritten: str = ""
    _owed: Step | None = None
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def begin(self) -> None:
        """Load the existing output file and delete stale temporary files. Raises OSError."""
        self.following = began(file.read(self.output), self.source.expected, self.now())
        file.sweep(self.output, self.now())

    async def first(self) -> Step:
        """Fetch the ConfigMap once and write its overlay if valid. Raises KubeError or OSError."""
        document = await self.kube.get(CONFIG_MAP, self.source.configmap, self.source.namespace)
        return await self._show(document)

    async def run(self) -> None:
        """Watch the ConfigMap and check the file until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow())
            group.create_task(self._look_again())

    async def _follow(self) -> None:
        backoff = Backoff(self.random)
        while True:
            began_at = self.now()
            asked_s = None
            try:
                await self._one_stream()
                outcome = "ended"
            except KubeFault as fault:
                outcome = "gone" if fault.is_gone else "fault"
                asked_s = fault.retry_after_s
                log.warning("watch lost", extra={"reason": fault.reason, "status": fault.status})
            self.metrics.reconnects.add(outcome)
            lasted_s = self.now() - began_at
            if lasted_s > _GOOD_STREAM_S:
                backoff.calm()
            if outcome == "fault" or lasted_s < _SHORT_STREAM_S:
                await asyncio.sleep(backoff.failed(asked_s))

    async def _one_stream(self) -> None:
        """Fetch the ConfigMap, then process watch events until the stream ends."""
        source = self.source
        version = await self._get()
        async for change in self.kube.watch(CONFIG_MAP, version, source.namespace, name=source.configmap):
            if change.verb == "DELETED":
                await self._do(deleted(self.following))
            elif change.verb != "BOOKMARK":
                await self._show(change.document)

    async def _get(self) -> str:
        """Process the current ConfigMap, or its absence, and return the resourceVersion to watch from."""
        source = self.source
        try:
            document = await self.kube.get(CONFIG_MAP, source.configmap, source.namespace)
        except KubeFault as fault:
            if not fault.is_missing:
                raise
            await self._do(deleted(self.following))
            return (await self.kube.list(CONFIG_MAP, source.namespace)).resource_version
        await self._show(document)
        return str(document["metadata"]["resourceVersion"])

    async def _look_again(self) -> None:
        """Periodically retry a failed write and revert external changes to the file."""
        while True:
            await asyncio.sleep(self.look_again_s)
            async with self._lock:
                if self._owed is not None:
                    await self._take(self._owed)
            await self._check()

    async def _check(self) -> None:
        try:
            found = await asyncio.to_thread(file.read, self.output)
        except OSError:
            found = b""  # treat an unreadable file as drift; the rewrite reports the error
        step = looked(self.following, found)
        if step is not None:
            await self._do(step)

    async def _show(self, document: Document) -> Step:
        text = (document.get("data") or {}).get(self.source.key)
        step = shown(self.following, text, self.source.expected, self.now())
        await self._do(step)
        await self._check()
        return step

    async def _do(self, step: Step) -> None:
        """Commit a step and record it in metrics and logs."""
        async with self._lock:
            self.metrics.events.add(step.outcome)
            if step.outcome is Outcome.REJECTED:
                self.metrics.rejections.add(step.detail)
            if not await self._take(step):
                return
        overlay = step.following.overlay
        if step.outcome is not Outcome.UNCHANGED:
            facts = {
                "outcome": step.outcome,
                "reason": step.detail,
                "revision": overlay.label if overlay else "",
            }
            log.info("overlay seen", extra=facts)

    async def _take(self, step: Step) -> bool:
        """Write the file, then advance the state. A failed write stays pending until it is superseded."""
        if step.write is not None and not await self._write(step.write):
            self._owed = step if step.outcome is Outcome.ACCEPTED else self._owed
            return False
        if step.outcome in {Outcome.ACCEPTED, Outcome.UNCHANGED}:
            self._owed = None
        self.following = step.following
        return True

    async def _write(self, data: bytes) -> bool:
        try:
            await asyncio.to_thread(file.replace, self.output, data)
        except OSError as fault:
            self.unwritten = fault.strerror or type(fault).__name__
            log.error("overlay not written", extra={"error": self.unwritten})
            self.metrics.writes.add("failure")
            return False
        self.metrics.writes.add("success")
        self.unwritten = ""
        return True
