"""Today's operator works with the last release's CRDs, which Helm never upgrades."""

import asyncio
import contextlib
import time
from dataclasses import replace

import pytest
import yaml

from grid.contract.names import LABEL_AUTO_DISCOVER
from grid.kube.api import GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, KubeError
from grid.kube.client import connect
from grid.kube.leader_election import LeaderElector, LeaseTiming
from grid.mesh.model import Membership, SiteMember, SiteMetadata
from grid.reconcile.observe.metrics_scraper import session
from grid.reconcile.operator import assemble
from grid.reconcile.settings import OperatorSettings
from grid.seal.grant import Grant
from tests.e2e.kit.grid_labs import brought_up, released_copy
from tests.grid.kit.embedded_api import CRD, CRDS, NAMESPACE, SYSTEM, embedded_api
from tests.grid.kit.observed_states import capacity
from tests.grid.kit.resources import gateway, network, provider, site
from tests.grid.reconcile.null_mesh import NullMesh
from tests.kind import fetch
from tests.kit import release
from tests.kit.eventually import soon
from tests.real.control_plane import started

pytestmark = pytest.mark.slow

PEER = "provider-east"


class OnePeer(NullMesh):
    """A mesh in which the test says what one other site gossips."""

    member = SiteMember(Membership.ALIVE, 0.0, facts=SiteMetadata("provider"))

    def members(self):
        return {("production", PEER): self.member}

    def capacities(self):
        return (capacity(PEER),)


class Operator:
    """A running reconcile loop, and the writes that it has tried."""

    def __init__(self, loop):
        self.loop = loop
        self.writes = []
        loop.applier.on_result = lambda *result: self.writes.append(result)

    @property
    def peer(self):
        return next((one for one in self.loop.observer.sites if one.metadata.name == PEER), None)

    def hears(self, **changes):
        self.loop.mesh.member = replace(self.loop.mesh.member, **changes)

    async def comes_to_rest(self):
        def has_nothing_to_write():
            return self.loop.last is not None and not self.loop.last.actions

        await soon(has_nothing_to_write, "a reconcile without writes")


@contextlib.asynccontextmanager
async def running(kube, folder):
    await kube.apply(NAMESPACE, {"metadata": {"name": SYSTEM}})
    for kind, made in (
        (GRID_NETWORK, network("production", gateway("here"))),
        (GRID_SITE, site("here")),
        (INFERENCE_PROVIDER, provider(endpoint="http://127.0.0.1:1")),
    ):
        metadata = {"name": made["metadata"]["name"], "labels": {LABEL_AUTO_DISCOVER: "true"}}
        await kube.apply(kind, {"metadata": metadata, "spec": made["spec"]})
    woken = asyncio.Event()
    timing = LeaseTiming(60, 50, 1)
    settings = OperatorSettings("here", SYSTEM, "one", "127.0.0.1", 1, folder, timing, 0.05)
    elector = LeaderElector(
        kube, SYSTEM, "grid-operator", "one", time.monotonic, time.time, timing, woken.set
    )
    async with session() as http, asyncio.TaskGroup() as group:
        loop = assemble(settings, kube, http, elector, woken, OnePeer())
        loop.tick_s = 0.05
        tasks = [group.create_task(elector.run()), group.create_task(loop.run())]
        try:
            yield Operator(loop)
        finally:
            for task in tasks:
                task.cancel()


async def join_and_change(operator):
    await soon(lambda: operator.peer, "the GridSite")
    operator.hears(address="127.0.0.1:1")
    await soon(lambda: operator.peer.endpoint, "its address")
    operator.hears(address="127.0.0.1:2")
    await soon(lambda: operator.peer.endpoint.address == "127.0.0.1:2", "its new address")
    operator.hears(grant=Grant("eu", labels=(("tier", "gold"),)))
    await soon(lambda: operator.peer.spec.region == "eu", "its grant")
    assert operator.peer.metadata.labels["tier"] == "gold"


async def leave(operator):
    operator.hears(state=Membership.LEFT)
    await soon(lambda: operator.peer is None, "its removal")


async def whole_life(operator, kube):
    await join_and_change(operator)
    await operator.comes_to_rest()
    assert (await kube.get(GRID_SITE, PEER))["status"]["phase"] == "Connecting"
    assert (await kube.get(GRID_NETWORK, "production"))["status"]["overlayStatus"]
    await leave(operator)
    await operator.comes_to_rest()
    assert [verb for verb, outcome in operator.writes if outcome != "done" and verb != "Emit"] == []


def released_crds():
    return release.source(release.NEWEST) / "grid/deploy/crds"


@contextlib.asynccontextmanager
async def embedded_client(folder, crds):
    async with embedded_api(folder) as api:
        for file in crds.glob("*.yaml"):
            await api.client.apply(CRD, yaml.load(file.read_text(), yaml.CSafeLoader))
        yield api.client


async def test_a_site_joins_changes_and_leaves_and_the_writes_stop(tmp_path):
    async with embedded_client(tmp_path, released_crds()) as kube, running(kube, tmp_path) as operator:
        await whole_life(operator, kube)


async def test_a_site_is_maintained_while_no_status_can_be_written(tmp_path):
    class WithoutStatus:
        def __getattr__(self, name):
            return getattr(kube, name)

        async def apply(self, kind, document, subresource=""):
            if subresource:
                raise KubeError(403, "Forbidden", retry_after_s=600)
            return await kube.apply(kind, document)

    async with embedded_client(tmp_path, CRDS) as kube, running(WithoutStatus(), tmp_path) as operator:
        await join_and_change(operator)
        await leave(operator)


@pytest.mark.long
@pytest.mark.apiserver
async def test_the_released_and_then_the_current_crds_on_a_real_api_server(tmp_path_factory):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("crds")
    with started(folder) as cluster:

        def install(crds):
            cluster.run("kubectl", "apply", "--server-side", f"-f{crds}")
            cluster.run(
                "kubectl", "wait", "--for=jsonpath={.status.conditions[1].status}=True", "crd", "--all"
            )

        install(released_crds())
        kube = await connect("", str(cluster.kubeconfig))
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(kube.close)
            operator = await stack.enter_async_context(running(kube, folder))
            await whole_life(operator, kube)

            await asyncio.to_thread(install, CRDS)
            operator.loop.mesh.member = OnePeer.member
            await whole_life(operator, kube)


@pytest.mark.long
@pytest.mark.slow
def test_a_released_grid_lab_comes_up_from_nothing(tmp_path):
    with brought_up(released_copy(tmp_path, release.NEWEST), "embedded") as lab:
        assert lab.edge_status().ready
