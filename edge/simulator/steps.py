"""Run the batch model's steps on the event loop, and wake the requests that wait for them."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from edge.simulator.batching import BatchModel, Step


@dataclass(slots=True)
class StepRunner:
    """Runs the simulated batch's steps on the event loop, one after another, while it has requests.

    `duration` returns a step's seconds from its number of tokens.
    """

    batch: BatchModel
    duration: Callable[[int], float]
    _first_tokens: dict[int, asyncio.Event] = field(default_factory=dict)
    _step_ended: asyncio.Event = field(default_factory=asyncio.Event)
    _is_running: bool = False

    async def prefill(self, request: int, uncached_tokens: int) -> None:
        """Add *request* to the simulated batch, and wait until its prompt has been processed.

        That step also produces its first token. The request stays in the batch until `leave` is called.
        """
        first_token = asyncio.Event()
        self._first_tokens[request] = first_token
        self.batch.add(request, uncached_tokens)
        if not self._is_running:
            self._begin_step(asyncio.get_running_loop().time())
        await first_token.wait()

    async def decode(self, tokens: int) -> None:
        for _ in range(tokens):
            await self._step_ended.wait()

    def leave(self, request: int) -> None:
        self._first_tokens.pop(request, None)
        self.batch.remove(request)

    def _begin_step(self, at: float) -> None:
        """Advance the simulated batch by a step that starts at loop time *at*, and schedule the step's end.

        Unless the batch was idle, *at* is the previous step's planned end, so that late timers do not add up.
        """
        self._is_running = True
        step = self.batch.step()
        ends_at = at + self.duration(step.tokens)
        asyncio.get_running_loop().call_at(ends_at, self._end_step, step, ends_at)

    def _end_step(self, step: Step, at: float) -> None:
        for request in step.prefilled:
            if request in self._first_tokens:
                self._first_tokens[request].set()
        self._step_ended.set()
        self._step_ended = asyncio.Event()
        self._is_running = False
        # The requests that have just got their last token leave before the next step is planned.
        asyncio.get_running_loop().call_soon(self._continue, at)

    def _continue(self, at: float) -> None:
        if not self._is_running and not self.batch.is_idle:
            self._begin_step(at)
