"""Simulated prefill and inter-token latency."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from edge.simulator import tokens
from edge.simulator.batching import BatchModel
from edge.simulator.faults import FaultInjector
from edge.simulator.load import LoadModel, slowdown
from edge.simulator.metrics import SimMetrics
from edge.simulator.request_log import RequestRecord
from edge.simulator.settings import Settings
from edge.simulator.steps import StepRunner


@dataclass(slots=True)
class LatencyModel:
    """Simulates the delays of token generation.

    Each request is timed on its own, or with `batch_tokens` in batch steps that all requests share.
    """

    settings: Settings
    faults: FaultInjector
    load: LoadModel
    metrics: SimMetrics
    now: Callable[[], float]
    _steps: StepRunner | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        if self.settings.batch_tokens:
            self._steps = StepRunner(BatchModel(self.settings.batch_tokens), self._step_s)

    async def first_token(self, record: RequestRecord, uncached: int) -> None:
        """Sleep for the time to first token, plus prefill time for the *uncached* prompt tokens."""
        base = self.settings.ttft_ms / 1e3
        if self._steps is None:
            base += uncached * self.settings.prefill_us / 1e6
        await asyncio.sleep(base * self.time_factor(record.request_id, 0))
        if self._steps is not None:
            await self._steps.prefill(id(record), uncached)
        record.first_token_s = self.now() - record.started
        self.metrics.first_token.observe(record.first_token_s, str(record.model))

    async def next_tokens(self, record: RequestRecord, index: int, count: int = 1) -> None:
        """Sleep while *count* tokens are generated, starting at the zero-based *index*."""
        if self._steps is None:
            seconds = self.settings.itl_ms / 1e3 * self.time_factor(record.request_id, index)
            await asyncio.sleep(seconds * count)
        else:
            began = self.now()
            await self._steps.decode(count)
            seconds = (self.now() - began) / max(1, count)
        self.metrics.inter_token.observe(seconds, str(record.model))

    def finish(self, record: RequestRecord) -> None:
        """Remove a request from the simulated batch, however the request ended."""
        if self._steps is not None:
            self._steps.leave(id(record))

    def _step_s(self, tokens: int) -> float:
        fault = self.faults.active("slow", self.now())
        seconds = self.settings.itl_ms / 1e3 + tokens * self.settings.prefill_us / 1e6
        return seconds * (fault.factor if fault else 1.0)

    def time_factor(self, request_id: str, step: int) -> float:
        """Return the latency multiplier from load, the `slow` fault and seeded jitter."""
        fault = self.faults.active("slow", self.now())
        jitter = tokens.rng(self.settings.seed, "pace", request_id, str(step)).uniform(-1, 1)
        return (
            (1 + self.settings.jitter * jitter)
            * slowdown(self.load.utilization, self.settings.load_factor)
            * (fault.factor if fault else 1.0)
        )
