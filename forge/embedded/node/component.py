"""Run the kubelet, workload controllers and Service proxy as one component of the cluster daemon."""

import asyncio
import hashlib
import ipaddress
import socket
import threading

from forge.embedded.api.controllers import runner
from forge.embedded.daemon import ClusterSettings, RunningCluster
from forge.embedded.lb.balancer import LoadBalancerController
from forge.embedded.lb.impairments import Links
from forge.embedded.lb.interface import NetworkInterface
from forge.embedded.lb.partition import RELOAD_SIGNAL, Partition
from forge.embedded.lb.proxy import ServiceProxy
from forge.embedded.node.controllers.deployments import DeploymentController
from forge.embedded.node.controllers.endpoints import EndpointSliceController
from forge.embedded.node.controllers.node_lifecycle import NodeLifecycleController
from forge.embedded.node.controllers.replicasets import ReplicaSetController
from forge.embedded.node.kubelet.manager import Kubelet, KubeletConfig
from forge.embedded.node.kubelet.pod_logs import PodLogs
from forge.embedded.node.names import ClusterNames
from forge.embedded.node.objects import ObjectClient
from forge.embedded.process.kernel import descriptors
from forge.embedded.process.network import pod_calls
from forge.embedded.process.network.lab_network import Network
from forge.embedded.process.supervisor import Supervisor
from forge.errors import OperationFailed


def check(settings: ClusterSettings) -> None:
    """Raise OperationFailed if a socket cannot be bound to the first address of the pod or service CIDR."""
    for cidr in (settings.pods, settings.services):
        address = str(ipaddress.ip_network(cidr)[1])
        try:
            with socket.socket() as probe:
                probe.bind((address, 0))
        except OSError as error:
            raise OperationFailed(
                "FG0515",
                f"cannot bind addresses in {cidr}",
                why=f"{address}: {error.strerror}",
                hint="choose a range inside 127.0.0.0/8, or pass --api-only",
                changed=False,
            ) from error


async def run(running: RunningCluster) -> None:
    """Run the node until cancelled. Raises OSError if its directory is unusable."""
    settings, cluster = running.settings, running.cluster
    descriptors.raise_limit()
    folder = settings.folder.resolve() / "node"
    folder.mkdir(mode=0o700, exist_ok=True)
    folder.chmod(0o700)  # it holds Secret volumes
    names = ClusterNames(ObjectClient(cluster, "dns"), settings.lab_services)
    network = Network(names.visible_to, pod_calls=pod_calls.PodCalls(folder.parent / pod_calls.FOLDER))
    supervisor = Supervisor(folder / "processes", _scope(running), network)
    site = KubeletConfig(
        cluster=cluster,
        signer=running.auth.signer,
        folder=folder,
        name=settings.name,
        cidr=settings.pods,
        images=settings.images.resolve() if settings.images else None,
        url=running.url,
    )
    kubelet = Kubelet(site, supervisor)
    running.dispatcher.logs = PodLogs(supervisor)
    interface = NetworkInterface(settings.interface) if settings.interface else None
    loop, partition = asyncio.get_running_loop(), Partition(settings.folder.resolve())
    links = Links(partition.folder)
    proxy = ServiceProxy(cluster, loop, kubelet.deps.address, settings.pool, interface, partition, links)
    proxy.reload_network()
    # Python allows signal handlers only in the main thread.
    if threading.current_thread() is threading.main_thread():
        loop.add_signal_handler(RELOAD_SIGNAL, proxy.reload_network)
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(kubelet.run())
            group.create_task(
                runner.run(
                    cluster,
                    (
                        DeploymentController(cluster),
                        ReplicaSetController(cluster),
                        EndpointSliceController(cluster),
                        NodeLifecycleController(cluster),
                        LoadBalancerController(cluster, settings.pool),
                        proxy,
                    ),
                )
            )
    finally:
        proxy.close()


def _scope(running: RunningCluster) -> str:
    """Return the id that tells this cluster's processes from those of other clusters.

    It includes a hash of the directory, because cluster names need not be unique.
    """
    location = str(running.settings.folder.resolve())
    return f"{running.settings.name}.{hashlib.sha256(location.encode()).hexdigest()[:12]}"
