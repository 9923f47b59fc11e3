"""Dispatch each cluster operation to the KIND, embedded or existing driver.

Once a cluster has stored metadata, its driver is read from there, so `down` works without forge.yaml and
after the driver was changed in that file.
"""

import threading
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, assert_never
from urllib.parse import urlsplit

from forge.errors import ForgeError, OperationFailed
from forge.host.clusters import existing, targets, thaw
from forge.host.clusters.api import ClusterApi
from forge.host.clusters.existing import ExistingClusters, Identify
from forge.host.clusters.kind import faulted_nodes, foreign, nodes, partition, pod_faults, power, routes
from forge.host.clusters.kind.address_probe import AddressProbe
from forge.host.clusters.kind.driver import KindClusters
from forge.host.clusters.kind.node_control import KindNodeControl
from forge.host.clusters.kind.node_logs import read_logs
from forge.host.clusters.kind.nodes import ClusterNodes, Node
from forge.host.clusters.kind.pod_network import KindPodNetwork
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import ClusterTarget
from forge.host.engine import Engine
from forge.host.engine.errors import engine_errors
from forge.host.kube import kubeconfig
from forge.host.kube.client import open_kube
from forge.plan.facts import ClusterAddresses
from forge.plan.interfaces.clusters import ClusterAccess, Clusters, NodeAccess
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource, Driver, RoutesResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Key, Observed, Owner, Recorded
from forge.threads import IMPORT_LOCK, parallel_map

if TYPE_CHECKING:
    from forge.host.clusters.embedded import EmbeddedClusters


def open_clusters(
    runtime: str, state_dir: Path, identify: Identify | None = None, socket: str | None = None
) -> Clusters:
    """Return the adapter that creates, observes and removes the clusters of one state directory.

    *identify* replaces the function that reads an existing cluster's ID from its API.
    """
    return ClusterDrivers(runtime, state_dir, identify or _identify, socket)


def _identify(access: ClusterAccess) -> str:
    kube = open_kube(access)
    try:
        return kube.identity()
    finally:
        kube.close()


def _node_addresses(access: ClusterAccess) -> tuple[str, ...]:
    """Return each node's internal IP address from the API, or an empty tuple if the nodes cannot be listed.

    A user who may not list nodes can then still use the cluster's API server address and CA.
    """
    kube = open_kube(access)
    try:
        found = sorted(kube.find("nodes", None), key=lambda node: node["metadata"]["name"])
    except OperationFailed:
        return ()
    finally:
        kube.close()
    listed = ((node.get("status") or {}).get("addresses") or () for node in found)
    internal = ([one["address"] for one in each if one["type"] == "InternalIP"] for each in listed)
    return tuple(each[0] for each in internal if each)


