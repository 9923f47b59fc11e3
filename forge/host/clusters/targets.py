"""List the clusters that the drivers must observe or change.

They come from forge.yaml, the lab's state file, and the clusters' folders in the state directory.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from forge.errors import NotOurs, OperationFailed
from forge.host.clusters import state_files
from forge.host.clusters.state_files import ClusterDirectory, ClusterMetadata
from forge.plan.details import NO_DETAIL, Detail
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key, Observed, Owner, Phase, Recorded
from praxis_frozen import Frozen


class ClusterTarget(Frozen):
    """A cluster for a driver to observe or change: its name, its driver and its files in the state directory.

    `is_recorded` is true if the cluster is in the lab's state file or has stored metadata.
    """

    key: Key
    full_name: str
    driver: Driver
    folder: ClusterDirectory
    metadata: ClusterMetadata | None
    is_recorded: bool

    @property
    def was_created(self) -> bool:
        """Whether the metadata shows that a cluster of this name was fully created."""
        return self.metadata is not None and self.metadata.made and self.metadata.full_name == self.full_name

    def observation(
        self, owner: Owner | None, phase: Phase, detail: Detail = NO_DETAIL, identity: str = ""
    ) -> Observed:
        metadata = self.metadata
        known = metadata if metadata is not None and owner == metadata.owner else None
        return Observed(
            self.key,
            owner,
            None if known is None else known.fingerprint,
            phase,
            id=identity or ("" if known is None else known.id),
            detail=detail,
            needs_lab=known is not None and known.is_late,
        )

    def as_broken(self, owner: Owner | None, detail: Detail) -> Observed:
        """Return an observation of the cluster as BROKEN, which makes `up` replace it."""
        return self.observation(owner, Phase.BROKEN, detail)

    def as_stopped(self, owner: Owner | None, detail: Detail) -> Observed:
        """Report an unreachable cluster as STOPPED, or as BROKEN if it was never fully created."""
        if not self.was_created:
            return self.as_broken(owner, detail)
        return self.observation(owner, Phase.STOPPED, detail)


def collect(
    state_dir: Path,
    wanted: Mapping[Key, ClusterResource],
    recorded: Mapping[Key, Recorded],
    default: Driver,
) -> list[ClusterTarget]:
    """List the clusters that forge.yaml declares, that the state records, or that have stored metadata.

    *default* is the driver of a cluster that only the state records.
    """
    records = {key: record for key, record in recorded.items() if key.kind == "cluster"}
    keys = {*wanted, *records, *(Key("cluster", name) for name in state_files.cluster_names(state_dir))}
    targets = []
    for key in sorted(keys):
        directory = ClusterDirectory(state_dir, key.name)
        metadata = directory.read_metadata()
        name, driver = _name_and_driver(wanted.get(key), records.get(key), metadata, default)
        if name:
            targets.append(
                ClusterTarget(key, name, driver, directory, metadata, key in records or metadata is not None)
            )
    return targets


def _name_and_driver(
    wanted: ClusterResource | None, record: Recorded | None, metadata: ClusterMetadata | None, default: Driver
) -> tuple[str, Driver]:
    """Return a cluster's full name and driver, from its metadata, forge.yaml or the state, in that order.

    Stored metadata comes first, so that a cluster is still found after its name or driver was edited.
    """
    if metadata is not None:
        return metadata.full_name, metadata.driver
    if wanted is not None:
        return wanted.full_name, wanted.driver
    return (record.name if record is not None else ""), default


def initial_metadata(wanted: ClusterResource, owner: Owner, fingerprint: str) -> ClusterMetadata:
    """Return the metadata (about.json) to store before a cluster is created, which marks it unfinished."""
    return ClusterMetadata(
        wanted.driver,
        wanted.full_name,
        owner.environment,
        owner.environment_id,
        fingerprint,
        context=wanted.context or "",
        source=wanted.kubeconfig or "",
        is_late=wanted.is_late,
    )


def mark_created(metadata: ClusterMetadata, identity: str, network_server: str) -> ClusterMetadata:
    return replace(metadata, made=True, id=identity, network_server=network_server)


def not_ours(what: str, name: str, why: str, hint: str) -> NotOurs:
    return NotOurs(
        "FG0701",
        f"{what}: cluster {name!r} does not belong to this environment",
        why=why,
        hint=hint,
        changed=False,
    )


def nodes_missing(name: str) -> OperationFailed:
    return OperationFailed(
        "FG0706",
        f"cluster {name!r} is gone",
        why="the engine has none of the nodes that this lab created for it",
        hint="run `praxis-forge up` to recreate it",
        changed=False,
    )


def describe_owner(owner: Owner | None) -> str:
    return "no Forge environment" if owner is None else f"environment {owner.environment!r}"
