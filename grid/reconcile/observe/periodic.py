"""Run one periodic task per key, restarting it when its settings change."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping
from dataclasses import dataclass, field


@dataclass(slots=True)
class PeriodicTasks[K: Hashable, P]:
    """A keyed set of periodic tasks.

    check: runs one iteration and must not raise. It may return another pause for this time.
    every_s: returns the pause between iterations.
    random: returns 0..1, to stagger the first iterations.
    sleep: waits for a number of seconds.
    """

    check: Callable[[K, P], Awaitable[float | None]]
    every_s: Callable[[P], float]
    random: Callable[[], float]
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    _running: dict[K, tuple[P, asyncio.Task[None]]] = field(default_factory=dict)

    def sync(self, group: asyncio.TaskGroup, plans: Mapping[K, P]) -> None:
        """Start, restart and cancel tasks to match *plans*."""
        for key in [key for key, (plan, _) in self._running.items() if plans.get(key) != plan]:
            self._running.pop(key)[1].cancel()
        for key, plan in plans.items():
            if key not in self._running:
                self._running[key] = (plan, group.create_task(self._repeat(key, plan)))

    def plans(self) -> dict[K, P]:
        return {key: plan for key, (plan, _) in self._running.items()}

    def stop(self) -> None:
        for _, task in self._running.values():
            task.cancel()
        self._running.clear()

    async def _repeat(self, key: K, plan: P) -> None:
        pause_s = self.every_s(plan)
        await self.sleep(min(pause_s, 1.0) * self.random())
        while True:
            other_pause_s = await self.check(key, plan)
            await self.sleep(other_pause_s or pause_s)
