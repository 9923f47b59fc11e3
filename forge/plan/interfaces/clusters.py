"""Interfaces for managing clusters, their images and their load balancers."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import Final, Protocol

from forge.plan.facts import ClusterAddresses
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.node_control import NodeControl
from forge.plan.interfaces.pod_network import PodNetwork
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import ObjectRef
from forge.plan.resources import (
    BalancerResource,
    ClusterResource,
    Driver,
    ImageResource,
    RegistryRoute,
    RoutesResource,
)
from forge.plan.restarts.live_update import ImageHistory
from forge.plan.restarts.patch_layer import LayerEntry
from forge.plan.values import Key, Observed, Owner, Recorded
from praxis_frozen import Frozen

NODE_IS_PAUSED: Final = "FG0796"
"""The code of the error for a fault that cannot be injected or undone on a paused node."""


class ClusterAccess(Frozen):
    """Connection details of a cluster.

    Attributes:
        kubeconfig, context: Forge's private kubeconfig file (0600) and the context in it.
        server: The API server's URL as seen from the host.
        network_server: The API server's URL as seen from the lab network.
        ca: The API server's CA certificate, as PEM.
        identity: The cluster's recorded id, if any.
    """

    kubeconfig: Path
    context: str
    server: str
    network_server: str
    ca: bytes
    identity: str = field(default="", compare=False)


class NodeAccess(Frozen):
    """A cluster's node, and the way to run commands on it.

    Attributes:
        exec_argv: The start of a command line. Append a command to run it on the node, with stdin.
    """

    name: str
    is_worker: bool
    exec_argv: tuple[str, ...]


class Clusters(Protocol):
    """Creates, observes, stops and deletes clusters of every driver, and injects faults into their nodes.

    A cluster's owner is read from the state record and from the ConfigMap kube-system/forge-owner, and never
    from the cluster's name.
    """

    def observe(
        self, owner: Owner, wanted: Mapping[Key, ClusterResource], recorded: Mapping[Key, Recorded]
    ) -> Mapping[Key, Observed]:
        """Return the live state of desired and recorded clusters, in under a second if all respond.

        An owned cluster with an unreachable API is BROKEN or STOPPED, with the reason. `id` is the UID of
        kube-system; owner and fingerprint come from the ConfigMap kube-system/forge-owner.
        """
        ...

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
        on_nodes_up: Callable[[], None] = ...,
    ) -> str:
        """Create the cluster, wait until it is ready and return its id.

        The ConfigMap kube-system/forge-owner marks its owner and fingerprint. A partly created cluster of
        this lab is deleted first; a foreign one raises NotOurs. Failure or cancellation leaves nothing
        behind. For EXISTING, only verify the context and cluster identity, and write the access file.

        For KIND, *on_nodes_up* is called once the nodes can take images, while Kubernetes still starts.
        """
        ...

    def start(self, observed: Observed, wanted: ClusterResource, progress: Progress, cancel: Cancel) -> None:
        """Start a stopped cluster's node containers or daemon and wait until it is ready."""
        ...

    def stop(self, key: Key, full_name: str) -> None:
        """Stop the cluster, keeping its data.

        An empty `full_name` means the name under which the cluster was observed.
        """
        ...

    def freeze(self, name: str) -> None:
        """Freeze all processes of a cluster in memory. Idempotent. Not for EXISTING."""
        ...

    def thaw(self, name: str, since: float) -> bool:
        """Unfreeze a cluster that was frozen at the Unix time *since*.

        Returns False if the cluster has ended or restarted in the meantime.
        """
        ...

    def await_thawed(self, name: str, since: float, progress: Progress, cancel: Cancel) -> None:
        """Wait until a cluster that was unfrozen is as ready as it was before `freeze`.

        *since* is the Unix time of the freeze. Raises Unhealthy FG0703 if the cluster does not recover.
        """
        ...

    def remove(self, observed: Observed, full_name: str, cancel: Cancel) -> None:
        """Delete the cluster, if present, and its access file. An EXISTING cluster is kept.

        An empty `full_name` means the name under which the cluster was observed.
        """
        ...

    def access(self, name: str) -> ClusterAccess:
        """Return a cluster's connection details. Raises OperationFailed if it is not up."""
        ...

    def driver(self, name: str) -> Driver:
        """The driver that the cluster was created with."""
        ...

    def nodes(self, name: str) -> tuple[NodeAccess, ...]:
        """A KIND cluster's nodes, control planes first."""
        ...

    def node_logs(self, name: str, tail: int) -> Mapping[str, str]:
        """The last lines of the logs of a KIND cluster's nodes, unmasked, by `NODE/FILE`. Needs no API."""
        ...

    def why_no_nodes(self, name: str) -> str:
        """Return why Forge cannot act on the nodes of an `existing` cluster, or "" if it can.

        Forge acts on the nodes only if they are provably kind's containers on the lab's container engine.
        """
        ...

    def pod_network(self, name: str) -> PodNetwork:
        """Return the interface for network faults between the pods of a KIND or existing cluster.

        Raises ForgeError if its nodes are out of reach.
        """
        ...

    def node_control(self, name: str) -> NodeControl:
        """Return the interface for faults on the nodes of a KIND or existing cluster.

        Raises ForgeError if its nodes are out of reach.
        """
        ...

    def pause_pods(self, name: str, pods: Mapping[str, str]) -> None:
        """Freeze the containers of pods (pod uid -> node name). Only on kind's nodes."""
        ...

    def kill_pods(self, name: str, pods: Mapping[str, str]) -> None:
        """SIGKILL the containers of pods, and wait for their exit. Only on kind's nodes."""
        ...

    def suspend_pods(self, name: str, pods: Mapping[str, str], *, suspended: bool) -> bool:
        """Send SIGSTOP or SIGCONT to every process of pods (pod uid -> node name).

        Return False if a pod's node has stopped or was deleted.
        """
        ...

    def set_partitioned(self, name: str, *, partitioned: bool) -> None:
        """Cut a cluster off from the rest of the lab, or reconnect it. Idempotent. Not for EXISTING."""
        ...

    def partition_has_met_traffic(self, name: str, since: float) -> bool:
        """Return True if the partition that cuts off a cluster has blocked any packet or connection so far.

        *since* is the Unix time at which the partition began.
        """
        ...

    def set_routes(self, name: str, wanted: RoutesResource | None) -> None:
        """Set the IP routes from a KIND cluster's running nodes to the other clusters of its flat network.

        None removes the routes. Idempotent.
        """
        ...

    def route_drift(self, wanted: RoutesResource) -> str:
        """Describe how the routes on a cluster's nodes differ from *wanted*, or return "" if they match."""
        ...

    def addresses(self, name: str) -> ClusterAddresses | None:
        """Return a cluster's API URL, lab network addresses and CA, or None while it is not up."""
        ...

    def node_server(self, name: str) -> str | None:
        """Return the API server's URL at the first control plane's IP address, or None without that node."""
        ...

    def update_context(self, wanted: ClusterResource) -> None:
        """Rename the context in a KIND or embedded cluster's private kubeconfig, if there is one yet."""
        ...

    def update_images(self, wanted: ClusterResource) -> None:
        """Update an embedded cluster's image-to-command mapping. Does nothing for other drivers."""
        ...


