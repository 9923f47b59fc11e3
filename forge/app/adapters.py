"""Lazily created cluster, image and PKI adapters.

Each is imported on first use, because most commands and labs need only some of their client libraries.
"""

import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, cast

from forge.app.lab import LocatedLab, open_attached_host
from forge.errors import ForgeError
from forge.host.files import LabFiles
from forge.plan.resources import Driver
from forge.plan.values import Owner
from forge.state.model import State
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.host.kube.client import KubernetesClient
    from forge.plan.interfaces import resource_kind
    from forge.plan.interfaces.clusters import Balancers, Clusters, Images
    from forge.plan.interfaces.containers import Containers
    from forge.plan.interfaces.files import Files
    from forge.plan.interfaces.forwards import Forwards
    from forge.plan.interfaces.jobs import JobHistory
    from forge.plan.interfaces.key_material import KeyMaterial
    from forge.plan.interfaces.kube import Kube
    from forge.plan.interfaces.links import Links
    from forge.plan.interfaces.resource_kind import LabAdapters
    from forge.plan.interfaces.tools import Tools
    from forge.spec.model import Environment


class Adapters:
    """Creates and caches the adapters through which one lab reaches clusters, images and files.

    Thread-safe.
    """

    def __init__(
        self, lab: LocatedLab, runtime: str, owner: Owner, on_read: Callable[[Path], None] = lambda _: None
    ) -> None:
        self._on_read = on_read
        self._lab = lab
        self._runtime = runtime
        self._owner = owner
        self._opened: dict[str, object] = {}
        self._lock = threading.RLock()

    @property
    def clusters(self) -> Clusters:
        with IMPORT_LOCK:
            from forge.host.clusters.drivers import open_clusters

        return self._open("clusters", lambda: open_clusters(self._runtime, self._state_dir))

    @property
    def images(self) -> Images:
        with IMPORT_LOCK:
            from forge.host.images.loader import open_images

        return self._open("images", lambda: open_images(self._runtime, self._state_dir))

    @property
    def containers(self) -> Containers:
        with IMPORT_LOCK:
            from forge.host.engine import Engine
            from forge.host.images.running import RunningContainers

        return self._open("containers", lambda: RunningContainers(Engine(self._runtime)))

    @property
    def balancers(self) -> Balancers:
        with IMPORT_LOCK:
            from forge.host.metallb.install import MetalLB

        return self._open("balancers", MetalLB)

    @property
    def material(self) -> KeyMaterial:
        with IMPORT_LOCK:
            from forge.host.key_material import open_material

        return self._open("material", lambda: open_material(self._state_dir))

    @property
    def files(self) -> Files:
        return self._open("files", lambda: LabFiles(self._lab.root, self._state_dir, on_read=self._on_read))

    @property
    def forwards(self) -> Forwards:
        with IMPORT_LOCK:
            from forge.host.forwards.processes import ForwardProcesses

        return self._open("forwards", lambda: ForwardProcesses(self._state_dir))

    @property
    def links(self) -> Links:
        if self._runtime == "embedded":
            with IMPORT_LOCK:
                from forge.host.embedded.link_tables import EmbeddedLinks

            return EmbeddedLinks(self._state_dir)
        with IMPORT_LOCK:
            from forge.host.engine import Engine
            from forge.host.links.attached import AttachedLinks
            from forge.host.links.containers import ContainerLinks

        if self._lab.is_attached:
            host = open_attached_host(self._runtime, self._state_dir)
            return AttachedLinks(self._state_dir, Engine(self._runtime), host.containers)
        return ContainerLinks(self._state_dir, Engine(self._runtime), self._tool_images)

    def _tool_images(self) -> tuple[str, ...]:
        """Return the lab's images that may contain the network tools, such as `tc`, that a fault needs.

        Return no images if forge.yaml does not load, because a fault must still be able to end. Forge then
        finds an image by itself.
        """
        try:
            return tool_images(self._lab.load().environment)
        except ForgeError:
            return ()

    def open_context(self, context: str) -> AbstractContextManager[Kube]:
        with IMPORT_LOCK:
            from forge.host.kube.user_context import open_context

        return open_context(context)

    @property
    def tools(self) -> Tools:
        with IMPORT_LOCK:
            from forge.host.tools.adapter import LabTools

        return self._open("tools", lambda: LabTools(self._lab.root, self._state_dir))

    def kube(self, cluster: str) -> Kube:
        with IMPORT_LOCK:
            from forge.host.kube.client import open_kube

        access = self.clusters.access(cluster)
        # A run can replace a cluster, which rewrites its kubeconfig. The file's modification time is part of
        # the cache key, so that the new cluster gets a new client.
        made = access.kubeconfig.stat().st_mtime_ns
        return self._open(f"kube {cluster} {made}", lambda: open_kube(access, cluster))

    def job_history(self, cluster: str) -> JobHistory:
        with IMPORT_LOCK:
            from forge.host.clusters.job_history import StoredJobHistory

        return self._open(f"jobs {cluster}", lambda: StoredJobHistory(self._state_dir, cluster))

    def close(self) -> None:
        """Close the idle connections of the cluster clients."""
        with self._lock:
            for name, client in self._opened.items():
                if name.startswith("kube "):
                    cast("KubernetesClient", client).close()

    @property
    def _state_dir(self) -> Path:
        return self._lab.state_dir

    def _open[T](self, name: str, make: Callable[[], T]) -> T:
        with self._lock:
            if name not in self._opened:
                self._opened[name] = make()
            return cast("T", self._opened[name])  # each name has one factory


type AdaptersFactory = Callable[[LocatedLab, str, Owner], resource_kind.LabAdapters]
"""The type of a function that creates a lab's adapters from the lab, its runtime and its owner."""


def namespaces(adapters: LabAdapters, state: State, cluster: str) -> Sequence[str]:
    """Return the Kubernetes namespaces that Forge may read in a cluster.

    In an existing cluster, which Forge did not create, these are the namespaces that the lab uses. In any
    other cluster the result is `("",)`, which stands for all namespaces.
    """
    if adapters.clusters.driver(cluster) is Driver.EXISTING:
        return state.used_namespaces(cluster)
    return ("",)


def tool_images(spec: Environment) -> tuple[str, ...]:
    """Return the lab's images that may contain `tc`, which network faults need, in order of preference.

    The image that forge.yaml gives for links comes first, followed by the kind node images of the lab's own
    clusters.
    """
    with IMPORT_LOCK:
        from forge.host.clusters.kind.preflight import node_images

    given = spec.spec.network.link_image if spec.spec.network else None
    clusters = [(c.node_image, c.kind_config) for c in spec.spec.clusters if c.driver != "existing"]
    return (*filter(None, [given]), *node_images(clusters))
