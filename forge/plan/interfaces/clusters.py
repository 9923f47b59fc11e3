"""Interfaces for managing clusters, their images and their load balancers."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import ObjectRef
from forge.plan.resources import (
    BalancerResource,
    ClusterResource,
    Driver,
    ImageResource,
)
from forge.plan.values import Key, Observed, Owner, Recorded


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    """How a cluster is reached. kubeconfig: Forge's own file for it (0600). context: the one in it.
    server: URL from this machine; network_server: URL from the lab network (pods and services of
    other clusters). ca: PEM."""

    kubeconfig: Path
    context: str
    server: str
    network_server: str
    ca: bytes


class Clusters(Protocol):
    """Makes and finds clusters, by their driver. Owned means: recorded and marked, never by name."""

    def observe(
        self, owner: Owner, wanted: Mapping[Key, ClusterResource], recorded: Mapping[Key, Recorded]
    ) -> Mapping[Key, Observed]:
        """Clusters that are wanted or recorded, as they are now. A cluster of ours whose API does not
        answer is BROKEN or STOPPED with the reason; a foreign one has no owner, or another's; id is
        the uid of its kube-system namespace. fingerprint: from its marker. Changes nothing. The
        whole takes well under a second when all answer."""
        ...

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        """Makes it, waits until it is ready, marks it (ConfigMap kube-system/forge-owner: owner and
        fingerprint); gives its id. A half-made one of ours goes first. Raises NotOurs for a foreign
        one of that name; when cancelled or failed nothing is left behind. For EXISTING: checks the
        context and that it is the cluster it was before; makes only the access file."""
        ...

    def start(self, observed: Observed, wanted: ClusterResource, progress: Progress, cancel: Cancel) -> None:
        """Starts a stopped one (its node containers, its daemon) and waits until it is ready."""
        ...

    def stop(self, key: Key, full_name: str) -> None:
        """Stops it without losing anything (`fault stop`)."""
        ...

    def remove(self, observed: Observed, full_name: str, cancel: Cancel) -> None:
        """Takes it away with its access file. One that is gone is a success; EXISTING stays. full_name:
        empty where the caller has the observation alone; then it is the one that was observed."""
        ...

    def access(self, name: str) -> ClusterAccess:
        """How a cluster that stands is reached. Raises OperationFailed where it does not."""
        ...

    def driver(self, name: str) -> Driver:
        """The driver that the cluster was created with."""
        ...

    def pause_pods(self, name: str, pods: Mapping[str, str]) -> None:
        """Freeze the containers of pods (pod uid -> node name). KIND clusters only."""
        ...

    def kill_pods(self, name: str, pods: Mapping[str, str]) -> None:
        """Send SIGKILL to the containers of pods, frozen or not, and wait until they exit. KIND only."""
        ...

    def update_images(self, wanted: ClusterResource) -> None:
        """Tells an embedded cluster what stands for which image. Nothing elsewhere."""
        ...


class Images(Protocol):
    """Builds images and brings them onto the nodes of clusters."""

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:
        """Builds it; gives its digest. Raises OperationFailed with the build's last lines."""
        ...

    def on_nodes(self, cluster: ClusterResource, references: Collection[str]) -> Mapping[str, str]:
        """reference -> id of the image, for those that every node has, and has alike: the one that the
        engine has under that reference, where it has one."""
        ...

    def load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        """Saves it once and streams it into all nodes of the clusters at once; gives its id once every
        node shows it. Nodes that have it already are skipped."""
        ...


class Balancers(Protocol):
    """Load balancers of clusters."""

    def install(
        self, wanted: BalancerResource, owner: Owner, kube: Kube, progress: Progress, cancel: Cancel
    ) -> tuple[ObjectRef, ...]:
        """Installs what gives Services their addresses (nothing in an embedded cluster), waits until
        its webhook answers, applies pool and announcement with retries; gives these two objects."""
        ...