class Images(Protocol):
    """Build images and load them onto cluster nodes."""

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:
        """Build or live-update the image, and return its id. Raises OperationFailed with the build's log."""
        ...

    def begin_load(self, reference: str, cluster: ClusterResource, cancel: Cancel) -> None:
        """Start to load an image in the background. `load` waits for that, and repeats a failed one."""
        ...

    def next_layer(self, wanted: ImageResource, owner: Owner) -> Sequence[LayerEntry]:
        """Return the files that the next live update of an image will add as a layer.

        Raises NeedsBuild if only a full build can apply the changes.
        """
        ...

    def changed_inputs(self, wanted: ImageResource) -> Sequence[str]:
        """Return the image's build files that have changed since its last build, if they are known."""
        ...

    def digest_below(self, image_id: str, path: str, owner: Owner) -> str:
        """Return a digest of the files that an image has below a path. Raises OperationFailed."""
        ...

    def has_new_parent(self, wanted: ImageResource) -> bool:
        """Whether a parent (FROM) image of *wanted* has changed since the last full build of *wanted*."""
        ...

    def note_parents(self, wanted: ImageResource) -> None:
        """Record the current ids of an image's parent (FROM) images, unless some are recorded already.

        `has_new_parent` compares against these ids.
        """
        ...

    def history(self, reference: str) -> ImageHistory | None:
        """Return a live-updated image's versions since its last full build, or None if none are recorded."""
        ...

    def on_nodes(self, cluster: ClusterResource, references: Collection[str]) -> Mapping[str, str]:
        """Return the id of each of these images that is already up to date on all running nodes of a cluster.

        The result is keyed by image reference. All nodes must have the same version of the image, and so must
        the container engine, if it has the image.
        """
        ...

    def load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],
        progress: Progress,
        cancel: Cancel,
        via: RegistryRoute | None = None,
    ) -> str:
        """Send the image's missing layers to the nodes, in parallel, and return the image's id there."""
        ...

    def push(self, reference: str, destination: str, progress: Progress, cancel: Cancel) -> str:
        """Push the engine's image under the name *destination*, and return its id in the engine."""
        ...

    def set_mirrors(self, cluster: ClusterResource, hosts: Mapping[str, str], progress: Progress) -> None:
        """Configure containerd's registry mirrors on every node of a cluster.

        Writes a hosts.toml for each registry in *hosts*, and removes the others that Forge wrote earlier.
        """
        ...

    def cache_node_image(self, cluster: ClusterResource, progress: Progress, cancel: Cancel) -> str:
        """Save a node image that already contains the cluster's loaded images, and return its tag."""
        ...


class Balancers(Protocol):
    """Install load balancers in clusters."""

    def install(
        self, wanted: BalancerResource, owner: Owner, kube: Kube, progress: Progress, cancel: Cancel
    ) -> tuple[ObjectRef, ...]:
        """Install MetalLB (except on embedded clusters) and wait for its webhook.

        Then apply the address pool and L2 advertisement, with retries, and return those two objects.
        """
        ...
