"""A provider in one cluster reaches another cluster's overlay through gossip."""

import asyncio
import contextlib
import itertools
import random
import signal
import socket
import threading
import time
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import httpx
import pytest
import pytest_asyncio

from grid.kube.api import GRID_NETWORK, GRID_SITE
from tests.grid.kit.operators import overlay_of
from tests.grid.kit.three_cluster_grid import (
    CONTROL,
    EAST,
    EDGE,
    KEY,
    WEST,
    ClusterSite,
    Grid,
    declare,
    grid,
    pins,
    seal,
)
from tests.kit import simulators
from tests.kit.eventually import becomes

pytestmark = [pytest.mark.slow, pytest.mark.long]


async def start_all(made: Grid) -> Grid:
    """Start the operators and wait until the edge's overlay has one provider each from east and west.

    The sites' statuses are written beside the overlay, so wait for them too. A new leader routes to a site
    that is not stored as Active only after it has verified that site itself.
    """
    await asyncio.gather(made.east.start(), made.west.start(), made.control.start())
    await made.east.provide("east-a")
    await made.west.provide("west-a")
    await becomes(made.told, ["gateway-east-a", "gateway-west-a"])
    for site in (EAST, WEST):
        await becomes(partial(made.control.phase, site), "Active")
    return made


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[Grid]:
    async with grid(tmp_path) as made:
        yield await start_all(made)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def module_grid(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Grid]:
    async with grid(tmp_path_factory.mktemp("grid"), swim_port=7947) as made:
        yield await start_all(made)


@pytest_asyncio.fixture(loop_scope="module")
async def shared(module_grid: Grid) -> Grid:
    """Like `three`, for tests that leave all operators and gateways running and connected."""
    made = module_grid
    for site, provider in ((made.east, "east-a"), (made.west, "west-a")):
        for name in site.providers - {provider}:
            await site.remove_provider(name)
        await site.provide(provider)
    for site in (made.east, made.west, made.control):
        await becomes(site.members, dict.fromkeys({EAST, WEST, CONTROL} - {site.name}, "alive"))
    await becomes(made.told, ["gateway-east-a", "gateway-west-a"])
    return made


@pytest.mark.asyncio(loop_scope="module")
async def test_edge_control_follows_providers_added_and_removed_in_west(shared: Grid) -> None:
    await becomes(lambda: shared.control.phase(WEST), "Active")
    await becomes(lambda: shared.control.phase(CONTROL), "Active")

    async def exports(series):
        return series in (await shared.control.operator.get("/metrics")).text

    await becomes(lambda: exports('grid_mesh_members{network="production",state="alive"} 2.0'), expected=True)
    await becomes(lambda: exports('grid_mesh_agreed_age_seconds{network="production"}'), expected=True)
    found = await shared.control.client.get(GRID_SITE, WEST)
    assert found["spec"]["gatewayEndpoint"]["tls"]["serverName"] == "provider-west.grid.internal"
    await shared.west.provide("west-b")
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a", "gateway-west-b"])
    await shared.west.provide("west-b", trafficPolicy={"drain": "existingOnly"})
    await becomes(shared.told, ["=gateway-west-b", "gateway-east-a", "gateway-west-a"])
    await shared.west.remove_provider("west-b")
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a"])


@pytest.mark.asyncio(loop_scope="module")
async def test_deleting_the_network_leaves_the_mesh_but_shutdown_does_not(shared: Grid) -> None:
    assert shared.east.operator is not None
    assert await shared.east.operator.stop() == 0
    assert (await shared.control.members())[EAST] in {"alive", "suspect"}
    await shared.east.start()
    await shared.west.client.delete(GRID_NETWORK, "production")
    await becomes(shared.told, ["gateway-east-a"])
    await becomes(shared.control.members, {EAST: "alive", WEST: "left"})
    await becomes(lambda: shared.control.phase(WEST), "Left")
    await declare(shared.west.client, GRID_NETWORK, "production", shared.west.wanted)
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a"])


