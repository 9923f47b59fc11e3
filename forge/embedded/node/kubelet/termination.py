"""Graceful container termination: preStop hook, SIGTERM, then SIGKILL.

The grace period includes the hook and can be shortened while it runs. A terminating container is not
restarted until it has exited.
"""

import asyncio
import logging
import time
from dataclasses import dataclass, field

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.node.kubelet import containers
from forge.embedded.node.kubelet.dependencies import KubeletDependencies
from forge.embedded.node.objects import uid_of
from forge.embedded.node.probes import handlers
from forge.embedded.node.probes.handlers import ProbeTarget
from forge.embedded.node.runtime.process_spec import process_name
from forge.errors import OperationFailed

log = logging.getLogger("forge.embedded.node.endings")  # a stable name: it appears in the JSON log
_SOONER_S = 0.5
"""How many seconds earlier a container's new SIGKILL deadline must be to replace the current one.

Repeated deletes of a pod carry nearly the same deadline, and should not each start another stop.
"""


@dataclass(slots=True)
class ContainerTerminator:
    """Stops a pod's containers gracefully, with the preStop hook, SIGTERM and then SIGKILL.

    `deadlines` holds the monotonic time of SIGKILL for each terminating container, by process name. The event
    `wakeup` is set whenever a termination ends.
    """

    deps: KubeletDependencies
    group: asyncio.TaskGroup
    wakeup: asyncio.Event
    deadlines: dict[str, float] = field(default_factory=dict)

    def begin(self, pod: Json, container: Json, grace_s: float) -> bool:
        """Start terminating a running container, or shorten the grace period of one that is terminating.

        Returns True only if this call began the termination.
        """
        process = process_name(uid_of(pod), container["name"])
        if not containers.is_running(self.deps.supervisor.status(process)):
            return False
        deadline = time.monotonic() + grace_s
        if process not in self.deadlines:
            self.deadlines[process] = deadline
            self.group.create_task(self._end(pod, container, process, grace_s))
            return True
        if deadline < self.deadlines[process] - _SOONER_S:
            self.deadlines[process] = deadline
            self.group.create_task(self._stop(process, grace_s))
        return False

    async def _end(self, pod: Json, container: Json, process: str, grace_s: float) -> None:
        try:
            handler = dig(container, "lifecycle", "preStop")
            if handler and grace_s:
                await self._hook(pod, container, process, handler, grace_s)
            await self._stop(process, max(0.0, self.deadlines[process] - time.monotonic()))
        finally:
            self.deadlines.pop(process, None)
            self.wakeup.set()

    async def _hook(self, pod: Json, container: Json, process: str, handler: Json, grace_s: float) -> None:
        address = self.deps.pod_ips.get(uid_of(pod), self.deps.address)
        why = await handlers.hook(
            ProbeTarget(self.deps.supervisor, process, container, address), handler, grace_s
        )
        if why:
            path = f"spec.containers{{{container['name']}}}"
            self.deps.recorder.warn(pod, "FailedPreStopHook", f"PreStopHook failed: {why}", path=path)

    async def _stop(self, process: str, grace_s: float) -> None:
        try:
            await self.deps.supervisor.stop(process, grace_s)
        except (OperationFailed, OSError) as error:
            log.warning("container does not end", extra={"container": process, "reason": str(error)})
