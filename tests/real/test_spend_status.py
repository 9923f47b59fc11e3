"""A real API server stores a site's spend, even where it cannot store what a recovery needs."""

import pytest

from grid.crd.network import read_network
from grid.kube.api import GRID_NETWORK
from grid.kube.client import connect
from grid.reconcile.actions import WriteStatus
from grid.reconcile.apply.statuses import StatusWriter
from tests.grid.kit.embedded_api import CRDS
from tests.grid.kit.three_cluster_grid import declare
from tests.grid.reconcile.spend_mesh import Mesh
from tests.kind import fetch
from tests.kit import release
from tests.real.control_plane import started

pytestmark = pytest.mark.apiserver


@pytest.fixture
def ledger():
    mesh = Mesh("monthly")
    mesh.spend("a", 1)
    mesh.spend("b", 2)
    mesh.run()
    return mesh.sites["a"].stored


@pytest.fixture
def cluster(tmp_path_factory):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    with started(tmp_path_factory.mktemp("spend")) as cluster:
        yield cluster


async def stored(cluster, crds, ledgers):
    """Write each ledger in turn, and return what the API server then holds."""
    cluster.run("kubectl", "apply", "--server-side", f"-f{crds}")
    cluster.run("kubectl", "wait", "--for=jsonpath={.status.conditions[1].status}=True", "crd", "--all")
    client = await connect("", str(cluster.kubeconfig))
    writer = StatusWriter()
    found = []
    try:
        await declare(client, GRID_NETWORK, "production", {})
        for ledger in ledgers:
            status = {"spendLedger": ledger.model_dump(mode="json", by_alias=True, exclude_none=True)}
            await writer.write(client, WriteStatus("GridNetwork", "production", status))
            found.append(read_network(await client.get(GRID_NETWORK, "production")).status.spend_ledger)
    finally:
        await client.close()
    return found


def padded(ledger, size):
    recovery = ledger.recovery.model_copy(update={"tenants_hash": "x" * size})
    return ledger.model_copy(update={"recovery": recovery})


@pytest.mark.long
async def test_the_crds_of_0_3_0_store_the_totals(cluster, ledger, caplog):
    crds = release.source("0.3.0") / "grid/deploy/crds"
    found = await stored(cluster, crds, [ledger, ledger])
    assert found == [ledger.model_copy(update={"recovery": None})] * 2
    assert caplog.text.count("apply the current CRDs") == 1


@pytest.mark.filterwarnings("ignore:Sending a large body:ResourceWarning")
async def test_a_ledger_is_stored_whole_unless_it_is_too_large(cluster, ledger):
    # Beyond the limits of etcd, of its client and of the API server.
    oversized = [padded(ledger, size) for size in (1_700_000, 2_500_000, 3_200_000)]
    found = await stored(cluster, CRDS, [*oversized, ledger])
    assert found == [*[ledger.model_copy(update={"recovery": None})] * 3, ledger]