class ClusterDrivers:
    """Manages the clusters of one state directory, by passing each operation to the cluster's driver.

    It contacts the container engine only for clusters whose nodes are containers.
    """

    def __init__(self, runtime: str, state_dir: Path, identify: Identify, socket: str | None = None) -> None:
        self._state_dir = state_dir.absolute()
        self._default = traits_of(runtime).driver
        self._runtime = runtime
        self._socket = socket
        self._partition_lock = threading.Lock()
        self._names: dict[Key, str] = {}
        self._known_kind: KindClusters | None = None
        self._known_embedded: EmbeddedClusters | None = None
        self._embedded_lock = threading.Lock()
        self._existing = ExistingClusters(self._state_dir, identify)

    @cached_property
    def _engine(self) -> Engine:
        return Engine(self._runtime, self._socket)

    @property
    def _kind(self) -> KindClusters:
        if self._known_kind is None:
            self._known_kind = KindClusters(self._state_dir, self._engine)
        return self._known_kind

    @property
    def _embedded(self) -> EmbeddedClusters:
        with IMPORT_LOCK:  # only a lab that has an embedded cluster loads the runtime
            from forge.host.clusters.embedded import EmbeddedClusters

        with self._embedded_lock:
            if self._known_embedded is None:
                owns_supervisor = self._runtime != "embedded"
                self._known_embedded = EmbeddedClusters(self._state_dir, owns_supervisor=owns_supervisor)
            return self._known_embedded

    def observe(
        self, owner: Owner, wanted: Mapping[Key, ClusterResource], recorded: Mapping[Key, Recorded]
    ) -> Mapping[Key, Observed]:
        clusters = targets.collect(self._state_dir, wanted, recorded, self._default)
        self._names |= {target.key: target.full_name for target in clusters}
        by_driver = {d: [target for target in clusters if target.driver is d] for d in Driver}
        jobs = [(self._driver(driver).observe, group) for driver, group in by_driver.items() if group]
        with engine_errors("cannot inspect clusters"):
            found = parallel_map(lambda pair: pair[0](owner, pair[1]), jobs)
        return {key: observed for part in found for key, observed in part.items()}

    def _driver(self, driver: Driver) -> KindClusters | EmbeddedClusters | ExistingClusters:
        match driver:
            case Driver.KIND:
                return self._kind
            case Driver.EMBEDDED:
                return self._embedded
            case Driver.EXISTING:
                return self._existing
        assert_never(driver)

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
        on_nodes_up: Callable[[], None] = lambda: None,
    ) -> str:
        match wanted.driver:
            case Driver.KIND:
                with engine_errors(f"cannot create {key}"):
                    return self._kind.create(key, wanted, owner, fingerprint, progress, cancel, on_nodes_up)
            case Driver.EMBEDDED:
                return self._embedded.create(key, wanted, owner, fingerprint, progress, cancel)
            case Driver.EXISTING:
                return self._existing.create(key, wanted, owner, fingerprint)
        assert_never(wanted.driver)

    def start(self, observed: Observed, wanted: ClusterResource, progress: Progress, cancel: Cancel) -> None:
        target = self._target(observed.key, wanted.full_name, wanted.driver)
        match target.driver:
            case Driver.KIND:
                with engine_errors(f"cannot start {observed.key}"):
                    self._kind.start(target, wanted, progress, cancel)
                self.update_context(wanted)  # a lost kubeconfig comes back under kind's name
            case Driver.EMBEDDED:
                self._embedded.start(target, wanted, progress, cancel)
            case Driver.EXISTING:
                self._existing.start(target, wanted)

    def stop(self, key: Key, full_name: str) -> None:
        target = self._target(key, full_name, self._default)
        with engine_errors(f"cannot stop {key}"):
            self._driver(target.driver).stop(target)

    def freeze(self, name: str) -> None:
        if self.driver(name) is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded_freezer

            embedded_freezer.freeze(self._state_dir, name)
            return
        with engine_errors(f"cannot suspend cluster {name}"):
            power.freeze(self._engine, self._kind_nodes(name))

    def thaw(self, name: str, since: float) -> bool:
        if self.driver(name) is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded_freezer

            return embedded_freezer.thaw(self._state_dir, name, since)
        with engine_errors(f"cannot resume cluster {name}"):
            halted = faulted_nodes.halted(self._by_name(name).folder)
            frozen = [node for node in self._kind_nodes(name) if node.name not in halted]
            return power.thaw(self._engine, frozen, since)

    def await_thawed(self, name: str, since: float, progress: Progress, cancel: Cancel) -> None:
        try:
            api = ClusterApi(kubeconfig.read(self._by_name(name).folder.kubeconfig))
        except kubeconfig.InvalidKubeconfig as error:
            raise _no_access(name, str(error)) from error
        if self.driver(name) is Driver.EMBEDDED:
            thaw.wait(api, name, since, lambda *_: False, progress, cancel)
            return
        with engine_errors(f"cannot inspect cluster {name}"):
            probe = AddressProbe(self._engine, self._kind_nodes(name))
            thaw.wait(api, name, since, probe.is_pending, progress, cancel)

    def _kind_nodes(self, name: str) -> tuple[Node, ...]:
        return nodes.created_in(self._engine, ClusterDirectory(self._state_dir, name))

    def remove(self, observed: Observed, full_name: str, cancel: Cancel) -> None:  # noqa: ARG002 - it takes seconds at most
        target = self._target(observed.key, full_name, self._default)
        match target.driver:
            case Driver.KIND:
                with engine_errors(f"cannot remove {observed.key}"):
                    self._kind.remove(target, observed.owner)
            case Driver.EMBEDDED:
                self._embedded.remove(target, observed.owner)
            case Driver.EXISTING:
                self._existing.remove(target)

    def _target(self, key: Key, full_name: str, default: Driver) -> ClusterTarget:
        folder = ClusterDirectory(self._state_dir, key.name)
        metadata = folder.read_metadata()
        if metadata is None:
            name = full_name or self._names.get(key, key.name)
            return ClusterTarget(key, name, default, folder, None, is_recorded=True)
        return ClusterTarget(key, metadata.full_name, metadata.driver, folder, metadata, is_recorded=True)

    def access(self, name: str) -> ClusterAccess:
        folder = ClusterDirectory(self._state_dir, name)
        metadata = folder.read_metadata()
        if metadata is None or not metadata.made:
            why = "it has not been created" if metadata is None else "its creation has not finished"
            raise _no_access(name, why)
        try:
            config = kubeconfig.read(folder.kubeconfig)
        except kubeconfig.InvalidKubeconfig as error:
            raise _no_access(name, str(error)) from error
        return existing.access_of(folder, config, metadata.network_server or config.server, metadata.id)

    def driver(self, name: str) -> Driver:
        return self._by_name(name).driver

    def nodes(self, name: str) -> tuple[NodeAccess, ...]:
        with engine_errors(f"cannot list the nodes of cluster {name}"):
            found = self._kind_nodes(name)
        return tuple(
            NodeAccess(node.name, node.role == "worker", tuple(self._engine.argv("exec", "-i", node.id)))
            for node in found
            if node.role != "external-load-balancer"
        )

    def node_logs(self, name: str, tail: int) -> dict[str, str]:
        logs = {}
        with engine_errors(f"cannot read the nodes of cluster {name}"):
            for node in self._kind_nodes(name):
                for file, text in read_logs(self._engine, node, tail).items():
                    logs[f"{node.name}/{file}"] = text
        return logs

    def why_no_nodes(self, name: str) -> str:
        if self.driver(name) is not Driver.EXISTING:
            return ""
        try:
            self._node_access(name)
        except ForgeError as error:
            return error.why or error.what
        return ""

    def _node_access(self, name: str) -> ClusterNodes:
        """Return the way to find a cluster's node containers.

        For an existing cluster, first verify that its nodes are containers of that engine. Raises
        OperationFailed FG0788 if they are not.
        """
        target = self._by_name(name)
        if target.driver is not Driver.EXISTING:
            return ClusterNodes(self._engine, target.full_name, partial(self._kind_nodes, name))
        try:
            with closing(open_kube(self.access(name))) as kube, engine_errors("cannot inspect the nodes"):
                listed = kube.find("nodes", None)
                engine, full_name = foreign.prove_nodes(listed, lambda kind: Engine(kind, self._socket))
        except foreign.NodesOutOfReach as reason:
            what = f"cannot reach the nodes of cluster {name}"
            raise OperationFailed("FG0788", what, why=str(reason), changed=False) from None
        return ClusterNodes(engine, full_name, partial(nodes.named, engine, full_name))

    def pod_network(self, name: str) -> KindPodNetwork:
        return KindPodNetwork(self._node_access(name))

    def node_control(self, name: str) -> KindNodeControl:
        target = self._by_name(name)
        own_folder = None if target.driver is Driver.EXISTING else target.folder
        return KindNodeControl(self._node_access(name), own_folder)

    def pause_pods(self, name: str, pods: Mapping[str, str]) -> None:
        with engine_errors(f"cannot pause pods in cluster {name}"):
            pod_faults.pause(self._node_access(name), pods)

    def kill_pods(self, name: str, pods: Mapping[str, str]) -> None:
        with engine_errors(f"cannot kill pods in cluster {name}"):
            pod_faults.kill(self._node_access(name), pods)

    def suspend_pods(self, name: str, pods: Mapping[str, str], *, suspended: bool) -> bool:
        target = self._by_name(name)
        if target.driver is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded_faults

            embedded_faults.suspend_pods(self._state_dir, name, pods, suspended=suspended)
            return True
        with engine_errors(f"cannot signal pods in cluster {name}"):
            return pod_faults.suspend(self._node_access(name), pods, suspended=suspended)

    def partition_has_met_traffic(self, name: str, since: float) -> bool:
        target = self._by_name(name)
        if target.driver is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded_faults

            return embedded_faults.partition_has_met_traffic(self._state_dir, since)
        with engine_errors(f"cannot read the partition of cluster {name}"):
            return partition.has_dropped_packets(self._engine, self._kind_nodes(name))

    def set_partitioned(self, name: str, *, partitioned: bool) -> None:
        target = self._by_name(name)
        if target.driver is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded_faults

            with self._partition_lock:  # `up` heals clusters in parallel, and each rewrites the same files
                embedded_faults.set_partitioned(self._state_dir, name, partitioned=partitioned)
            return
        with engine_errors(f"cannot change the partition of cluster {name}"):
            present = self._kind_nodes(name)
            if partitioned and not present:
                raise targets.nodes_missing(name)
            partition.set_partitioned(self._engine, target.full_name, present, partitioned=partitioned)

    def set_routes(self, name: str, wanted: RoutesResource | None) -> None:
        with engine_errors(f"cannot change the routes of cluster {name}"):
            routes.set_routes(self._engine, self._members(name, wanted), name, wanted)

    def route_drift(self, wanted: RoutesResource) -> str:
        with engine_errors(f"cannot read the routes of cluster {wanted.own.name}"):
            return routes.find_drift(self._engine, self._members(wanted.own.name, wanted), wanted)

    def _members(self, name: str, wanted: RoutesResource | None) -> dict[str, tuple[Node, ...]]:
        peers = [peer.name for peer in wanted.peers] if wanted else []
        return {one: self._kind_nodes(one) for one in (name, *peers)}

    def addresses(self, name: str) -> ClusterAddresses | None:
        try:
            access = self.access(name)
        except OperationFailed:
            return None
        target, server, ca = self._by_name(name), access.network_server, access.ca.decode()
        if target.driver is not Driver.KIND:
            return ClusterAddresses(server, urlsplit(server).hostname or "", _node_addresses(access), ca)
        with engine_errors(f"cannot inspect cluster {name}"):
            found = tuple(nodes.addresses(self._engine, self._kind_nodes(name)).values())
        return ClusterAddresses(server, found[0], found, ca) if found else None

    def _by_name(self, name: str) -> ClusterTarget:
        return self._target(Key("cluster", name), "", self._default)

    def node_server(self, name: str) -> str | None:
        target = self._by_name(name)
        if target.driver is not Driver.KIND:
            return target.metadata.network_server if target.metadata else None
        with engine_errors(f"cannot inspect cluster {name}"):
            first = next((node for node in self._kind_nodes(name) if node.role == "control-plane"), None)
            address = power.address_of(self._engine, first, target.folder) if first else None
        return f"https://{address}:{nodes.API_PORT}" if address else None

    def update_context(self, wanted: ClusterResource) -> None:
        target = self._by_name(wanted.name)
        if wanted.driver is Driver.EXISTING or (target.driver, target.full_name) != (
            wanted.driver,
            wanted.full_name,
        ):
            return
        try:
            config = kubeconfig.read(target.folder.kubeconfig)
        except kubeconfig.InvalidKubeconfig:
            return  # the cluster's creation or start writes the file
        if config.context != wanted.own_context:
            target.folder.write_file("kubeconfig", config.with_name(wanted.own_context).text())

    def update_images(self, wanted: ClusterResource) -> None:
        if wanted.driver is Driver.EMBEDDED:
            with IMPORT_LOCK:
                from forge.host.clusters import embedded

            embedded.update_images(self._state_dir, wanted)


def _no_access(name: str, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0706",
        f"cannot access cluster {name!r}",
        why=why,
        hint="run `praxis-forge up`",
        changed=False,
    )
