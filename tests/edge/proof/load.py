"""Continuous client traffic that records each request's start time and outcome."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import httpx

from tests.edge.proof.lab import Answer, Lab


@dataclass(frozen=True)
class Request:
    """One request's outcome.

    began_at, ended_at: monotonic seconds. answer: None if the connection to the edge broke or was refused.
    """

    began_at: float
    ended_at: float
    answer: Answer | None
    refused: bool = False

    @property
    def ok(self) -> bool:
        return self.answer is not None and self.answer.status == 200


@dataclass
class Load:
    """Running traffic. requests: finished requests, in completion order."""

    requests: list[Request] = field(default_factory=list)

    def failed(self, since: float = 0.0) -> list[Request]:
        """Return the failed requests that started at or after *since*."""
        return [request for request in self.requests if request.began_at >= since and not request.ok]

    def outcomes(self) -> Counter[object]:
        return Counter(
            "refused" if request.refused else request.answer and request.answer.status
            for request in self.requests
        )

    async def more(self, count: int) -> None:
        """Wait for *count* new requests to start and finish."""
        began_at = time.monotonic()
        deadline = began_at + 60
        earlier = len(self.requests)  # skipped, or each poll would cost more as a long test goes on
        while sum(request.began_at >= began_at for request in self.requests[earlier:]) < count:
            assert time.monotonic() < deadline, f"too few requests: {len(self.requests)}"
            await asyncio.sleep(0.005)


@asynccontextmanager
async def loaded(lab: Lab, clients: int = 8, *, sessions: bool = True) -> AsyncIterator[Load]:
    """Generate load for the duration of the block. sessions: give every second client a session."""
    load, stop = Load(), asyncio.Event()

    async def client(number: int) -> None:
        session = f"session-of-client-{number}" if sessions and number % 2 else None
        while not stop.is_set():
            began_at, answer, refused = time.monotonic(), None, False
            try:
                answer = await lab.ask(session)
            except httpx.ConnectError:
                refused = True
                await asyncio.sleep(0.01)
            except httpx.TransportError:
                pass
            load.requests.append(Request(began_at, time.monotonic(), answer, refused))

    async with asyncio.TaskGroup() as group:
        for number in range(clients):
            group.create_task(client(number))
        try:
            yield load
        finally:
            stop.set()
