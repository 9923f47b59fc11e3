"""Keep a file in sync with a topology ConfigMap. An invalid or deleted one leaves the last good file."""

import asyncio
import contextlib
import logging
import random
from dataclasses import dataclass
from pathlib import Path

from grid.contract.names import LABEL_TOPOLOGY, label_value
from grid.contract.topology import TOPOLOGY_KEY, TopologyRejected, parse_topology
from grid.kube.api import CONFIG_MAP, Document, KubeApi, KubeError
from grid.kube.reflector import Reflector
from grid.sync import file
from grid.sync.syncer import RECHECK_S, OverlaySource

log = logging.getLogger(__name__)


@dataclass(slots=True)
class TopologySyncer:
    """Copies a gateway's topology (its upstream clusters and routes) from a ConfigMap to a file.

    `problem` says why the file does not match the ConfigMap, or is empty.
    """

    kube: KubeApi
    source: OverlaySource
    output: Path
    problem: str = ""
    _good: bytes | None = None

    async def sync_once(self) -> None:
        try:
            await self._sync(await self.kube.get(CONFIG_MAP, self.source.configmap, self.source.namespace))
        except KubeError as error:
            self.problem = str(error)

    async def run(self) -> None:
        """Watch the ConfigMap and repair the file until cancelled."""
        namespace, name, changed = self.source.namespace, self.source.configmap, asyncio.Event()
        selector = {LABEL_TOPOLOGY: label_value(name)}
        reflector = Reflector(self.kube, CONFIG_MAP, changed.set, random.random, namespace, selector)
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(RECHECK_S):
                        await changed.wait()
                changed.clear()
                if reflector.synced:
                    await self._sync(reflector.objects.get((namespace, name), {}))

    async def _sync(self, configmap: Document) -> None:
        problem = ""
        try:
            self._accept((configmap.get("data") or {}).get(self.source.key))
        except TopologyRejected as rejected:
            problem = str(rejected)
        try:
            await asyncio.to_thread(self._write)
        except OSError as error:
            problem = f"cannot write {self.output}: {error.strerror}"
        if problem and problem != self.problem:
            log.warning("topology not synced", extra={"reason": problem})
        self.problem = problem

    def _accept(self, text: str | None) -> None:
        if text is None:
            raise TopologyRejected(f"the ConfigMap or its key {TOPOLOGY_KEY} is missing")
        if (data := text.encode()) == self._good:
            return
        topology, expected = parse_topology(data), self.source.expected
        if expected.network not in {"", topology.network} or expected.gateway not in {"", topology.gateway}:
            raise TopologyRejected("it is for another network or gateway")
        self._good = data

    def _write(self) -> None:
        if self._good is not None and file.read(self.output) != self._good:
            file.replace(self.output, self._good)
            log.info("topology written", extra={"file": str(self.output)})
