"""A KIND cluster whose API server is slow is still running."""

import asyncio
import json

import pytest

from forge.host.clusters.kind.observe import KindObserver
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import ClusterTarget
from forge.host.kube.kubeconfig import KubeContext
from forge.plan.values import Key, Owner, Phase
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow


async def test_a_busy_api_server_is_not_taken_for_a_stopped_one(tmp_path):
    async def slowly(_, wire):
        await asyncio.sleep(2.5)
        marker = {"data": {"environment": "other", "environment-id": "e1"}}
        await wire.send(response(200, body=json.dumps(marker).encode()))

    async with backend(slowly) as server:
        folder = ClusterDirectory(tmp_path, "east")
        folder.kubeconfig.parent.mkdir(parents=True)
        context = KubeContext("east", {"server": f"http://127.0.0.1:{server.port}"}, {})
        folder.kubeconfig.write_bytes(context.text())
        target = ClusterTarget(Key("cluster", "east"), "east", "kind", folder, None, is_recorded=False)
        observed = await asyncio.to_thread(KindObserver(None, target, (), dict).observe)
    assert (observed.owner, observed.phase) == (Owner("other", "e1"), Phase.RUNNING)
