"""Run level-triggered controllers, one task each.

A controller's synchronous `step` reconciles its whole state. A failed step is logged and retried after a
delay, and never stops the server.
"""

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Sequence
from typing import Protocol

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.selectors import BadSelector
from forge.embedded.api.machinery.values import Event, ObjectKey
from forge.embedded.api.status import ApiError

log = logging.getLogger("forge.embedded.api.controllers")  # a stable name: it appears in the JSON log
_RETRY_S = 1.0


class Controller(Protocol):
    """A reconciler. `name` appears in logs; `debounce_s` delays a step so that events are batched."""

    name: str
    debounce_s: float

    def wants(self, event: Event) -> bool:
        """Return whether *event* should trigger a reconcile."""
        ...

    def step(self) -> float | None:
        """Reconcile once.

        Returns the seconds after which to run again even without an event, or None to wait for an event.
        """
        ...


class ControllerLoop:
    """Run one controller whenever a relevant event arrives or its requeue delay ends."""

    def __init__(self, cluster: Cluster, controller: Controller) -> None:
        self._controller = controller
        self._wakeup = asyncio.Event()
        self._wakeup.set()
        cluster.store.subscribe(self._on_event)

    def _on_event(self, event: Event) -> None:
        if not self._wakeup.is_set() and self._controller.wants(event):
            self._wakeup.set()

    async def run(self) -> None:
        requeue_s: float | None = None
        while True:
            try:
                async with asyncio.timeout(requeue_s):
                    await self._wakeup.wait()
            except TimeoutError:
                pass
            if self._controller.debounce_s:
                await asyncio.sleep(self._controller.debounce_s)
            self._wakeup.clear()
            requeue_s = step(self._controller)


def step(controller: Controller) -> float | None:
    """Run one reconcile of *controller*, and return the seconds after which to run it again.

    None means that it waits for the next event. An error is logged, and the step is then retried after a
    second.
    """
    try:
        return controller.step()
    except ApiError as error:
        log.info("controller retries", extra={"controller": controller.name, "reason": error.message})
    except Exception:
        log.exception("controller failed", extra={"controller": controller.name})
    return _RETRY_S


@contextlib.contextmanager
def skipping_invalid(controller: Controller, key: ObjectKey) -> Iterator[None]:
    """Log and suppress an API or selector error raised while a controller processes the object *key*.

    The controller can then continue with the other objects.
    """
    try:
        yield
    except (ApiError, BadSelector) as error:
        details = {"controller": controller.name, "object": key.path, "reason": str(error)}
        log.warning("controller skips an object", extra=details)


async def run(cluster: Cluster, controllers: Sequence[Controller]) -> None:
    loops = [ControllerLoop(cluster, controller) for controller in controllers]
    async with asyncio.TaskGroup() as group:
        for loop in loops:
            group.create_task(loop.run())
