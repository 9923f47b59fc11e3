"""Only the leader's Pod has the mesh label."""

from pathlib import Path

from grid.kube.api import POD, ResourceKind
from grid.kube.client import KubeClient
from grid.mesh.leader_label import LABEL_MESH, LeaderLabel
from tests.grid.kit.embedded_api import SYSTEM, embedded_api, prepare

ACCOUNT = ResourceKind("ServiceAccount", "", "v1", "serviceaccounts", namespaced=True)


async def pod(client: KubeClient, name: str) -> None:
    spec = {"containers": [{"name": "main", "image": "server:1"}]}
    metadata = {"name": name, "namespace": SYSTEM, "labels": {"app": "grid-operator"}}
    document = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    await client._call("POST", POD.path(SYSTEM), {"fieldManager": "kubelet"}, document)


async def marked(client: KubeClient) -> list[str]:
    pods = (await client.list(POD, SYSTEM)).items
    assert all(each["metadata"]["labels"]["app"] == "grid-operator" for each in pods)
    return [str(each["metadata"]["name"]) for each in pods if LABEL_MESH in each["metadata"]["labels"]]


async def test_a_new_leader_takes_the_label_from_its_predecessor(tmp_path: Path) -> None:
    async with embedded_api(tmp_path) as api:
        await prepare(api.client)
        await api.client.apply(ACCOUNT, {"metadata": {"name": "default", "namespace": SYSTEM}})
        for name in ("a", "b", "c"):
            await pod(api.client, name)
        for name in ("a", "b", "b", "a"):
            await LeaderLabel(api.client, SYSTEM, name).ensure()
            assert await marked(api.client) == [name]
        await LeaderLabel(api.client, SYSTEM, "").ensure()
        assert await marked(api.client) == ["a"], "a process outside a cluster marks nobody"
