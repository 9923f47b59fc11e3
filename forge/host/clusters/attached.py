"""Connect to an attached kind cluster through the driver for existing clusters.

The credentials come from the cluster's own node, and never from the user's kubeconfig. A context there may
have the same name and lead to a remote cluster.
"""

from pathlib import Path
from threading import Event

from forge import atomic
from forge.errors import ForgeError
from forge.host.clusters.drivers import open_clusters
from forge.host.clusters.kind import foreign, nodes
from forge.host.engine import Engine, EngineError
from forge.host.kube import kubeconfig
from forge.plan.attached_lab import CLUSTER_FINGERPRINT
from forge.plan.attachment import Attachment
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key

_CREDENTIALS = "kind.kubeconfig"
_NODES = "kind.nodes"


def connect(state_dir: Path, engine: Engine, attachment: Attachment) -> bool:
    """Store the credentials of the kind cluster with the attachment's name, and return whether it is usable.

    The result is False if the cluster has no published API port, or if new credentials cannot be read or do
    not work yet. Credentials that were stored for the same node containers are not tested again. The user may
    have deleted the cluster and created it again, so new nodes get new credentials.
    """
    name = attachment.name
    present = nodes.named(engine, name)
    server = nodes.server(present)
    if server is None:
        return False
    identity = " ".join([server, *(node.id for node in present)]).encode()
    nodes_file = state_dir / _NODES
    if nodes_file.exists() and nodes_file.read_bytes() == identity:
        return True
    wanted = ClusterResource(
        name,
        name,
        Driver.EXISTING,
        context=f"kind-{name}",
        kubeconfig=str(state_dir / _CREDENTIALS),
        is_late=True,  # lets the driver accept a new cluster behind the same file
    )
    try:
        context = foreign.admin_context(engine, name, present).with_server(server)
        atomic.write(state_dir / _CREDENTIALS, context.text(), 0o600)
        clusters = open_clusters(attachment.runtime, state_dir)
        clusters.create(
            Key("cluster", name), wanted, attachment.owner, CLUSTER_FINGERPRINT, lambda _: None, Event()
        )
    # The node containers run before the cluster is usable: kind may still be creating it, or its API server
    # may be starting. Such a cluster counts as not running.
    except kubeconfig.InvalidKubeconfig, ValueError, EngineError, ForgeError:
        return False
    atomic.write(nodes_file, identity)
    return True
