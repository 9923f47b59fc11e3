"""Start and stop one embedded cluster: its store, API server, controllers and optional components.

<dir>/admin.kubeconfig: administrator credentials
<dir>/pid, <dir>/log: the daemon's PID and log
<dir>/unserved/: the resources that clients have asked for in vain
<dir>/store.sqlite, <dir>/pki/: state that survives restarts

Components, such as the node, are coroutines that run alongside the server until it stops.
"""

import asyncio
import ipaddress
import logging
import sqlite3
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from forge import atomic
from forge.embedded import unserved_requests
from forge.embedded.api import kinds
from forge.embedded.api.auth import certs
from forge.embedded.api.auth.authn import TokenAuthenticator
from forge.embedded.api.auth.rbac import Authorizer
from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.auth.tokens import TokenSigner
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.controllers import bootstrap, runner
from forge.embedded.api.handlers.dispatch import Dispatcher
from forge.embedded.api.machinery import depth
from forge.embedded.api.server import ApiServer
from forge.embedded.api.storage.journal import Journal
from forge.embedded.api.storage.store import ObjectStore
from forge.errors import OperationFailed
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
POD_CIDR = "127.44.0.0/16"
SERVICE_CIDR = "127.96.0.0/16"


class ClusterSettings(Frozen):
    """Configuration of a cluster daemon.

    port: the API server's port; 0 picks a free one.
    pods, services: the CIDRs of pod addresses and of Services' cluster IPs.
    pool: load-balancer addresses, if any.
    images: a file that maps image references to argv.
    node: if true, the daemon runs pods and Service networking; if false, only the API.
    interface: the network interface for load-balancer addresses; empty for loopback.
    lab_services: the folder with the records of the lab's standalone services.
    """

    name: str
    folder: Path
    host: str = "127.0.0.1"
    port: int = 0
    pods: str = POD_CIDR
    services: str = SERVICE_CIDR
    pool: str = ""
    images: Path | None = None
    node: bool = True
    interface: str = ""
    lab_services: Path | None = None


class RunningCluster(Frozen):
    """A started cluster, as passed to components. `url` is the server address in the kubeconfig."""

    settings: ClusterSettings
    cluster: Cluster
    auth: AuthServices
    certificates: certs.Certificates
    url: str
    dispatcher: Dispatcher


type Component = Callable[[RunningCluster], Awaitable[None]]


async def serve(
    settings: ClusterSettings, components: Sequence[Component] = (), ready: asyncio.Event | None = None
) -> None:
    """Run the cluster until cancelled, setting *ready* once it is listening. Raises OperationFailed."""
    settings.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    kinds.load()
    depth.raise_recursion_limit()
    journal, store = _open_store(settings.folder / "store.sqlite")
    cluster = Cluster(store, name=settings.name, service_cidr=settings.services)
    names = ("localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc", settings.name)
    service = str(next(ipaddress.ip_network(settings.services).hosts()))
    hosts = tuple(dict.fromkeys(("127.0.0.1", settings.host, service, *names)))
    certificates = certs.ensure(settings.folder / "pki", hosts, cluster.clock())
    cluster.ca_pem = certificates.ca.read_text()
    signer = TokenSigner(certificates.token_key)
    auth = AuthServices(Authorizer(cluster.store), TokenAuthenticator(cluster, signer), signer)
    dispatcher = Dispatcher(cluster, auth, on_unserved=partial(unserved_requests.note, settings.folder))
    server = ApiServer(dispatcher, settings.host, settings.port, certs.server_context(certificates))
    try:
        host, port = await _listen(server, settings)
        cluster.address = f"{host}:{port}"
        url = f"https://{'127.0.0.1' if host == '0.0.0.0' else host}:{port}"  # noqa: S104 - compared, not bound
        running = RunningCluster(settings, cluster, auth, certificates, url, dispatcher)
        _prepare(running)
        await _run(running, components, ready)
    finally:
        await server.close()
        journal.close()


def _open_store(path: Path) -> tuple[Journal, ObjectStore]:
    try:
        journal = Journal(path)
        return journal, ObjectStore(journal)
    except (sqlite3.Error, OSError) as error:
        raise OperationFailed(
            "FG0516",
            f"cannot use the cluster's store {path}",
            why=str(error),
            hint="if it is corrupt, move it aside to start with an empty cluster, "
            "then apply its objects again",
            changed=False,
        ) from error


async def _listen(server: ApiServer, settings: ClusterSettings) -> tuple[str, int]:
    try:
        return await server.start()
    except OSError as error:
        raise OperationFailed(
            "FG0513",
            f"cannot listen on {settings.host}:{settings.port}",
            why=str(error),
            hint="choose another --listen address, or stop the process that is using this one",
            changed=False,
        ) from error


def _prepare(running: RunningCluster) -> None:
    fresh = running.cluster.store.version == 1
    bootstrap.ensure(running.cluster)
    for controller in kinds.controllers(running.cluster, running.auth):
        runner.step(controller)
    if fresh:
        # No client can have watched the bootstrap writes, so drop their history.
        running.cluster.store.compact()
    kubeconfig = certs.kubeconfig(running.settings.name, running.url, running.certificates)
    atomic.write(running.settings.folder / "admin.kubeconfig", kubeconfig.encode())


async def _run(running: RunningCluster, components: Sequence[Component], ready: asyncio.Event | None) -> None:
    log.info("cluster started", extra={"cluster": running.settings.name, "url": running.url})
    async with asyncio.TaskGroup() as group:
        group.create_task(runner.run(running.cluster, kinds.controllers(running.cluster, running.auth)))
        for component in components:
            group.create_task(_component(component, running))
        if ready is not None:
            ready.set()


async def _component(component: Component, running: RunningCluster) -> None:
    await component(running)
