"""The kubelet: register the Node, run a worker per pod and wake workers on events.

Containers die with the daemon. After a restart, pods that still exist are started again with a higher restart
count, and leftovers of deleted pods are removed.
"""

import asyncio
import contextlib
import logging
import os
import shutil
import sys
from dataclasses import dataclass, field
from pathlib import Path

from forge.embedded.api.auth.tokens import TokenSigner
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Event, Json
from forge.embedded.api.status import ApiError
from forge.embedded.node.kubelet import node_status
from forge.embedded.node.kubelet.dependencies import KubeletDependencies
from forge.embedded.node.kubelet.pod_worker import PodWorker
from forge.embedded.node.objects import CONFIG_MAPS, NODES, PODS, SECRETS, ObjectClient, uid_of
from forge.embedded.node.recorder import EventRecorder
from forge.embedded.node.runtime.images import ImageMap
from forge.embedded.process.kernel import procfs
from forge.embedded.process.spec import ProcessStatus
from forge.embedded.process.supervisor import Supervisor
from forge.embedded.process.surroundings import environ
from praxis_frozen import Frozen

log = logging.getLogger("forge.embedded.node.kubelet")  # a stable name: it appears in the JSON log
_RENEW_S = 60.0
"""The seconds between Node heartbeats.

No Lease is needed, because the node shares the API server's process.
"""


class KubeletConfig(Frozen):
    """Kubelet settings. `folder` holds pod and process data; `url` is the API server."""

    cluster: Cluster
    signer: TokenSigner
    folder: Path
    name: str
    cidr: str
    images: Path | None
    url: str


@dataclass(slots=True)
class Kubelet:
    """The embedded kubelet, which registers the Node and runs each pod's containers as host processes.

    It must be created and run in the main thread.
    """

    config: KubeletConfig
    supervisor: Supervisor
    _machine: node_status.MachineInfo = field(init=False)
    deps: KubeletDependencies = field(init=False)
    _workers: dict[str, PodWorker] = field(default_factory=dict)
    _group: asyncio.TaskGroup | None = None

    def __post_init__(self) -> None:
        config = self.config
        self._machine = _machine(config.folder)
        self.deps = KubeletDependencies(
            cluster=config.cluster,
            objects=ObjectClient(config.cluster, "kubelet"),
            recorder=EventRecorder(config.cluster, "kubelet", config.name),
            supervisor=self.supervisor,
            images=ImageMap(config.images),
            signer=config.signer,
            folder=config.folder,
            node=config.name,
            cidr=config.cidr,
            base=environ.base(os.environ, str(Path(sys.executable).parent)),
            capacity=node_status.capacity(self._machine),
            url=config.url,
        )

    async def run(self) -> None:
        """Run until cancelled, then stop all containers."""
        config = self.config
        self.register()
        unsubscribe = self.supervisor.subscribe(self._process_changed)
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                await self._clear_leftovers()
                config.cluster.store.subscribe(self._object_changed)
                for pod in self.deps.objects.all(PODS):
                    self._dispatch_pod(pod)
                group.create_task(self._heartbeat())
        finally:
            self._group = None
            unsubscribe()
            await self.supervisor.close()

    def register(self) -> None:
        """Create the Node object or refresh its status."""
        config, objects = self.config, self.deps.objects
        address = self.deps.address
        found = objects.get(NODES, config.name)
        before: Json = (found or {}).get("status") or {}
        port = int(config.url.rpartition(":")[2])
        status = node_status.status(config.name, address, self._machine, port, before, config.cluster.now())
        if found is None:
            # Include the status, or admission would taint the node as not ready.
            document = node_status.node(config.name, address, config.cidr, self._machine)
            objects.create(NODES, document | {"status": status})
            self.deps.recorder.note(
                document | {"metadata": {"name": config.name, "uid": config.name}},
                "Starting",
                "Starting kubelet.",
            )
        else:
            objects.put_status(NODES, found, status)

    async def _heartbeat(self) -> None:
        while True:
            await asyncio.sleep(_RENEW_S)
            try:
                self.register()
            except ApiError as error:
                # A failed write, as on a full disk, must not stop the node. The next heartbeat tries again.
                log.warning("node not renewed", extra={"reason": error.message})

    async def _clear_leftovers(self) -> None:
        known = {uid_of(pod) for pod in self.deps.objects.all(PODS)}
        for status in self.supervisor.statuses():
            if status.name.partition(".")[0] not in known:
                await self.supervisor.remove(status.name, 0.0)
        pods = self.config.folder / "pods"
        if pods.is_dir():
            for location in pods.iterdir():
                if location.name not in known:
                    shutil.rmtree(location, ignore_errors=True)

    def _dispatch_pod(self, pod: Json) -> None:
        """Start the pod's worker, or wake the existing one. A pod of another node is ignored."""
        node = pod["spec"].get("nodeName")
        if self._group is None or node not in (None, "", self.config.name):
            return
        uid = uid_of(pod)
        worker = self._workers.get(uid)
        if worker is not None:
            worker.wakeup.set()
            return
        meta = pod["metadata"]
        worker = PodWorker(self.deps, uid, meta["name"], meta["namespace"], self._group)
        # After a restart of the daemon, existing pods reclaim their addresses before any worker runs.
        # Otherwise a new pod could be given one of them.
        if (pod.get("status") or {}).get("podIP"):
            self.deps.lease(pod)
        run = worker.run()
        try:
            task = self._group.create_task(run)
        except RuntimeError:
            # The task group refuses new tasks while the daemon shuts down. The next daemon picks up the pod.
            run.close()
            return
        self._workers[uid] = worker
        task.add_done_callback(lambda _: self._workers.pop(uid, None))

    def _object_changed(self, event: Event) -> None:
        resource = event.record.key.resource
        if resource == PODS:
            self._dispatch_pod(event.record.object)
        elif resource in (CONFIG_MAPS, SECRETS):
            for worker in self._workers.values():
                if worker.namespace == event.record.key.namespace:
                    worker.wakeup.set()
        # A pending pod may fit the node once a taint, a cordon or a label has changed.
        elif resource == NODES:
            for worker in self._workers.values():
                worker.wakeup.set()

    def _process_changed(self, status: ProcessStatus) -> None:
        worker = self._workers.get(status.name.partition(".")[0])
        if worker is not None:
            worker.wakeup.set()


def _machine(folder: Path) -> node_status.MachineInfo:
    memory, identity = "", ""
    with contextlib.suppress(OSError):
        memory = Path("/proc/meminfo").read_text()
        identity = Path("/etc/machine-id").read_text().strip()
    boot = procfs.boot_id()
    disk = shutil.disk_usage(folder).total
    return node_status.read(memory, disk, os.cpu_count() or 1, boot, identity or boot)
