"""A FIFO queue that makes requests wait for capacity in the load model."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from edge.simulator.load import LoadModel
from edge.simulator.openai_api import ApiError


@dataclass(slots=True)
class RequestQueue:
    load: LoadModel
    _waiters: dict[int, asyncio.Event] = field(default_factory=dict)
    _last: int = 0

    @asynccontextmanager
    async def slot(self, on_accept: Callable[[], Awaitable[object]] | None = None) -> AsyncIterator[int]:
        """Wait for a free slot, and yield the request number while holding it.

        on_accept: a callback that is awaited as soon as the request is running or queued.
        Raises ApiError (429) if the queue is full. A cancelled request leaves the queue.
        """
        self._last += 1
        number = self._last
        state = self.load.offer(number)
        if state == "refused":
            raise ApiError(429, "the request queue is full", "queue_full")
        try:
            self._waiters[number] = asyncio.Event()
            if on_accept is not None:
                await on_accept()
            if state == "waiting":
                await self._waiters[number].wait()
            yield number
        finally:
            self._waiters.pop(number, None)
            self._start(self.load.done(number))

    def resize(self, capacity: int) -> None:
        """Change the capacity and start the requests that now fit."""
        self.load.capacity = capacity
        self._start(self.load.advance())

    def _start(self, numbers: tuple[int, ...]) -> None:
        for number in numbers:
            self._waiters[number].set()
