"""A mesh of the last release's operators keeps working while they are upgraded one by one."""

from functools import partial

import pytest

from tests.grid.kit.three_cluster_grid import EAST, WEST, grid
from tests.kit import release
from tests.kit.eventually import becomes

pytestmark = pytest.mark.slow


async def test_a_rolling_upgrade(tmp_path):
    old = {"PYTHONPATH": str(release.source(release.NEWEST)), "PYTHONSAFEPATH": "1"}
    offered = []
    async with grid(tmp_path, swim_port=7948) as mesh:

        async def new_providers_arrive():
            for site in (mesh.east, mesh.west):
                await site.provide(name := f"p{len(offered)}")
                offered.append(f"gateway-{name}")
            await becomes(mesh.told, offered)

        async def restart(site, **env):
            await site.operator.stop()
            await site.start(**env)

        async def signature(site):
            return (await mesh.control.condition("StateSigned", site))[1]

        for site in (mesh.east, mesh.west, mesh.control):
            await site.start(**old)
        await new_providers_arrive()
        await restart(mesh.east)
        await new_providers_arrive()
        await restart(mesh.control)
        await new_providers_arrive()
        await becomes(partial(signature, EAST), "SignatureVerified")
        await becomes(partial(signature, WEST), "SignatureVerified")
