"""The last release's mesh upgrades one site at a time and then moves from pins to a CA, and no site is dropped."""

import asyncio
from functools import partial

import pytest

from grid.kube.api import GRID_NETWORK, GRID_SITE
from tests.grid.kit.three_cluster_grid import EAST, REGIONS, WEST, declare, grid
from tests.kit import release
from tests.kit.eventually import becomes

pytestmark = pytest.mark.slow

# The default suspicion timeout, which a change of leader must fit in.
SWIM = {"probeInterval": "300ms", "suspicionTimeout": "10s"}


@pytest.mark.long
async def test_no_site_is_dropped(tmp_path):
    old = {"PYTHONPATH": str(release.source(release.NEWEST)), "PYTHONSAFEPATH": "1"}
    offered = []
    async with grid(tmp_path, swim_port=7950) as mesh:
        sites = (mesh.east, mesh.control, mesh.west)

        async def new_providers_arrive():
            names = [f"p{len(offered) + n}" for n in range(2)]
            for site, name in zip((mesh.east, mesh.west), names, strict=True):
                await site.provide(name)
            await becomes(mesh.told, sorted([*offered, *(f"gateway-{name}" for name in names)]))
            offered.extend(f"gateway-{name}" for name in names)

        async def watch():
            while True:
                expected = set(offered)
                assert expected <= set(await mesh.told())
                assert [await mesh.control.phase(name) for name in (EAST, WEST)] == ["Active"] * 2
                await asyncio.sleep(0.05)

        async def roll(site):
            """Replace the operator as a Deployment does: the new replica starts first."""
            before, after = site.operator, await site.start()
            await becomes(after.is_leader, False)
            await before.stop()
            await becomes(after.is_leader, True)

        async def trust_the_ca(site):
            trust = {"caBundle": (site.tls / "ca.crt").read_text(), "domain": "grid.internal"}
            await declare(
                site.client, GRID_NETWORK, "production", {**site.wanted, "swim": SWIM, "trust": trust}
            )
            for name in REGIONS:
                path, patch = GRID_SITE.path("", name), {"spec": {"trust": None}}
                await site.client._call("PATCH", path, {}, patch, "application/merge-patch+json")

        for site in sites:
            await declare(site.client, GRID_NETWORK, "production", {**site.wanted, "swim": SWIM})
            await site.start(**old)
        await new_providers_arrive()
        async with asyncio.TaskGroup() as group:
            watcher = group.create_task(watch())
            for step in (roll, trust_the_ca):
                for site in sites:
                    await step(site)
                    await new_providers_arrive()
            watcher.cancel()
        for name in (EAST, WEST):
            await becomes(partial(mesh.control.condition, "StateSigned", name), ("True", "SignatureVerified"))
            assert not (await mesh.control.client.get(GRID_SITE, name))["spec"].get("trust")
