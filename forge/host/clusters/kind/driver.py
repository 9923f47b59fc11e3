"""The KIND driver. The kind command creates a cluster; later operations act on its node containers."""

import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Final

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.host.clusters import owner_marker, readiness, targets
from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.host.clusters.kind import (
    control_planes,
    faulted_nodes,
    foreign,
    inotify,
    kind_cli,
    node_partition,
    nodes,
    power,
)
from forge.host.clusters.kind.address_probe import AddressProbe
from forge.host.clusters.kind.boot import NodeBoot
from forge.host.clusters.kind.kind_run import KindRun
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.kind.observe import KindObserver
from forge.host.clusters.state_files import ClusterDirectory, ClusterMetadata
from forge.host.clusters.targets import ClusterTarget
from forge.host.engine import Engine, EngineError
from forge.host.images.pull import ensure_image
from forge.host.kube import kubeconfig
from forge.notes import WarningNote
from forge.plan.details import Detail, Mark
from forge.plan.faults.records import FaultMode
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource, ImageResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.threads import parallel_map

_PROBE_TIMEOUT_S: Final = 2.0
_NODES_KEPT: Final = (
    "`praxis-forge export logs DIR` saves the logs of its nodes, which the next `up` or `down` removes"
)
MAX_PARALLEL_CREATIONS: Final = 3
"""How many KIND clusters are created at the same time.

A creation is idle a third of the time, so three fill two cores. More would risk timeouts.
"""


