"""Use an existing cluster through a context of the user's kubeconfig, or of a file in the lab.

This driver changes nothing in the cluster. It stores a copy of the context and the cluster's ID, and rejects
a context that later points to another cluster, where Forge would prune the wrong objects. The exception is a
kubeconfig file that a stack step writes. It may point to a new cluster, because the lab itself recreates that
cluster.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from forge.errors import ForgeError, OperationFailed
from forge.host.clusters import targets
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import ClusterTarget
from forge.host.kube import kubeconfig
from forge.host.kube.kubeconfig import InvalidKubeconfig, KubeContext
from forge.plan.details import Detail, Mark, detail_of, reported
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.resources import ClusterResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.threads import parallel_map

type Identify = Callable[[ClusterAccess], str]
"""A function that returns a cluster's ID, or raises ForgeError."""


class ExistingClusters:
    """The driver for clusters with `driver: existing`, which Forge uses but never creates or deletes."""

    def __init__(self, state_dir: Path, identify: Identify) -> None:
        self._state_dir = state_dir
        self._identify = identify

    def observe(self, owner: Owner, clusters: Sequence[ClusterTarget]) -> dict[Key, Observed]:  # noqa: ARG002 - the metadata names the owner
        present = [target for target in clusters if target.metadata is not None]
        return {observation.key: observation for observation in parallel_map(self._observe_one, present)}

    def _observe_one(self, target: ClusterTarget) -> Observed:
        metadata = target.metadata
        if metadata is None:
            raise ValueError(f"no metadata for {target.key}")
        try:
            now = _read_context(metadata.context, metadata.source)
            if not metadata.made or now != kubeconfig.read(target.folder.kubeconfig):
                return _as_external(
                    target.as_stopped(metadata.owner, detail_of(Mark.CONTEXT_CHANGED, now.context))
                )
            identity = self._identify(access_of(target.folder, now, now.server, metadata.id))
        except InvalidKubeconfig as error:
            return _as_external(target.as_stopped(metadata.owner, reported(str(error))))
        except ForgeError as error:
            return _as_external(target.as_stopped(metadata.owner, _describe_failure(error)))
        if identity != metadata.id:
            why = detail_of(Mark.CONTEXT_REPOINTED, now.context)
            return _as_external(target.as_broken(metadata.owner, why))
        return _as_external(target.observation(metadata.owner, Phase.RUNNING, identity=identity))

    def create(self, key: Key, wanted: ClusterResource, owner: Owner, fingerprint: str) -> str:
        """Start using an existing cluster: store a copy of its kubeconfig context, and return its ID.

        Raises FG0708 for an unusable context. Raises FG0709 if the same context pointed to another cluster
        before, unless a stack step writes the kubeconfig.
        """
        folder = ClusterDirectory(self._state_dir, wanted.name)
        before = folder.read_metadata()
        if before is not None and before.owner != owner:
            raise targets.not_ours(
                f"cannot use {key}",
                wanted.full_name,
                f"it belongs to {targets.describe_owner(before.owner)} in the same state directory",
                "give this environment its own state directory (--state-dir)",
            )
        origin = (wanted.context or "", wanted.kubeconfig or "")
        known = (
            before.id if before and (before.context, before.source) == origin and not wanted.is_late else ""
        )
        identity = self._copy_context(folder, wanted, known)
        metadata = targets.initial_metadata(wanted, owner, fingerprint)
        server = kubeconfig.read(folder.kubeconfig).server
        folder.write(targets.mark_created(metadata, identity, server))
        return identity

    def start(self, target: ClusterTarget, wanted: ClusterResource) -> None:
        """Refresh Forge's copy of the cluster's kubeconfig context.

        Raises FG0708 for an unusable context, and FG0709 if the context points to another cluster.
        """
        metadata = target.metadata
        if metadata is None:
            raise _unusable_context(wanted.context or "", "Forge has no record of this cluster")
        self._copy_context(target.folder, wanted, metadata.id)
        server = kubeconfig.read(target.folder.kubeconfig).server
        target.folder.write(replace(metadata, network_server=server))

    def _copy_context(self, folder: ClusterDirectory, wanted: ClusterResource, known: str) -> str:
        """Verify and store the kubeconfig context, and return the cluster's ID.

        Raises FG0709 if *known*, the expected ID, is set and differs. A failure keeps the previous copy.
        """
        context = wanted.context or ""
        try:
            config = _read_context(context, wanted.kubeconfig)
        except InvalidKubeconfig as error:
            raise _unusable_context(context or "current-context", str(error)) from error
        trial = folder.write_file("kubeconfig.trial", config.text())
        try:
            access = replace(access_of(folder, config, config.server, known), kubeconfig=trial)
            identity = self._identify(access)
            if known and identity != known:
                raise _different_cluster(wanted.name, config.context)
            trial.replace(folder.kubeconfig)
        finally:
            trial.unlink(missing_ok=True)
            if folder.read_metadata() is None and not folder.kubeconfig.exists():
                folder.remove()
        return identity

    def stop(self, target: ClusterTarget) -> None:
        raise OperationFailed(
            "FG0707",
            f"cannot stop cluster {target.key.name!r}",
            why="Forge does not start or stop clusters with `driver: existing`",
            changed=False,
        )

    def remove(self, target: ClusterTarget) -> None:
        """Delete Forge's local files about the cluster. The cluster itself is left alone."""
        target.folder.remove()


def _read_context(context: str, file: str | None) -> KubeContext:
    return kubeconfig.read(Path(file), context) if file else kubeconfig.extract(context, os.environ)


def access_of(
    folder: ClusterDirectory, config: KubeContext, network_server: str, identity: str = ""
) -> ClusterAccess:
    return ClusterAccess(
        folder.kubeconfig, config.context, config.server, network_server, config.ca, identity
    )


def _describe_failure(error: ForgeError) -> Detail:
    if error.code in ("FG0741", "FG0751", "FG0753"):
        return reported(f"{error.what}: {error.why}")
    return detail_of(Mark.UNREACHABLE, error.why or error.what)


def _as_external(found: Observed) -> Observed:
    return replace(found, kept=True)


def _unusable_context(context: str, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0708",
        f"the kubeconfig context {context!r} cannot be used",
        why=why,
        hint="see `kubectl config get-contexts`, set KUBECONFIG, or correct clusters[].context",
        changed=False,
    )


def _different_cluster(name: str, context: str) -> OperationFailed:
    return OperationFailed(
        "FG0709",
        f"cluster {name!r} has been replaced",
        why=f"context {context!r} points to a different cluster than when this environment first used it",
        hint="restore the context, or run `praxis-forge down` and `up` to use the new cluster",
        changed=False,
    )
