"""The operator leaves alone what others declared with server-side or client-side apply."""

import asyncio
import json
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import pytest

from grid.contract.names import LABEL_AUTO_DISCOVERED, LABEL_MANAGED_BY
from grid.crd.site import read_site
from grid.kube.api import CONFIG_MAP, GRID_SITE
from grid.kube.client import connect
from grid.mesh.peer_store import PeerStore
from grid.reconcile.actions import WriteOverlay
from grid.reconcile.apply.applier import ActionApplier
from grid.reconcile.decide.discovery import site_removals, site_writes
from grid.swim.node import NodeCheckpoint
from tests.grid.kit.embedded_api import SYSTEM, embedded_api, prepare
from tests.grid.reconcile.apply.test_applier import Nobody
from tests.grid.reconcile.decide.test_discovery import ALIVE, LEFT, OPEN, world
from tests.real.grid_api import real_api

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]
MOVED = replace(ALIVE, address="10.0.0.10:8443")


@dataclass
class Cluster:
    """`admin` and `kubeconfig` are a person's. `operator` has the operator's rights on a real server."""

    admin: object
    kubeconfig: object
    operator: object

    async def declare(self, flags, labels=None, **spec):
        document = {
            "apiVersion": GRID_SITE.api_version,
            "kind": "GridSite",
            "metadata": {"name": "new", **({"labels": labels} if labels else {})},
            "spec": {"gridNetworkRef": "production", **spec},
        }
        await self.kubectl("apply", "--validate=false", *flags, "-f-", stdin=json.dumps(document))

    async def kubectl(self, *arguments, stdin=""):
        options = f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.kubeconfig.parent}/cache"
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
        process = await asyncio.create_subprocess_exec("kubectl", *options, *arguments, **pipes)
        _, errors = await process.communicate(stdin.encode())
        assert process.returncode == 0, errors

    async def decide(self, member=ALIVE):
        sites = tuple(map(read_site, (await self.operator.list(GRID_SITE)).items))
        observed = replace(world(member=member, labels=OPEN), sites=sites)
        return [*site_writes(observed), *site_removals(observed, 0)]

    async def apply(self, actions):
        """Return the outcome of each action."""
        outcomes = []
        applier = ActionApplier(
            self.operator, Nobody(), "one", time.time, lambda: 0, lambda _, outcome: outcomes.append(outcome)
        )
        await applier.apply(actions)
        return outcomes

    async def reconcile(self, member=ALIVE):
        """Reconcile once, check that it converged, and return the site."""
        assert "failed" not in await self.apply(await self.decide(member))
        assert await self.decide(member) == []
        return await self.admin.get(GRID_SITE, "new")

    async def address(self, member=ALIVE):
        return (await self.reconcile(member))["spec"]["gatewayEndpoint"]["address"]


@pytest.fixture(params=["embedded", pytest.param("real", marks=pytest.mark.apiserver)])
def real(request):
    return request.getfixturevalue("grid_control_plane") if request.param == "real" else None


@pytest.fixture
async def cluster(tmp_path, real):
    async with AsyncExitStack() as stack:
        api = await stack.enter_async_context(real_api(real) if real else embedded_api(tmp_path))
        if not real:
            await prepare(api.client)
        operator = await connect("", str(api.kubeconfig))
        stack.push_async_callback(operator.close)
        yield Cluster(api.client, real.kubeconfig if real else api.kubeconfig, operator)


@pytest.mark.parametrize("flags", [["--server-side"], []], ids=["server-side", "client-side"])
async def test_a_declared_field_is_kept_until_it_is_handed_back(cluster, flags):
    await cluster.declare(flags, gatewayEndpoint={"address": "east.example:443"})
    endpoint = (await cluster.reconcile())["spec"]["gatewayEndpoint"]
    assert (endpoint["address"], endpoint["tls"]["serverName"]) == ("east.example:443", "new.grid.internal")

    await cluster.declare(flags)
    assert await cluster.address() == ALIVE.address
    assert await cluster.address(MOVED) == MOVED.address

    # Declaring the value that is already there counts too, and a later change needs no force.
    await cluster.declare(flags, gatewayEndpoint={"address": MOVED.address})
    assert await cluster.address() == MOVED.address
    await cluster.declare(flags, gatewayEndpoint={"address": "west.example:443"})
    assert await cluster.address() == "west.example:443"


@pytest.mark.parametrize(
    "flags", [["--server-side", "--force-conflicts"], []], ids=["server-side", "client-side"]
)
async def test_an_adopted_site_keeps_its_fields_and_outlives_its_member(cluster, flags):
    assert (await cluster.reconcile())["metadata"]["labels"][LABEL_AUTO_DISCOVERED] == "true"
    removal = await cluster.decide(LEFT.members["production", "new"])
    await cluster.declare(flags, {LABEL_MANAGED_BY: "Helm"}, region="mine")
    assert await cluster.apply(removal) == ["failed"]
    site = await cluster.reconcile(MOVED)
    assert (site["metadata"]["labels"][LABEL_MANAGED_BY], site["spec"]["region"]) == ("Helm", "mine")
    assert (site["spec"]["zone"], site["spec"]["gatewayEndpoint"]["address"]) == ("1a", MOVED.address)
    assert await cluster.decide(LEFT.members["production", "new"]) == []


async def test_a_write_that_was_decided_before_a_change_fails(cluster):
    creation = await cluster.decide()
    await cluster.declare([], region="mine")
    assert await cluster.apply(creation) == ["failed"]
    update = await cluster.decide()
    await cluster.declare([], gatewayEndpoint={"address": "east.example:443"})
    assert await cluster.apply(update) == ["failed"]
    await cluster.admin.delete(GRID_SITE, "new")
    assert await cluster.apply(update) == ["failed"]
    await cluster.reconcile()
    assert await cluster.apply(await cluster.decide(LEFT.members["production", "new"])) == ["done"]


async def test_configmaps_keep_the_data_of_others(cluster):
    names = "grid-overlay-n-g", "grid-mesh-n"
    for name in names:
        await cluster.kubectl(
            "create", "configmap", name, "-n", SYSTEM, "--from-literal=grid-config.json=mine"
        )
    overlay = WriteOverlay(SYSTEM, names[0], "n", "g", ("n", "uid"), 1, "sha256:00", "{}")
    assert await cluster.apply([overlay]) == ["failed"]
    store = PeerStore(cluster.operator, SYSTEM, names[1], ("n", "uid"))
    await store.save(NodeCheckpoint(7, {}, ()), 1.0)
    assert (await store.load()).incarnation == 7
    for name in names:
        stored = await cluster.admin.get(CONFIG_MAP, name, SYSTEM)
        assert (stored["data"]["grid-config.json"], stored["metadata"].get("ownerReferences")) == (
            "mine",
            None,
        )
        await cluster.admin.delete(CONFIG_MAP, name, SYSTEM)
    assert await cluster.apply([overlay]) == ["done"]
    await store.save(NodeCheckpoint(8, {}, ()), 60.0)
