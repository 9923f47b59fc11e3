"""A topology travels from the operator's write through the API to a file or a pod."""

import asyncio

import pytest

from grid.contract.names import ANNOTATION_CONFIG_VERSION, LABEL_GATEWAY
from grid.contract.overlay import Scope
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, POD, KubeError
from grid.reconcile.actions import WriteTopology
from grid.reconcile.apply.topology import PodRefresher, apply_topology
from grid.sync.syncer import OverlaySource
from grid.sync.topology import TopologySyncer
from tests.grid.kit.embedded_api import SYSTEM, embedded_api, prepare
from tests.kit.eventually import soon
from tests.kit.topologies import backend, topology


@pytest.fixture
async def kube(tmp_path):
    async with embedded_api(tmp_path / "cluster") as api:
        await prepare(api.client)
        yield api.client


async def write(kube, data):
    network = await kube.apply(GRID_NETWORK, {"metadata": {"name": "production"}, "spec": {}})
    owner = ("production", network["metadata"]["uid"])
    return await apply_topology(
        kube, WriteTopology(SYSTEM, "t", "gw", owner, {"topology.json": data.decode()})
    )


async def test_the_file_follows_valid_topologies_and_is_repaired(kube, tmp_path):
    file, good = tmp_path / "topology.json", topology(backend())
    syncer = TopologySyncer(
        kube, OverlaySource(SYSTEM, "t", "topology.json", Scope("production", "", "")), file
    )
    await syncer.sync_once()
    assert "404" in syncer.problem
    async with asyncio.TaskGroup() as group:
        task = group.create_task(syncer.run())
        await write(kube, good)
        await soon(file.exists, "the file is written")
        for data, why in ((b"{", "truncated"), (topology(network="other"), "another network")):
            await write(kube, data)
            await soon(lambda why=why: why in syncer.problem, why)
            assert file.read_bytes() == good
        file.write_text("edited")
        await kube.delete(CONFIG_MAP, "t", SYSTEM)
        await soon(lambda: "missing" in syncer.problem and file.read_bytes() == good, "repaired")
        task.cancel()


async def test_a_users_configmap_is_never_overwritten(kube):
    await kube.create(CONFIG_MAP, {"metadata": {"name": "t", "namespace": SYSTEM}, "data": {"a": "b"}})
    with pytest.raises(KubeError, match="set configMapName"):
        await write(kube, topology())
    assert (await kube.get(CONFIG_MAP, "t", SYSTEM))["data"] == {"a": "b"}


async def test_only_the_gateways_pods_are_refreshed_three_times(kube):
    for name in ("gw", "other"):
        metadata = {"name": name, "namespace": SYSTEM, "labels": {LABEL_GATEWAY: name}}
        await kube.create(POD, {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": "i"}]}})
    refresher, versions = PodRefresher(), []
    refresher.schedule(await write(kube, topology()), 0)
    for now in (0, 1, 2, 10, 100):
        await refresher.refresh(kube, now)
        ours, other = (pod["metadata"].get("annotations") for pod in (await kube.list(POD, SYSTEM)).items)
        assert other is None
        versions.append(ours[ANNOTATION_CONFIG_VERSION])
    assert [versions.index(version) for version in versions] == [0, 0, 2, 3, 3]
