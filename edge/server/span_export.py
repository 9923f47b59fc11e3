"""Export the spans of `tracing` filters in a thread, so that no request waits for a collector."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from edge.filters.tracing.filter import Tracing
from edge.server.runtime_config import RuntimeConfig
from edge.telemetry.spans import Collector

if TYPE_CHECKING:
    from edge.telemetry.otlp import SpanSender

log = logging.getLogger("edge.tracing")

_INTERVAL_S = 1.0
_BATCH_SIZE = 512


async def export_spans(active: Callable[[], RuntimeConfig | None], done: asyncio.Event) -> None:
    """Send queued tracing spans to their collectors every second, and a last time once *done* is set."""
    senders: dict[Collector, SpanSender] = {}
    is_last = False
    while not is_last:
        with suppress(TimeoutError):
            await asyncio.wait_for(done.wait(), _INTERVAL_S)
        is_last, config = done.is_set(), active()
        filters = [] if config is None else config.filters(Tracing)
        for tracing in filters:
            await _export(tracing, senders)
        for unused in senders.keys() - {tracing.collector for tracing in filters if not is_last}:
            senders.pop(unused).close()


async def _export(tracing: Tracing, senders: dict[Collector, SpanSender]) -> None:
    """Export a tracing filter's queued spans in batches.

    After a failure the rest are dropped, so that a dead collector costs only one timeout.
    """
    records, tracing.queue.records = tracing.queue.records, []
    try:
        while records:
            if tracing.collector not in senders:
                from edge.telemetry.otlp import SpanSender  # an optional dependency

                senders[tracing.collector] = await asyncio.to_thread(SpanSender, tracing.collector)
            batch = records[:_BATCH_SIZE]
            if not await asyncio.to_thread(senders[tracing.collector].send, batch):
                break
            tracing.counter.add("exported", by=len(batch))
            del records[:_BATCH_SIZE]
    except Exception as error:  # noqa: BLE001 - no response of a collector may stop the gateway
        log.warning("cannot export spans", extra={"reason": type(error).__name__})
    if records:
        tracing.counter.add("failed", by=len(records))
