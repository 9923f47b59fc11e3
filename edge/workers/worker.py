"""The worker's side of its connection to the supervisor, where it runs the supervisor's commands.

A worker watches no files and handles no signals. The supervisor tells it when to reload and stop.
"""

import asyncio
import logging
import os
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from edge.admin.endpoints import server_details
from edge.admin.readiness import Readiness, overlay_files
from edge.admin.status import full_status
from edge.config.problems import ConfigRejected
from edge.overlay_reload import count_reload
from edge.server.key_revocation import api_key_filters
from edge.server.lifecycle import Server
from edge.server.runtime_config import RuntimeConfig
from edge.server.tenant_suspension import suspend
from edge.workers import channel, messages
from edge.workers.channel import ChannelEnd
from edge.workers.merge import to_families
from praxis_frozen import Frozen

log = logging.getLogger("edge.workers")


class WorkerStart(Frozen):
    """What a new worker inherits: the active configuration, and a socket per listener name."""

    config: RuntimeConfig
    sockets: dict[str, socket.socket]
    end: ChannelEnd
    draining: bool


@dataclass(slots=True)
class SupervisorLink:
    """A worker's link to the supervisor, whose commands it runs.

    `build` builds a configuration and `apply` activates it, as in ConfigReloader. Setting `stop` begins the
    shutdown.
    """

    end: ChannelEnd
    server: Server
    readiness: Readiness
    build: Callable[[RuntimeConfig], RuntimeConfig]
    apply: Callable[[RuntimeConfig], Awaitable[None]]
    stop: asyncio.Event
    _prepared: RuntimeConfig | None = None
    _changes: asyncio.Queue[tuple[int, messages.Change]] = field(default_factory=asyncio.Queue)

    async def run(self) -> None:
        """Receive and run the supervisor's commands until cancelled.

        If the channel closes because the supervisor has died, the worker process exits at once with code 1,
        without draining.
        """
        reader, writer = await asyncio.open_connection(sock=self.end.messages)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._run_changes(writer))
            async for number, command in channel.receive(reader, messages.Command):
                if isinstance(command, messages.Change):
                    self._changes.put_nowait((number, command))
                else:
                    channel.send(writer, number, self._answer(command))
            os._exit(1)

    def _answer(self, command: messages.Command) -> messages.Result:
        if isinstance(command, messages.GetState):
            return messages.State(full_status(self.readiness), server_details(self.server))
        if isinstance(command, messages.GetMetrics):
            return messages.Families(to_families(self.server.process.metrics.metrics.collect()))
        if isinstance(command, messages.TakeUsage):
            return messages.NewUsage(self.server.process.metrics.usage.take())
        if isinstance(command, messages.SetDraining):
            self.server.draining = command.enabled
            self.readiness.log_changes()
        return None

    async def _run_changes(self, writer: asyncio.StreamWriter) -> None:
        """Apply the supervisor's queued changes in order, and send each result.

        An exception ends the worker, and its replacement starts with the supervisor's state.
        """
        while True:
            number, change = await self._changes.get()
            active = self.server.config
            channel.send(writer, number, await self._change(change, active) if active else None)

    async def _change(self, change: messages.Change, active: RuntimeConfig) -> messages.Result:
        match change:
            case messages.Prepare():
                return messages.Prepared(await self._prepare(change, active))
            case messages.Commit():
                sockets = self.end.receive_sockets(len(change.listeners))
                self.server.inherited = dict(zip(change.listeners, sockets, strict=True))
                if self._prepared is not None:
                    await self.apply(self._prepared)
                self._prepared = None
            case messages.Stop():
                if self.stop.is_set():
                    self.server.cut_drain_short()
                self.server.draining = True
                self.stop.set()
            case messages.Revoke():
                for filter_id, auth in api_key_filters(active).items():
                    auth.revoke(change.keys.get(filter_id, ()))
            case messages.Suspend():
                suspend(active, change.tenants)
            case messages.OfferOverlay():
                for file in overlay_files(active.chains):
                    if str(file.path) == change.path:
                        read = change.content, change.now, change.modified_at
                        outcome = await asyncio.to_thread(file.offer, *read)
                        count_reload(self.server.process.metrics, file, outcome)
        return None

    async def _prepare(self, command: messages.Prepare, active: RuntimeConfig) -> str:
        self._prepared = None
        if (shared := self.server.process.state.shared) is not None:
            shared.regions = command.regions
        try:
            self._prepared = await asyncio.to_thread(self.build, active)
        except ConfigRejected:  # the files have changed since the supervisor validated them
            return ""
        except Exception:
            log.exception("reload failed")
            return ""
        return self._prepared.digest
