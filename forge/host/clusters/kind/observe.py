"""Determine which Forge environment owns a KIND cluster, and its phase, without changing anything.

The cluster's ConfigMap kube-system/forge-owner, the owner marker, decides. Without it, a cluster belongs to
this environment if its ID matches the stored one, or if the state directory records the cluster and its nodes
are on the environment's network.
"""

from collections.abc import Callable, Mapping, Sequence

from forge.host.clusters import owner_marker
from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.host.clusters.kind import faulted_nodes, nodes
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.targets import ClusterTarget
from forge.host.kube import kubeconfig
from forge.plan.details import Detail, Mark, detail_of, reported
from forge.plan.values import Observed, Owner, Phase
from praxis_frozen import Frozen

_MARKER_TIMEOUT_S = 10.0  # a busy API server must not look stopped; a stopped one refuses at once


class KindObserver(Frozen):
    """Determines the owner and phase of one KIND cluster.

    Attributes:
        present: The cluster's node containers.
        networks: Returns the owner of each Forge network, as `nodes.owners` does.
    """

    environment: Owner | None
    target: ClusterTarget
    present: Sequence[Node]
    networks: Callable[[], Mapping[str, Owner]]

    def observe(self) -> Observed:
        try:
            config = kubeconfig.read(self.target.folder.kubeconfig)
        except kubeconfig.InvalidKubeconfig:
            return self._without_kubeconfig()
        halted = faulted_nodes.halted(self.target.folder)
        expected = [node for node in self.present if node.name not in halted]
        ended = [f"{node.name} is {node.state}" for node in expected if not node.running]
        if ended:
            return self._as_stopped(detail_of(Mark.NODES_DOWN, ", ".join(ended)))
        try:
            found = self._marker(ClusterApi(config.with_server(nodes.server(self.present) or config.server)))
        except ApiUnreachable as error:
            return self._as_stopped(detail_of(Mark.UNREACHABLE, error))
        except WrongCluster as error:
            return self.target.observation(self._network_owner(), Phase.RUNNING, reported(str(error)))
        observed = self._from_marker(found)
        if observed.phase is Phase.RUNNING and nodes.server(self.present) not in (None, config.server):
            return self.target.as_stopped(
                observed.owner, detail_of(Mark.API_MOVED, nodes.server(self.present))
            )
        return observed

    def _from_marker(self, found: owner_marker.OwnerMarker | str | None) -> Observed:
        """Return the observed owner and phase of a cluster whose API server has answered.

        *found* is the content of the ConfigMap forge-owner, or the cluster's ID if that ConfigMap is missing.
        """
        target = self.target
        if isinstance(found, owner_marker.OwnerMarker):
            metadata = target.metadata
            if metadata is not None and not metadata.made and metadata.owner == found.owner:
                return target.as_broken(found.owner, Detail(Mark.CREATION_UNFINISHED))
            return Observed(target.key, found.owner, found.fingerprint, Phase.RUNNING, id=found.id)
        if target.was_created and target.metadata is not None and target.metadata.id == found:
            return target.observation(target.metadata.owner, Phase.RUNNING, Detail(Mark.OWNER_MARKER_MISSING))
        return target.as_broken(self._network_owner(), Detail(Mark.CREATION_UNFINISHED))

    def _marker(self, api: ClusterApi) -> owner_marker.OwnerMarker | str | None:
        return owner_marker.read(api, _MARKER_TIMEOUT_S) or owner_marker.uid(api)

    def _as_stopped(self, detail: Detail) -> Observed:
        return self.target.as_stopped(self._network_owner(), detail)

    def _without_kubeconfig(self) -> Observed:
        """Observe a cluster for which Forge has no usable kubeconfig.

        Someone else's cluster is reported as RUNNING. This environment's is STOPPED, or BROKEN if its
        creation never finished.
        """
        owner = self._network_owner()
        if owner is None or self.target.metadata is None or owner != self.target.metadata.owner:
            return self.target.observation(owner, Phase.RUNNING, Detail(Mark.FOREIGN))
        if self.target.was_created:
            return self.target.as_stopped(owner, Detail(Mark.KUBECONFIG_MISSING))
        return self.target.as_broken(owner, Detail(Mark.CREATION_UNFINISHED))

    def _network_owner(self) -> Owner | None:
        """Return the Forge environment that owns the container network of the cluster's nodes, or None.

        The current environment counts as the owner only if its state directory also records the cluster.
        """
        owner = nodes.owner_of(self.present, self.networks())
        return owner if owner != self.environment or self.target.is_recorded else None
