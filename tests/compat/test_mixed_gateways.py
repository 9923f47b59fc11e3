"""A released gateway on either side of the hop, with an overlay that has ceilings."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.two_hops import TwoHops
from tests.kit import release
from tests.kit.backends import OK
from tests.kit.eventually import soon
from tests.kit.overlays import candidate
from tests.kit.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.long]


class MixedHops(TwoHops):
    """Runs the gateway called *old* from the release in *source*."""

    def __init__(self, folder, source, old):
        super().__init__(folder)
        self.source, self.old = source, old

    async def _run(self, name, config, follow):
        if name != self.old:
            return await super()._run(name, config, follow)
        port, admin = free_port(), free_port()
        config["listeners"][0]["address"] = f"127.0.0.1:{port}"
        config["admin"] = {"address": f"127.0.0.1:{admin}"}
        gateway = self.enter_context(
            gateway_process(write(self.folder / name, json.dumps(config)), admin, self.source)
        )
        assert "praxis_queue_length" not in gateway.admin.get("/metrics").text
        return SimpleNamespace(port=lambda: port)


@pytest.mark.parametrize("version", ["0.1.0", "0.2.0"])
@pytest.mark.parametrize(
    ("old", "spread", "at_once"), [("edge", "round_robin", 3), ("site-0", "least_request", 1)]
)
async def test_a_burst_over_the_ceiling_is_served(tmp_path, version, old, spread, at_once):
    gate = asyncio.Event()

    async def held(_, wire):
        await gate.wait()
        await wire.send(OK)

    source = release.source(version)
    async with MixedHops(tmp_path, source, old) as hops, asyncio.TaskGroup() as group:
        server = await hops.add_provider(held)
        listed = candidate("site-0", cluster="site-0", max_concurrency=1, load_percent=50)
        await hops.start_edge(candidates=[listed], route={"spread": spread})
        tasks = [group.create_task(hops.post()) for _ in range(3)]
        await soon(lambda: len(server.received) == at_once, "the backend is busy")
        if old != "edge":
            await soon(lambda: hops.edge.process.metrics.queued.value == 2, "the others wait")
        gate.set()
        assert [(await task).status for task in tasks] == [200] * 3
    assert not [name for each in server.received for name in each.fields if b"x-ai-routing" in name]
