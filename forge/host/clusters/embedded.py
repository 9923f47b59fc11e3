"""Run each embedded cluster as a daemon under the environment's supervisor.

The daemon is restarted if it crashes, and runs until `down`. Each cluster has a block of loopback addresses.
The daemon listens on the first of them, and allocates pod and Service addresses from the block. Its data/
directory survives restarts.
"""

import json
import os
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import forge
from forge.embedded import unserved_requests
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.kernel import linux
from forge.embedded.process.spec import (
    Backoff,
    ProcessPhase,
    ProcessRestartPolicy,
    ProcessSpec,
    ProcessStatus,
)
from forge.embedded.process.surroundings import environ, follow
from forge.embedded.process.wire import SupervisorPaths
from forge.errors import ForgeError, OperationFailed
from forge.host.clusters import owner_marker, readiness, restart, targets
from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.host.clusters.state_files import ClusterDirectory, ClusterMetadata, cluster_names
from forge.host.clusters.targets import ClusterTarget
from forge.host.kube import kubeconfig
from forge.notes import WarningNote
from forge.plan.details import Detail, Mark, detail_of, reported
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.network.allocate import BlockLayout, block_layout
from forge.plan.resources import ClusterResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.threads import parallel_map

PORT = 6443
_GRACE_S = 10.0
_PROBE_TIMEOUT_S = 2.0
_RECENT_START_S = 15.0
"""For how many seconds after its launch an embedded cluster's daemon counts as still starting.

If such a daemon refuses a connection, Forge retries for _GRACE_S before it reports the cluster as stopped.
"""

_HUNG_GRACE_S = 2.0
"""Seconds that an unresponsive daemon gets to exit before it is killed.

This can be short, because its SQLite store tolerates a kill at any time.
"""

_START_S = 60.0
_MAX_RESTARTS = 3
"""The number of restarts of a crashing cluster daemon after which the cluster's start counts as failed."""