@pytest.mark.asyncio(loop_scope="module")
async def test_pressure_measured_in_west_closes_its_provider_in_the_overlay(shared: Grid) -> None:
    async with simulators.running(pool="west-m") as simulator:
        endpoint = f"http://127.0.0.1:{simulator.port}"
        await shared.west.provide(
            "west-m",
            endpoint=endpoint,
            metricsConfig={"queueCapacity": 64},
            healthCheck={"interval": "200ms"},
        )
        await becomes(shared.told, ["gateway-east-a", "gateway-west-a", "gateway-west-m"])
        await press(simulator.admin_port, 64)
        await becomes(shared.told, ["=gateway-west-m", "gateway-east-a", "gateway-west-a"])
        await press(simulator.admin_port, None)
        await becomes(shared.told, ["gateway-east-a", "gateway-west-a", "gateway-west-m"])
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a"])


async def press(port: int, queue: int | None) -> None:
    """Set or clear a simulator's queue depth override."""
    async with httpx.AsyncClient(trust_env=False) as http:
        url = f"http://127.0.0.1:{port}/load"
        answer = await (http.delete(url) if queue is None else http.put(url, json={"queue": queue}))
        assert answer.is_success


@pytest.mark.asyncio(loop_scope="module")
async def test_a_restarted_operator_keeps_its_routes_until_its_address_is_announced(shared: Grid) -> None:
    """The peers send nothing to the control site's address, and west removes its provider meanwhile."""
    control, both = shared.control, ["gateway-east-a", "gateway-west-a"]
    assert control.operator is not None
    await control.operator.stop()
    for site in (shared.east, shared.west):
        await site.sever([control.address])
    await shared.west.remove_provider("west-a")
    await control.start()

    async def mesh_condition() -> tuple[str, str]:
        condition = await control.condition("MeshRunning")
        assert await shared.told() == both
        return condition

    await becomes(mesh_condition, ("False", "NobodyAnswers"))  # the start-up grace has ended by then
    revision = int(await shared.revision())
    await shared.east.sever([])
    await becomes(shared.told, ["gateway-east-a"])
    assert int(await shared.revision()) == revision + 1, "east stayed open throughout"
    await shared.west.sever([])


@pytest.mark.asyncio(loop_scope="module")
async def test_a_partition_closes_the_far_side_to_new_work_and_heals_to_one_state(shared: Grid) -> None:
    await shared.control.sever([shared.west.address])
    await shared.west.sever([shared.control.address])
    await shared.east.sever([shared.west.address])
    await becomes(shared.told, ["=gateway-west-a", "gateway-east-a"])
    await shared.west.provide("west-during")

    async def lives() -> bool:
        """On a busy machine the leader may have lost its Lease, and then does not know the member at all."""
        return (await shared.control.members()).get(WEST) == "alive"

    await becomes(lives, False)
    assert await shared.told() == ["=gateway-west-a", "gateway-east-a"], "the last state is kept"
    for site in (shared.control, shared.west, shared.east):
        await site.sever([])
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a", "gateway-west-during"])
    for site in (shared.control, shared.west, shared.east):
        others = {EAST, WEST, CONTROL} - {site.name}
        await becomes(site.members, dict.fromkeys(sorted(others), "alive"))


@pytest.mark.asyncio(loop_scope="module")
async def test_a_paused_operator_rejoins_when_resumed(shared: Grid) -> None:
    assert shared.west.operator is not None
    shared.west.operator.process.send_signal(signal.SIGSTOP)
    await becomes(shared.told, ["=gateway-west-a", "gateway-east-a"])
    shared.west.operator.process.send_signal(signal.SIGCONT)
    await becomes(shared.told, ["gateway-east-a", "gateway-west-a"])
    await becomes(shared.west.members, {EAST: "alive", CONTROL: "alive"})


async def incarnation(site: ClusterSite) -> int:
    """Return the site's incarnation, which grows on each join or refutation; 0 if it is not a member."""
    assert site.operator is not None
    shown = (await site.operator.get("/status")).json()["mesh"]
    return int(shown[0]["incarnation"]) if shown else 0


async def dead_to(site: ClusterSite, other: str) -> bool:
    return (await site.members()).get(other) == "dead"


