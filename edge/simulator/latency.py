"""Simulated prefill and inter-token latency."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from edge.simulator import tokens
from edge.simulator.faults import FaultInjector
from edge.simulator.load import LoadModel, slowdown
from edge.simulator.metrics import SimMetrics
from edge.simulator.request_log import RequestRecord
from edge.simulator.settings import Settings


@dataclass(frozen=True, slots=True)
class LatencyModel:
    settings: Settings
    faults: FaultInjector
    load: LoadModel
    metrics: SimMetrics
    now: Callable[[], float]

    async def first_token(self, record: RequestRecord, uncached: int) -> None:
        """Sleep for the time to first token, plus prefill time for the *uncached* prompt tokens."""
        base = self.settings.ttft_ms / 1e3 + uncached * self.settings.prefill_us / 1e6
        await asyncio.sleep(base * self.time_factor(record.request_id, 0))
        record.first_token_s = self.now() - record.started
        self.metrics.first_token.observe(record.first_token_s, str(record.model))

    async def next_tokens(self, record: RequestRecord, index: int, count: int = 1) -> None:
        """Sleep while *count* tokens are generated, starting at the zero-based *index*."""
        seconds = self.settings.itl_ms / 1e3 * self.time_factor(record.request_id, index)
        await asyncio.sleep(seconds * count)
        self.metrics.inter_token.observe(seconds, str(record.model))

    def time_factor(self, request_id: str, step: int) -> float:
        """Return the latency multiplier from load, the `slow` fault and seeded jitter."""
        fault = self.faults.active("slow", self.now())
        jitter = tokens.rng(self.settings.seed, "pace", request_id, str(step)).uniform(-1, 1)
        return (
            (1 + self.settings.jitter * jitter)
            * slowdown(self.load.utilization, self.settings.load_factor)
            * (fault.factor if fault else 1.0)
        )