class EmbeddedClusters:
    """The driver that runs each embedded cluster as a supervised daemon.

    Args:
        state_dir: The lab's state directory, as an absolute path.
        owns_supervisor: If true, removing a cluster also stops the process supervisor if that is idle. On the
            embedded runtime, the host adapter does that instead.
    """

    def __init__(self, state_dir: Path, *, owns_supervisor: bool) -> None:
        self._state_dir = state_dir
        self._supervisor = SupervisorPaths(state_dir.absolute() / "runtime" / ".supervisor")
        self._client = SupervisorClient(self._supervisor.folder)
        self._owns_supervisor = owns_supervisor

    def observe(self, owner: Owner, clusters: Sequence[ClusterTarget]) -> dict[Key, Observed]:  # noqa: ARG002 - the metadata names the owner
        linux.require()
        present = [target for target in clusters if target.metadata is not None]
        if not present:
            return {}
        statuses = {status.name: status for status in self._client.statuses()}
        observations = parallel_map(
            lambda target: _observe_one(target, statuses.get(_process_name(target.key.name))), present
        )
        return {observation.key: observation for observation in observations}

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        folder = ClusterDirectory(self._state_dir, wanted.name)
        self._remove_leftovers(key, wanted, owner, folder)
        if cancel.is_set():
            raise readiness.interrupted(wanted.name)
        metadata = replace(
            targets.initial_metadata(wanted, owner, fingerprint), port=_free_port(_addresses(wanted).api)
        )
        folder.write(metadata)
        try:
            _write_images(folder, wanted)
            spec = _spec(folder, wanted, metadata, self._supervisor)
            status = self._client.create(spec, owner.environment_id, _GRACE_S)
            api = self._wait_until_ready(folder, wanted, status, progress, cancel)
            identity = owner_marker.write(api, owner, fingerprint)
            config = kubeconfig.read(folder.kubeconfig)
            folder.write(targets.mark_created(metadata, identity, config.server))
            return identity
        except (ApiUnreachable, WrongCluster, kubeconfig.InvalidKubeconfig) as error:
            self._clear(wanted.name, owner, folder)
            raise _did_not_start(wanted.name, str(error), ()) from error
        except ForgeError:
            self._clear(wanted.name, owner, folder)
            raise

    def _remove_leftovers(
        self, key: Key, wanted: ClusterResource, owner: Owner, folder: ClusterDirectory
    ) -> None:
        metadata = folder.read_metadata()
        if metadata is not None and metadata.owner != owner:
            raise targets.not_ours(
                f"cannot create {key}",
                wanted.full_name,
                f"it belongs to {targets.describe_owner(metadata.owner)} in the same state directory",
                "give this environment its own state directory (--state-dir)",
            )
        self._clear(wanted.name, owner, folder)

    def _clear(self, name: str, owner: Owner, folder: ClusterDirectory) -> None:
        status = self._client.status(_process_name(name))
        if status is not None:
            self._client.remove(_process_name(name), status.id, owner.environment_id, _GRACE_S)
        folder.remove()

    def _wait_until_ready(
        self,
        folder: ClusterDirectory,
        wanted: ClusterResource,
        status: ProcessStatus,
        progress: Progress,
        cancel: Cancel,
    ) -> ClusterApi:
        """Wait for the daemon's kubeconfig, store it, and return an API client once the cluster is ready."""
        config = self._wait_for_kubeconfig(folder, wanted, status, cancel).with_name(wanted.own_context)
        folder.write_file("kubeconfig", config.text())
        api = ClusterApi(config)
        readiness.wait(
            api,
            readiness.ReadinessGoal(wanted.name, 1),
            progress,
            cancel,
            alive=lambda: self._startup_failure(wanted.name, status),
            timeout_s=_START_S,
        )
        return api

    def _wait_for_kubeconfig(
        self, folder: ClusterDirectory, wanted: ClusterResource, status: ProcessStatus, cancel: Cancel
    ) -> kubeconfig.KubeContext:
        deadline, pause = time.monotonic() + _START_S, 0.005
        while True:
            try:
                return kubeconfig.read(folder.path / "data" / "admin.kubeconfig")
            except kubeconfig.InvalidKubeconfig as error:
                if failure := self._startup_failure(wanted.name, status):
                    raise failure from error
                if time.monotonic() > deadline:
                    raise _did_not_start(wanted.name, "it wrote no kubeconfig in time", ()) from error
            if cancel.wait(pause):
                raise readiness.interrupted(wanted.name)
            pause = min(0.05, pause * 1.5)

    def _startup_failure(self, name: str, started: ProcessStatus) -> ForgeError | None:
        """Return an error if the daemon has failed for good, or None while it may still start."""
        now = self._client.status(_process_name(name))
        if now is None or now.id != started.id:
            return _did_not_start(name, "its daemon was removed during the start", ())
        if now.phase in (ProcessPhase.RUNNING, ProcessPhase.STARTING) and now.restarts < _MAX_RESTARTS:
            return None
        lines = tuple(line.text for line in follow.read(self._client.log_folder(now.id), tail=20))
        why = next(
            (line for line in lines if line.strip()), now.detail or f"its daemon exited with {now.exit_code}"
        )
        return _did_not_start(name, why, lines)

    def start(
        self, target: ClusterTarget, wanted: ClusterResource, progress: Progress, cancel: Cancel
    ) -> None:
        metadata = target.metadata
        if metadata is None:
            raise _did_not_start(target.key.name, "its state directory is missing", ())
        if _answers_after_silence(target, progress, cancel):
            return
        # A restore that runs without forge.yaml knows no images, so it must keep the images.json of the last
        # `up`.
        if wanted.images:
            _write_images(target.folder, wanted)
        _admin_kubeconfig(target.folder).unlink(missing_ok=True)
        spec, scope = _spec(target.folder, wanted, metadata, self._supervisor), metadata.environment_id
        status = self._client.status(spec.name)
        progress("starting its daemon")
        if status is not None and status.phase in (ProcessPhase.RUNNING, ProcessPhase.STARTING):
            self._client.stop(spec.name, scope, _HUNG_GRACE_S)
        if status is None:
            status = self._client.create(spec, scope, _GRACE_S)
        else:
            status = self._client.start(spec, scope)
        api = self._wait_until_ready(target.folder, wanted, status, progress, cancel)
        _wait_for_pods(api, wanted.name, status.started_at or 0.0, progress, cancel)

    def stop(self, target: ClusterTarget) -> None:
        if target.metadata is not None and self._client.status(_process_name(target.key.name)) is not None:
            self._client.stop(_process_name(target.key.name), target.metadata.environment_id, _GRACE_S)

    def remove(self, target: ClusterTarget, owner: Owner | None) -> None:
        metadata = target.metadata
        if metadata is None:
            return
        if metadata.owner != owner:
            raise targets.not_ours(
                "cannot remove the cluster",
                target.full_name,
                f"it belongs to {targets.describe_owner(metadata.owner)}",
                "",
            )
        self._clear(target.key.name, metadata.owner, target.folder)
        if self._owns_supervisor:
            self._client.end()