def storm(address: str, stop: threading.Event) -> None:
    """Send random datagrams and open idle or malformed connections until stopped."""
    host, port = address.split(":")
    chance = random.Random(7)
    with contextlib.ExitStack() as stack, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for number in itertools.count():
            if stop.is_set():
                return
            sender.sendto(b"GRID\x01" + chance.randbytes(chance.randrange(1, 1500)), (host, int(port)))
            if number % 50 == 0 and number < 5_000:
                one = stack.enter_context(socket.create_connection((host, int(port)), 10))
                with contextlib.suppress(OSError):
                    one.sendall(chance.randbytes(chance.randrange(0, 64)))
                time.sleep(0.001)


@pytest.mark.asyncio(loop_scope="module")
async def test_a_flood_on_the_gossip_port_does_not_block_gossip(shared: Grid) -> None:
    stop = threading.Event()
    storming = asyncio.get_running_loop().run_in_executor(None, storm, shared.west.address, stop)
    try:
        for number in range(5):
            await shared.west.provide(f"west-{number}")
            await becomes(
                shared.told,
                ["gateway-east-a", *(f"gateway-west-{n}" for n in range(number + 1)), "gateway-west-a"],
            )
    finally:
        stop.set()
        await storming
    # A full receive buffer can drop a ping, and the suspicion that follows must be refuted.
    assert set((await shared.control.members()).values()) <= {"alive", "suspect"}
    await becomes(shared.control.members, {EAST: "alive", WEST: "alive"})


async def test_the_key_rotates_in_three_clusters_under_traffic(three: Grid) -> None:
    """Each step rolls through the clusters in turn, with no suspicions and no authentication drops."""
    sites, other = (three.east, three.west, three.control), bytes(range(32, 64))
    refused, suspected = (
        'grid_mesh_datagrams{outcome="not_authentic"}',
        'grid_mesh_events{event="suspicions"',
    )
    before = [(await counted(site, refused), await counted(site, suspected)) for site in sites]
    for number, keys in enumerate(((KEY, other), (other, KEY), (other, b""))):
        for site in sites:
            await seal(site.client, *keys)
        for site in sites:
            await becomes(partial(rekeyed, site), number + 1)
        await three.west.provide(f"west-{number}")
        await becomes(
            three.told,
            ["gateway-east-a", *(f"gateway-west-{n}" for n in range(number + 1)), "gateway-west-a"],
        )
    assert [(await counted(site, refused), await counted(site, suspected)) for site in sites] == before


async def counted(site: ClusterSite, series: str) -> float:
    assert site.operator is not None
    lines = (await site.operator.get("/metrics")).text.splitlines()
    return next(float(line.rpartition(" ")[2]) for line in lines if line.startswith(series))


async def rekeyed(site: ClusterSite) -> float:
    return await counted(site, 'grid_mesh_events{event="rekeyed",network="production"}')


async def test_an_operator_restart_removes_no_routes(three: Grid) -> None:
    before = await overlay_of(three.control.api, EDGE)
    assert before is not None
    assert three.control.operator is not None
    await three.control.operator.kill()
    again = await three.control.start()
    await becomes(again.is_leader, True)

    async def knows() -> dict[str, str]:
        assert await three.told() == ["gateway-east-a", "gateway-west-a"]
        return await three.control.members()

    await becomes(knows, {EAST: "alive", WEST: "alive"})
    await three.west.provide("west-b")
    await becomes(three.told, ["gateway-east-a", "gateway-west-a", "gateway-west-b"])
    after = await overlay_of(three.control.api, EDGE)
    assert after is not None
    assert after.revision == (before.revision or 0) + 1, "nothing but west-b was news"


async def test_routes_survive_a_restart_of_all_operators_with_one_late(three: Grid) -> None:
    await asyncio.gather(
        *(site.operator.stop() for site in (three.control, three.east, three.west) if site.operator)
    )
    await three.east.provide("east-b")
    await asyncio.gather(three.control.start(), three.east.start())
    await becomes(three.told, ["gateway-east-a", "gateway-east-b", "gateway-west-a"])
    await three.doors[WEST].aclose()
    await becomes(three.told, ["gateway-east-a", "gateway-east-b"])


