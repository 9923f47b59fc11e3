"""The supervisor's view of its worker processes: send commands, collect results and notice exits."""

import asyncio
import logging
import os
import signal
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count

from edge.money.usage_ledger import UsageLedger
from edge.workers import channel
from edge.workers.channel import ChannelEnd
from edge.workers.merge import merge_families
from edge.workers.messages import Command, Families, Family, GetMetrics, NewUsage, Result, TakeUsage

log = logging.getLogger("edge.workers")

HEARTBEAT_S = 5.0
_MAX_MISSED = 6  # heartbeats, not seconds, so that pausing the whole gateway kills no worker
_REAP_S = 0.005


@dataclass(slots=True, eq=False)
class WorkerProcess:
    """A running worker process, as the supervisor sees it.

    Attributes:
        metrics: The metrics that the worker last reported.
        missed: The heartbeats since the worker's last message.
    """

    pid: int
    end: ChannelEnd
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    metrics: list[Family] = field(default_factory=list)
    missed: int = 0
    has_exited: bool = False
    _pending: dict[int, asyncio.Future[Result]] = field(default_factory=dict)
    _numbers: Iterator[int] = field(default_factory=count)

    def ask(self, command: Command) -> asyncio.Future[Result]:
        """Send a command to the worker, and return a future for its result.

        The result is None if the worker exits first.
        """
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        if self.has_exited:
            future.set_result(None)
        else:
            number = next(self._numbers)
            self._pending[number] = future
            channel.send(self.writer, number, command)
        return future

    def kill(self) -> None:
        if not self.has_exited:
            os.kill(self.pid, signal.SIGKILL)

    async def wait(self, usage: UsageLedger) -> int:
        """Receive the worker's results until it exits, and return its exit code or negated signal.

        The usage that it reports is added to the *usage* ledger.
        """
        async for number, result in channel.receive(self.reader, Result):
            self.missed = 0
            if isinstance(result, Families):
                self.metrics = result.families
            elif isinstance(result, NewUsage):
                usage.merge(result.totals)
            if not (future := self._pending.pop(number)).done():
                future.set_result(result)
        self.has_exited = True
        self.writer.close()
        self.end.descriptors.close()
        for future in self._pending.values():
            if not future.done():
                future.set_result(None)
        while not (ended := os.waitpid(self.pid, os.WNOHANG))[0]:  # noqa: ASYNC110, ASYNC222
            await asyncio.sleep(_REAP_S)
        return os.waitstatus_to_exitcode(ended[1])


@dataclass(slots=True)
class WorkerPool:
    """The gateway's running worker processes.

    Attributes:
        retired: The last counters and histograms of the workers that have exited.
        usage: The token usage that all workers have reported.
    """

    workers: list[WorkerProcess] = field(default_factory=list)
    retired: list[Family] = field(default_factory=list)
    usage: UsageLedger = field(default_factory=UsageLedger)

    def send(self, command: Command) -> list[asyncio.Future[Result]]:
        return [worker.ask(command) for worker in self.workers]

    async def ask(self, command: Command) -> list[Result]:
        """Send *command* to all workers, and return their results, with None for one that exits."""
        return await asyncio.gather(*self.send(command))

    async def poll(self, command: Command, within_s: float) -> list[Result]:
        """Send *command* to all workers, and return the results that arrive within *within_s*.

        If none does, wait up to one heartbeat longer for the first.
        """
        futures = self.send(command)
        if futures and not (await asyncio.wait(futures, timeout=within_s))[0]:
            await asyncio.wait(futures, timeout=HEARTBEAT_S, return_when=asyncio.FIRST_COMPLETED)
        return [future.result() for future in futures if future.done()]

    def retire(self, worker: WorkerProcess) -> None:
        """Remove an exited worker, but keep its last totals, so that no counter goes backwards."""
        self.workers.remove(worker)
        self.retired = merge_families([*self.retired, *(f for f in worker.metrics if f.type != "gauge")])

    def families(self) -> list[Family]:
        return [*(family for worker in self.workers for family in worker.metrics), *self.retired]

    async def run_heartbeat(self) -> None:
        """Collect the workers' metrics and usage every 5 s, and kill hung workers, until cancelled."""
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            for worker in self.workers:
                if worker.missed >= _MAX_MISSED:
                    log.error("worker does not respond, killing it", extra={"pid": worker.pid})
                    worker.kill()
                worker.missed += 1
            self.send(GetMetrics())
            self.send(TakeUsage())