def _wait_for_pods(api: ClusterApi, name: str, since: float, progress: Progress, cancel: Cancel) -> None:
    """Release a restarted cluster's stale Leases, and wait for its pods to become ready again.

    A pod that stays broken only causes a warning, because a later stack step may fix it.
    """
    started: dict[str, float] = {}
    with suppress(ApiUnreachable, WrongCluster):
        started = {node["metadata"]["name"]: since for node in api.get("/api/v1/nodes")[1]["items"]}
    pending = partial(restart.pending_pods, api, started)
    if missing := readiness.await_cluster(name, pending, _START_S, progress, cancel):
        progress(WarningNote(f"gave up waiting for {missing}"))


def update_images(state_dir: Path, wanted: ClusterResource) -> None:
    """Rewrite an embedded cluster's images.json, which maps each image to the command that replaces it.

    The daemon reads the file before it starts a container.
    """
    folder = ClusterDirectory(state_dir, wanted.name)
    if folder.read_metadata() is not None:
        _write_images(folder, wanted)


def _write_images(folder: ClusterDirectory, wanted: ClusterResource) -> None:
    text = json.dumps({name: list(argv) for name, argv in sorted(wanted.images.items())}, indent=1)
    file = folder.path / "images.json"
    if not file.exists() or file.read_text(encoding="utf-8") != text:
        folder.write_file(file.name, text.encode())


def _admin_kubeconfig(folder: ClusterDirectory) -> Path:
    """Return the path of the admin kubeconfig, which the daemon writes once it listens.

    A stale copy must therefore be deleted before a start.
    """
    return folder.path / "data" / "admin.kubeconfig"


def _process_name(name: str) -> str:
    """Return the process name of a cluster's daemon. The dot avoids clashes with service names."""
    return f"cluster.{name}"


def _addresses(wanted: ClusterResource) -> BlockLayout:
    if wanted.block is None:
        raise ValueError(f"embedded cluster {wanted.name} has no block of addresses")
    return block_layout(wanted.block)


def _free_port(address: str) -> int:
    """Return the port for an embedded API server: 6443, or a random one if that is taken on *address*.

    If *address* cannot be bound at all, the result is 6443 too.
    """
    for port in (PORT, 0):
        with socket.socket() as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                trial.bind((address, port))
            except OSError:
                continue
            return int(trial.getsockname()[1])
    return PORT


def _spec(
    folder: ClusterDirectory, wanted: ClusterResource, metadata: ClusterMetadata, supervisor: SupervisorPaths
) -> ProcessSpec:
    addresses = _addresses(wanted)
    argv = [sys.executable, "-P", "-m", "forge.embedded", "--name", wanted.full_name]
    argv += ["--dir", str(folder.path / "data"), "--listen", f"{addresses.api}:{metadata.port}"]
    argv += ["--pod-cidr", addresses.pods, "--service-cidr", addresses.services]
    argv += ["--images", str(folder.path / "images.json"), "--lab-services", str(supervisor.services)]
    base = environ.base(os.environ, str(Path(sys.executable).parent))
    return ProcessSpec(
        name=_process_name(wanted.name),
        argv=tuple(argv),
        root=str(folder.path / "process" / "root"),
        base={**base, "PYTHONPATH": str(Path(forge.__file__).parent.parent)},
        address=addresses.api,
        restart=ProcessRestartPolicy.ALWAYS,
        backoff=Backoff(first_s=0.05, cap_s=2.0),
        grace_s=_GRACE_S,
        labels={
            "kind": "cluster",
            "container": wanted.full_name,
            "environment": metadata.environment,
            "owner": metadata.environment_id,
            "fingerprint": metadata.fingerprint,
        },
    )


