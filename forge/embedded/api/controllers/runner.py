"""Run level-triggered controllers, one task each.

A controller's synchronous `step` reconciles its whole state. A failed step is logged and retried after a
delay, and never stops the server.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Protocol

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event
from forge.embedded.api.status import ApiError

log = logging.getLogger("forge.embedded.api.controllers")  # a stable name: it appears in the JSON log
_PAUSE_S = 1.0


class Controller(Protocol):
    """A reconciler. `name` appears in logs; `debounce_s` delays a step so that events are batched."""

    name: str
    settle_s: float

    def wants(self, event: Event) -> bool:
        """Return whether *event* should trigger a reconcile."""
        ...

    def step(self) -> float | None:
        """Reconcile once. Return the seconds until a requeue, or None to wait for an event."""
        ...


class Loop:
    """Run one controller whenever a relevant event arrives or its requeue delay ends."""

    def __init__(self, cluster: Cluster, controller: Controller) -> None:
        self._controller = controller
        self._bell = asyncio.Event()
        self._bell.set()
        cluster.store.subscribe(self._heard)

    def _heard(self, event: Event) -> None:
        if not self._bell.is_set() and self._controller.wants(event):
            self._bell.set()

    async def run(self) -> None:
        again: float | None = None
        while True:
            try:
                async with asyncio.timeout(again):
                    await self._bell.wait()
            except TimeoutError:
                pass
            if self._controller.settle_s:
                await asyncio.sleep(self._controller.settle_s)
            self._bell.clear()
            again = self._step()

    def _step(self) -> float | None:
        try:
            return self._controller.step()
        except ApiError as error:
            log.info(
                "controller retries", extra={"controller": self._controller.name, "reason": error.message}
            )
        except Exception:
            log.exception("controller failed", extra={"controller": self._controller.name})
        return _PAUSE_S


async def run(cluster: Cluster, controllers: Sequence[Controller]) -> None:
    loops = [Loop(cluster, controller) for controller in controllers]
    async with asyncio.TaskGroup() as group:
        for loop in loops:
            group.create_task(loop.run())