class KindClusters:
    """Creates, observes, starts, stops and removes KIND clusters on one container engine.

    Its methods may raise EngineError, which drivers.py converts to a Forge error.
    """

    def __init__(self, state_dir: Path, engine: Engine) -> None:
        self._state_dir = state_dir
        self._engine = engine
        self._creation_slots = threading.BoundedSemaphore(MAX_PARALLEL_CREATIONS)

    def observe(self, owner: Owner, clusters: Sequence[ClusterTarget]) -> dict[Key, Observed]:
        found = nodes.find(self._engine)
        present = [(target, found[target.full_name]) for target in clusters if target.full_name in found]
        seen = {
            target.key: self._observe_without_nodes(target)
            for target in clusters
            if target.full_name not in found
        }
        if present:
            networks = cache(partial(nodes.owners, self._engine))  # needed only if an API is down
            observers = {target.key: KindObserver(owner, target, its, networks) for target, its in present}
            seen |= zip(observers, parallel_map(KindObserver.observe, observers.values()), strict=True)
        for target, its_nodes in present:
            observation = seen[target.key]
            is_running = (
                observation is not None and observation.owner == owner and observation.phase is Phase.RUNNING
            )
            boot = NodeBoot({node.name: node.started_at for node in its_nodes})
            # After a node restart, the API serves the pod status from before it, so the cluster looks healthy
            # too early. Reporting it as stopped makes `up` call `start`, which waits for the pods.
            if is_running and boot.is_new(target.folder):
                seen[target.key] = target.as_stopped(owner, Detail(Mark.NODES_RESTARTED))
        return {key: observation for key, observation in seen.items() if observation is not None}

    def _observe_without_nodes(self, target: ClusterTarget) -> Observed | None:
        """Observe a cluster that has no node containers.

        Returns a BROKEN observation if its metadata shows an interrupted creation, and otherwise None, which
        means that the cluster does not exist.
        """
        metadata = target.metadata
        if metadata is None or metadata.made:
            return None
        return target.as_broken(metadata.owner, Detail(Mark.CREATION_UNFINISHED))

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
        on_nodes_up: Callable[[], None],
    ) -> str:
        program = kind_cli.program(os.environ)
        self._remove_leftovers(key, wanted, owner)
        folder = ClusterDirectory(self._state_dir, wanted.name)
        metadata = targets.initial_metadata(wanted, owner, fingerprint)
        folder.write(metadata)
        kind_started = False
        try:
            with self._creation_slot(wanted.name, progress, cancel):
                self._pull_node_image(wanted, progress, cancel)
                kind_started = True
                run = KindRun(program, self._engine, owner, folder, progress, cancel, on_nodes_up)
                config = run.create_nodes(wanted).with_name(wanted.own_context)
                return self._finish(wanted, folder, metadata, config, progress, cancel)
        except (ForgeError, EngineError) as error:
            # The nodes of a failed creation hold the logs that explain it. They are kept if the next `up` or
            # `down` can recognize and remove them.
            if isinstance(error, OperationFailed | Unhealthy) and self._has_own_nodes(key, wanted, owner):
                error.hint = _NODES_KEPT
                error.changed = True
            elif not kind_started or self._clear(wanted.full_name):
                folder.remove()
            raise

    def _has_own_nodes(self, key: Key, wanted: ClusterResource, owner: Owner) -> bool:
        """Return whether a failed creation has left node containers that provably belong to *owner*.

        The next `up` or `down` removes only such nodes.
        """
        try:
            present = nodes.named(self._engine, wanted.full_name)
            if not present:
                return False
            return self._observe_one(owner, self._recorded_target(key, wanted), present).owner == owner
        except EngineError, ForgeError:
            return False

    def _recorded_target(self, key: Key, wanted: ClusterResource) -> ClusterTarget:
        folder = ClusterDirectory(self._state_dir, wanted.name)
        return ClusterTarget(
            key, wanted.full_name, wanted.driver, folder, folder.read_metadata(), is_recorded=True
        )

    def _clear(self, full_name: str) -> bool:
        """Remove the node containers of a failed creation, and return False if that raised an error.

        The caller must then keep the cluster's directory, so that the next run finds the nodes.
        """
        try:
            nodes.remove_all(self._engine, full_name)
        except EngineError, ForgeError:
            return False
        return True

    def _remove_leftovers(self, key: Key, wanted: ClusterResource, owner: Owner) -> None:
        """Remove the nodes and the files of this environment's earlier cluster with *wanted*'s name.

        Raises NotOurs if a cluster of that name belongs to someone else.
        """
        target = self._recorded_target(key, wanted)
        present = nodes.named(self._engine, wanted.full_name)
        if present:
            observation = self._observe_one(owner, target, present)
            if observation.owner != owner:
                raise _not_ours("cannot create the cluster", wanted.full_name, observation.owner)
            self._remove_nodes(target, present)
        target.folder.remove()

    def _remove_nodes(self, target: ClusterTarget, present: Sequence[Node]) -> None:
        nodes.remove(self._engine, present)
        if present and not target.was_created:
            # The engine lists a container that it is still creating, but answers 404 to its removal.
            nodes.remove_all(self._engine, target.full_name)

    @contextmanager
    def _creation_slot(self, name: str, progress: Progress, cancel: Cancel) -> Iterator[None]:
        """Hold one of the MAX_PARALLEL_CREATIONS permits during the block, waiting for it if needed.

        Raises Interrupted.
        """
        waits = False
        while not self._creation_slots.acquire(timeout=0.1):
            if cancel.is_set():
                raise readiness.interrupted(name)
            if not waits:
                progress("waiting for other clusters to be created")
                waits = True
        try:
            yield
        finally:
            self._creation_slots.release()

    def _pull_node_image(self, wanted: ClusterResource, progress: Progress, cancel: Cancel) -> None:
        """Pull the cluster's `nodeImage` if it is set and missing, because kind shows no pull progress."""
        if wanted.node_image is not None:
            ensure_image(self._engine, ImageResource(wanted.node_image), progress, cancel)

    def _finish(
        self,
        wanted: ClusterResource,
        folder: ClusterDirectory,
        metadata: ClusterMetadata,
        config: kubeconfig.KubeContext,
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        folder.write_file("kubeconfig", config.text())
        api = ClusterApi(config)
        # Without a CNI, nodes stay NotReady until a later step installs one, so none is waited for.
        count = kind_cli.node_count(wanted) if kind_cli.has_default_cni(wanted) else 0
        readiness.wait(api, readiness.ReadinessGoal(wanted.name, count), progress, cancel)
        if kind_cli.node_count(wanted) > 1:
            control_planes.open_to_pods(api, wanted.name)
        identity = _write_marker(api, metadata)
        made = nodes.named(self._engine, wanted.full_name)
        if warning := inotify.warning_for_other_machine(self._engine, made[0]):
            progress(WarningNote(warning))
        NodeBoot.inspect(self._engine, made).record(folder)
        power.record_addresses(self._engine, made, folder)
        folder.write(targets.mark_created(metadata, identity, nodes.network_server(made)))
        return identity

    def start(
        self, target: ClusterTarget, wanted: ClusterResource, progress: Progress, cancel: Cancel
    ) -> None:
        present = nodes.named(self._engine, target.full_name)
        if not present:
            raise targets.nodes_missing(target.key.name)
        count = kind_cli.node_count(wanted) if kind_cli.has_default_cni(wanted) else 0
        before = NodeBoot.inspect(self._engine, present)
        if not all(node.running for node in present):
            progress("starting its nodes")
            power.start(self._engine, present, target.folder)
        elif before.wait_for_api(
            wanted.name, partial(_pending_api, ClusterApi(self._refresh_kubeconfig(target))), progress, cancel
        ):
            progress("restarting its nodes")
            nodes.restart(self._engine, present)
        self._reconnect_nodes(target, present)
        api = ClusterApi(self._refresh_kubeconfig(target))
        boot = NodeBoot.inspect(self._engine, present)
        late = ""
        if boot.started != before.started or boot.is_new(target.folder):
            probe = AddressProbe(self._engine, present)
            late = boot.wait(wanted.name, partial(boot.pending_workloads, api, probe), progress, cancel)
        readiness.wait(api, readiness.ReadinessGoal(wanted.name, count), progress, cancel)
        # A pod that stays broken must not fail the start, because a later step of this `up` may fix it.
        if late:
            progress(WarningNote(f"gave up waiting for {late}"))
        boot.record(target.folder)

    def _reconnect_nodes(self, target: ClusterTarget, present: Sequence[Node]) -> None:
        """End the partitions of single nodes, because a start waits until every node is ready."""
        faults = faulted_nodes.read(target.folder)
        for node in present:
            if faults.get(node.name) is FaultMode.PARTITION:
                node_partition.heal(self._engine, node)

    def _refresh_kubeconfig(self, target: ClusterTarget) -> kubeconfig.KubeContext:
        """Return the cluster's stored kubeconfig, after bringing it up to date.

        A missing or invalid file is read again from a control-plane node, and the server's address is set to
        the port that is published now. The API server's address in the cluster's metadata is updated too.
        """
        now = nodes.named(self._engine, target.full_name)
        try:
            kept = config = kubeconfig.read(target.folder.kubeconfig)
        except kubeconfig.InvalidKubeconfig:
            kept, config = None, self._kubeconfig_from_node(target, now)
        config = config.with_server(nodes.server(now) or config.server)
        if config != kept:
            target.folder.write_file("kubeconfig", config.text())
        if target.metadata is not None and target.metadata.network_server != nodes.network_server(now):
            target.folder.write(replace(target.metadata, network_server=nodes.network_server(now)))
        return config

    def _kubeconfig_from_node(self, target: ClusterTarget, now: Sequence[Node]) -> kubeconfig.KubeContext:
        """Read admin.conf from a control-plane node."""
        try:
            return foreign.admin_context(self._engine, target.full_name, now)
        except (kubeconfig.InvalidKubeconfig, ValueError) as error:
            raise OperationFailed(
                "FG0706",
                f"the kubeconfig of cluster {target.key.name!r} is missing and cannot be read from its node",
                why=str(error),
                hint="run `praxis-forge down` and `up` to recreate the cluster",
            ) from error

    def stop(self, target: ClusterTarget) -> None:
        present = nodes.named(self._engine, target.full_name)
        self._check_owner(
            target, present, target.metadata.owner if target.metadata else None, "cannot stop the cluster"
        )
        power.stop(self._engine, present, target.folder)

    def remove(self, target: ClusterTarget, owner: Owner | None) -> None:
        present = nodes.named(self._engine, target.full_name)
        self._check_owner(target, present, owner, "cannot remove the cluster")
        self._remove_nodes(target, present)
        target.folder.remove()

    def _check_owner(
        self, target: ClusterTarget, present: Sequence[Node], owner: Owner | None, what: str
    ) -> None:
        """Raise NotOurs if the node containers in *present* do not belong to *owner*. An empty list passes.

        Another cluster may have taken the name since Forge observed it.
        """
        if not present:
            return
        now = self._observe_one(owner, target, present)
        if owner is None or now.owner != owner:
            raise _not_ours(what, target.full_name, now.owner)

    def _observe_one(self, owner: Owner | None, target: ClusterTarget, present: Sequence[Node]) -> Observed:
        return KindObserver(owner, target, present, partial(nodes.owners, self._engine)).observe()


def _pending_api(api: ClusterApi) -> str:
    return "" if api.get("/readyz", _PROBE_TIMEOUT_S)[0] == 200 else "its API to become ready"


def _write_marker(api: ClusterApi, metadata: ClusterMetadata) -> str:
    try:
        return owner_marker.write(api, metadata.owner, metadata.fingerprint)
    except (ApiUnreachable, WrongCluster) as error:
        failed = OperationFailed(
            "FG0703",
            f"cluster {metadata.full_name!r} stopped responding",
            why=str(error),
            hint="run `up` again",
        )
        failed.is_transient = True
        raise failed from error


def _not_ours(what: str, full_name: str, owner: Owner | None) -> ForgeError:
    return targets.not_ours(
        what,
        full_name,
        f"kind has a cluster of that name, and it belongs to {targets.describe_owner(owner)}",
        "choose another spec.runtime.clusterPrefix, or remove it yourself: "
        f"kind delete cluster --name {full_name}",
    )