def _observe_one(target: ClusterTarget, status: ProcessStatus | None) -> Observed:
    metadata = target.metadata
    if metadata is None:
        raise ValueError(f"no metadata for {target.key}")
    if not metadata.made:
        return target.as_broken(metadata.owner, Detail(Mark.CREATION_UNFINISHED))
    if status is None:
        return target.as_stopped(metadata.owner, Detail(Mark.DAEMON_GONE))
    if status.phase not in (ProcessPhase.RUNNING, ProcessPhase.STARTING):
        return target.as_stopped(metadata.owner, reported(status.detail, otherwise=Mark.DAEMON_STOPPED))
    try:
        found = _read_marker(ClusterApi(kubeconfig.read(target.folder.kubeconfig)), status)
    except (ApiUnreachable, WrongCluster, kubeconfig.InvalidKubeconfig) as error:
        return target.as_stopped(metadata.owner, detail_of(Mark.UNREACHABLE, error))
    if found is None:
        detail = Detail(Mark.OWNER_MARKER_MISSING)
        return replace(target.observation(metadata.owner, Phase.RUNNING, detail), pid=status.pid)
    return Observed(
        target.key,
        found.owner,
        found.fingerprint,
        Phase.RUNNING,
        id=found.id,
        pid=status.pid,
        started_at=status.started_at,
        restarts=status.restarts,
        address=status.address,
    )


def _answers_after_silence(target: ClusterTarget, progress: Progress, cancel: Cancel) -> bool:
    """Return whether the cluster's API answers, waiting for a daemon that is only busy.

    A stopped daemon refuses the connection, which gives False at once.
    """

    is_gone = False

    def silence() -> str:
        nonlocal is_gone
        try:
            owner_marker.read(ClusterApi(kubeconfig.read(target.folder.kubeconfig)), _PROBE_TIMEOUT_S)
        except ApiUnreachable as error:
            if error.timed_out:
                raise
            is_gone = True
        except WrongCluster, kubeconfig.InvalidKubeconfig:
            is_gone = True
        return ""

    is_silent = readiness.await_cluster(target.key.name, silence, readiness.SILENCE_S, progress, cancel)
    return not (is_silent or is_gone)


def _read_marker(api: ClusterApi, status: ProcessStatus) -> owner_marker.OwnerMarker | None:
    """Read the ConfigMap that names the cluster's owner, or return None if the cluster has none.

    The request is retried for a few seconds if the daemon has just started. Raises ApiUnreachable or
    WrongCluster.
    """
    just_started = status.started_at is None or time.time() - status.started_at < _RECENT_START_S
    deadline = time.monotonic() + (_GRACE_S if just_started or status.phase is ProcessPhase.STARTING else 0.0)
    while True:
        try:
            return owner_marker.read(api, _PROBE_TIMEOUT_S)
        except ApiUnreachable as error:
            if error.timed_out or time.monotonic() >= deadline:
                raise
            time.sleep(0.05)


def _did_not_start(name: str, why: str, lines: Sequence[str]) -> OperationFailed:
    return OperationFailed(
        "FG0710",
        f"embedded cluster {name!r} did not start",
        why=why,
        hint="check the daemon's log below, then run `praxis-forge up` again",
        detail=tuple(lines),
    )


def unserved_resources(state_dir: Path, since: float) -> set[str]:
    """Return the resources that the lab's embedded clusters lack, and were asked for since a Unix time."""
    asked: set[str] = set()
    for name in cluster_names(state_dir):
        asked |= unserved_requests.asked_since(ClusterDirectory(state_dir, name).path / "data", since)
    return asked