async def test_a_site_nobody_declared_is_found_and_trusted_only_once_it_is_pinned(tmp_path: Path) -> None:
    async with grid(tmp_path, declared=False) as made:
        await asyncio.gather(made.east.start(), made.west.start(), made.control.start())
        await made.west.provide("west-a")
        await becomes(lambda: made.control.phase(WEST), "Connecting")
        found = await made.control.client.get(GRID_SITE, WEST)
        assert found["spec"]["region"] == "eu-west"
        assert found["spec"]["gatewayEndpoint"]["tls"]["serverName"] == "provider-west.grid.internal"
        assert await made.told() == []
        await declare(
            made.control.client,
            GRID_SITE,
            WEST,
            {"gridNetworkRef": "production", "trust": pins(made.east.leaf)},
        )
        await becomes(lambda: made.control.condition("Ready", WEST), ("False", "PinMismatch"))
        assert await made.told() == []
        await declare(
            made.control.client,
            GRID_SITE,
            WEST,
            {"gridNetworkRef": "production", "trust": pins(made.west.leaf)},
        )
        await becomes(lambda: made.control.phase(WEST), "Active")
        await becomes(made.told, ["gateway-west-a"])
        await becomes(lambda: made.control.certificate(WEST), made.west.leaf.certificate.read_text())


async def test_a_malformed_key_is_reported_and_the_site_does_not_join(tmp_path: Path) -> None:
    async with grid(tmp_path) as made:
        await seal(made.west.client, b"too short")
        await asyncio.gather(made.east.start(), made.west.start(), made.control.start())
        await becomes(lambda: made.west.condition("MeshRunning"), ("False", "SwimKeyMalformed"))
        await becomes(lambda: made.control.condition("MeshRunning"), ("True", "Running"))
        await becomes(made.control.members, {EAST: "alive"})


async def test_a_lost_site_gets_no_traffic(three: Grid) -> None:
    assert three.west.operator is not None
    await three.doors[WEST].aclose()
    await three.west.operator.kill()
    await becomes(three.told, ["gateway-east-a"])
    await becomes(three.control.members, {EAST: "alive", WEST: "dead"})
    await becomes(lambda: three.control.phase(WEST), "Unreachable")


async def test_a_site_with_a_lost_operator_and_live_gateway_keeps_sessions_for_a_while(
    three: Grid,
) -> None:
    assert three.west.operator is not None
    await three.west.operator.kill()
    await becomes(three.told, ["=gateway-west-a", "gateway-east-a"])
    await declare(three.control.client, GRID_NETWORK, "production", three.control.network_spec(ttl_s=1))
    await becomes(three.told, ["gateway-east-a"])
    await three.west.start()
    await becomes(three.told, ["gateway-east-a", "gateway-west-a"])
    await becomes(three.control.members, {EAST: "alive", WEST: "alive"})


async def test_a_leader_paused_past_its_lease_removes_no_routes(three: Grid) -> None:
    """With no other candidate, it regains the Lease and rejoins the mesh."""
    assert three.control.operator is not None
    await three.control.operator.kill()
    leader = await three.control.start(GRID_LEASE_S="2")
    await becomes(leader.is_leader, True)
    await becomes(three.control.members, {EAST: "alive", WEST: "alive"})
    before = await incarnation(three.control)
    leader.process.send_signal(signal.SIGSTOP)
    await becomes(lambda: dead_to(three.west, CONTROL), True)
    leader.process.send_signal(signal.SIGCONT)

    async def knows() -> tuple[bool, dict[str, str]]:
        assert await three.told() == ["gateway-east-a", "gateway-west-a"]
        return await incarnation(three.control) > before, await three.control.members()

    await becomes(knows, (True, {EAST: "alive", WEST: "alive"}))


async def test_two_operators_killed_together_rejoin(three: Grid) -> None:
    assert three.west.operator is not None
    assert three.east.operator is not None
    await asyncio.gather(three.west.operator.kill(), three.east.operator.kill())
    await becomes(three.told, ["=gateway-east-a", "=gateway-west-a"])
    await asyncio.gather(three.west.start(), three.east.start())
    await becomes(three.told, ["gateway-east-a", "gateway-west-a"])
