"""Operator processes against an API server, with simulators and TLS."""

import asyncio
import contextlib
import hashlib
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from edge.simulator.process import SimulatorProcess
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, ResourceKind
from grid.sync.file import read
from tests.grid.kit.embedded_api import SYSTEM, EmbeddedApi, embedded_api, prepare
from tests.grid.kit.operators import DEADLINE_S, free_port, identity, operator, overlay_of, tls_gateway, told
from tests.grid.kit.resources import gateway
from tests.kit import simulators
from tests.kit.certs import Authority
from tests.kit.eventually import becomes
from tests.real.grid_api import real_api

pytestmark = pytest.mark.slow

EAST, WEST = "provider-east", "provider-west"
EDGES = ("edge-us-east", "edge-eu-west")
HERE, THERE = ["gateway-sim-a", "gateway-sim-b"], ["gateway-sim-c", "gateway-sim-d"]
NEAR_FIRST = {EDGES[0]: [HERE, THERE], EDGES[1]: [THERE, HERE]}
ADMISSION = {
    "pressure": {"minimumStateDuration": "300ms", "recoveryHoldDown": "500ms", "successThreshold": 2}
}


@dataclass
class Grid:
    """An API server with the grid's resources, and the servers that they describe."""

    api: EmbeddedApi
    tls: Path
    west: int
    ports: dict[str, int]
    restart: Callable[[], Awaitable[EmbeddedApi]]


async def apply(
    api: EmbeddedApi, kind: ResourceKind, name: str, spec: dict[str, Any], **metadata: Any
) -> None:
    await api.client.apply(kind, {"metadata": {"name": name, **metadata}, "spec": spec})


def fingerprint(der: bytes) -> dict[str, list[str]]:
    return {"canonicalFingerprints": [hashlib.sha256(der).hexdigest()]}


@pytest.fixture(
    params=[
        pytest.param("embedded", marks=pytest.mark.long),
        pytest.param("real", marks=pytest.mark.apiserver),
    ]
)
def real(request):
    return request.getfixturevalue("grid_control_plane") if request.param == "real" else None


@pytest.fixture
async def grid(tmp_path: Path, real) -> AsyncIterator[Grid]:
    """Two edges, provider-east (ours) with sim-a and sim-b, provider-west with sim-c and sim-d."""
    authority = Authority(tmp_path)
    ours, theirs = (authority.leaf(site, names=(f"{site}.grid.internal",)) for site in (EAST, WEST))
    tls = identity(tmp_path / "tls", authority, ours)
    async with contextlib.AsyncExitStack() as stack:
        cluster = await stack.enter_async_context(contextlib.AsyncExitStack())
        address = free_port()
        api = await cluster.enter_async_context(
            real_api(real) if real else embedded_api(tmp_path / "cluster", address)
        )
        west = await stack.enter_async_context(tls_gateway(authority, theirs))
        if not real:
            await prepare(api.client)
        ports = {name: free_port() for name in ("sim-a", "sim-b", "sim-c", "sim-d")}
        for edge, region in zip(EDGES, ("us-east", "eu-west"), strict=True):
            await apply(
                api, GRID_SITE, edge, {"gridNetworkRef": "production", "role": "edge", "region": region}
            )
        await apply(
            api,
            GRID_SITE,
            EAST,
            {"gridNetworkRef": "production", "region": "us-east", "trust": fingerprint(ours.der)},
        )
        endpoint = {"address": f"127.0.0.1:{west}", "tls": {"serverName": f"{WEST}.grid.internal"}}
        spec = {
            "gridNetworkRef": "production",
            "region": "eu-west",
            "trust": fingerprint(theirs.der),
            "gatewayEndpoint": endpoint,
        }
        await apply(api, GRID_SITE, WEST, spec, labels={"place": "west"})
        for name, port in ports.items():
            await apply(api, INFERENCE_PROVIDER, name, provider_spec(name, port))
        refs = [gateway(edge) for edge in EDGES]
        policy: dict[str, Any] = {
            "gatewayRefs": refs,
            "metricsRefreshInterval": "100ms",
            "admissionPolicy": ADMISSION,
        }
        await apply(api, GRID_NETWORK, "production", policy)

        async def restart() -> EmbeddedApi:
            if real:
                await asyncio.to_thread(real.restart_api)
                return api
            await cluster.aclose()
            return await cluster.enter_async_context(embedded_api(tmp_path / "cluster", address))

        yield Grid(api, tls, west, ports, restart)


def provider_spec(name: str, port: int) -> dict[str, Any]:
    far = {"siteSelector": {"matchLabels": {"place": "west"}}} if name in {"sim-c", "sim-d"} else {}
    return {
        "gridNetworkRef": "production",
        "providerKind": "self_hosted",
        "backendKind": "local",
        "endpoint": f"http://127.0.0.1:{port}",
        "models": [{"name": "shared-model"}],
        "routingClusterRef": f"gateway-{name}",
        "healthCheck": {"interval": "100ms", "timeout": "2s"},
        "metricsConfig": {"queueCapacity": 64},
        **far,
    }


@contextlib.asynccontextmanager
async def simulated(grid: Grid, *names: str) -> AsyncIterator[dict[str, SimulatorProcess]]:
    async with contextlib.AsyncExitStack() as stack:
        yield {
            name: await stack.enter_async_context(simulators.running(port=grid.ports[name], pool=name))
            for name in names
        }


async def press(simulator: SimulatorProcess, queue: int | None) -> None:
    """Set or clear a simulator's queue depth override."""
    async with httpx.AsyncClient(trust_env=False) as http:
        url = f"http://127.0.0.1:{simulator.admin_port}/load"
        answer = await (http.delete(url) if queue is None else http.put(url, json={"queue": queue}))
        assert answer.is_success


async def phase(grid: Grid, kind: ResourceKind, name: str) -> str:
    return str(((await grid.api.client.get(kind, name)).get("status") or {}).get("phase"))


async def tops(grid: Grid, edge: str) -> list[list[str]]:
    """Candidates in two halves: the nearer region's and the farther's, each sorted."""
    found = await told(grid.api, edge)
    return [sorted(found[:2]), sorted(found[2:])]


async def test_the_operator_renders_and_updates_overlays(grid: Grid) -> None:
    east, west = ["gateway-sim-a", "gateway-sim-b"], ["gateway-sim-c", "gateway-sim-d"]
    async with simulated(grid, "sim-b", "sim-c", "sim-d"), operator(grid.api, grid.tls, EAST) as first:
        async with simulated(grid, "sim-a") as near:
            await becomes(lambda: tops(grid, EDGES[0]), [east, west], DEADLINE_S)
            await becomes(lambda: tops(grid, EDGES[1]), [west, east], DEADLINE_S)
            await becomes(lambda: phase(grid, GRID_NETWORK, "production"), "Active", DEADLINE_S)
            await becomes(lambda: phase(grid, GRID_SITE, WEST), "Active", DEADLINE_S)
            await becomes(lambda: phase(grid, INFERENCE_PROVIDER, "sim-a"), "Available", DEADLINE_S)

            await press(near["sim-a"], 64)
            await becomes(lambda: told_last(grid), "=gateway-sim-a", DEADLINE_S)
            await press(near["sim-a"], None)
            await becomes(lambda: tops(grid, EDGES[0]), [east, west], DEADLINE_S)

        await becomes(lambda: clusters(grid), ["gateway-sim-b", *west], DEADLINE_S)
        await becomes(lambda: phase(grid, INFERENCE_PROVIDER, "sim-a"), "Unavailable", DEADLINE_S)
        assert "refused, provider_unavailable" in await first.explain("production", EDGES[0])

        before = await overlay_of(grid.api, EDGES[0])
        await first.kill()
        async with operator(grid.api, grid.tls, EAST) as second:
            await becomes(second.is_leader, True, DEADLINE_S)
            async with simulated(grid, "sim-a"):
                await becomes(lambda: tops(grid, EDGES[0]), [east, west], DEADLINE_S)
            after = await overlay_of(grid.api, EDGES[0])
            assert before is not None
            assert after is not None
            assert (after.revision or 0) > (before.revision or 0)
            assert await second.stop() == 0


async def told_last(grid: Grid) -> str:
    return ((await told(grid.api, EDGES[0])) or [""])[-1]


async def clusters(grid: Grid) -> list[str]:
    return sorted(await told(grid.api, EDGES[0]))


@pytest.mark.long
async def test_a_restart_rewrites_nothing(grid: Grid) -> None:
    async with simulated(grid, *grid.ports):
        async with operator(grid.api, grid.tls, EAST) as first:
            await becomes(
                lambda: tops(grid, EDGES[0]),
                [["gateway-sim-a", "gateway-sim-b"], ["gateway-sim-c", "gateway-sim-d"]],
                DEADLINE_S,
            )
            await becomes(lambda: phase(grid, GRID_NETWORK, "production"), "Active", DEADLINE_S)
            await quiet(grid)
            await becomes(lambda: status_names_the_stored_version(grid), True, DEADLINE_S)
            await first.kill()
        before = await versions(grid)
        async with operator(grid.api, grid.tls, EAST) as second:
            await becomes(second.is_leader, True, DEADLINE_S)
            await becomes(lambda: turned(second, 3), True, DEADLINE_S)
            assert await versions(grid) == before


async def status_names_the_stored_version(grid: Grid) -> bool:
    stored = await grid.api.client.get(CONFIG_MAP, f"grid-overlay-production-{EDGES[0]}", SYSTEM)
    statuses = (await grid.api.client.get(GRID_NETWORK, "production"))["status"]["overlayStatus"]
    return stored["metadata"]["resourceVersion"] in [s.get("configMapResourceVersion") for s in statuses]


async def turned(running: Any, times: int) -> bool:
    """Whether the loop has run *times* iterations since the operator became leader."""
    text = (await running.get("/metrics")).text
    lines = [line for line in text.splitlines() if line.startswith("grid_reconcile_seconds_count ")]
    return bool(lines) and float(lines[0].split()[1]) >= times


async def quiet(grid: Grid) -> None:
    """Wait for one second without writes, and then two more."""
    last = None
    while (seen := await versions(grid)) != last:
        last = seen
        await asyncio.sleep(1.0)


async def versions(grid: Grid) -> dict[str, str]:
    """Return the resourceVersions of everything that the operator writes, except the Lease."""
    found = {}
    for kind, namespace in (
        (GRID_NETWORK, ""),
        (GRID_SITE, ""),
        (INFERENCE_PROVIDER, ""),
        (CONFIG_MAP, SYSTEM),
    ):
        for document in (await grid.api.client.list(kind, namespace)).items:
            found[f"{kind.name} {document['metadata']['name']}"] = document["metadata"]["resourceVersion"]
    return found


@pytest.mark.long
async def test_another_replica_takes_over_and_an_edited_overlay_is_restored(grid: Grid) -> None:
    async with (
        simulated(grid, *grid.ports),
        operator(grid.api, grid.tls, EAST) as first,
    ):
        await becomes(first.is_leader, True, DEADLINE_S)
        async with operator(grid.api, grid.tls, EAST) as second:
            await becomes(
                lambda: tops(grid, EDGES[0]),
                [["gateway-sim-a", "gateway-sim-b"], ["gateway-sim-c", "gateway-sim-d"]],
                DEADLINE_S,
            )
            await becomes(second.is_leader, False, DEADLINE_S)
            await becomes(second.ready, 200, DEADLINE_S)
            await first.kill()
            await becomes(second.is_leader, True, DEADLINE_S)
            await becomes(lambda: turned(second, 2), True, DEADLINE_S)
            name = f"grid-overlay-production-{EDGES[0]}"
            good = await grid.api.client.get(CONFIG_MAP, name, SYSTEM)
            await grid.api.client.apply(
                CONFIG_MAP,
                {"metadata": {"name": name, "namespace": SYSTEM}, "data": {"grid-config.json": "{}"}},
            )

            async def text() -> str:
                return str((await grid.api.client.get(CONFIG_MAP, name, SYSTEM))["data"]["grid-config.json"])

            await becomes(text, good["data"]["grid-config.json"], DEADLINE_S)


async def test_a_private_key_in_place_of_the_certificate_removes_no_routes(grid: Grid) -> None:
    """The local site and the sites that can no longer be probed all stay routable, even after a restart."""
    halves = [["gateway-sim-a", "gateway-sim-b"], ["gateway-sim-c", "gateway-sim-d"]]
    async with simulated(grid, *grid.ports):
        async with operator(grid.api, grid.tls, EAST) as first:
            await becomes(lambda: tops(grid, EDGES[0]), halves, DEADLINE_S)
            await becomes(lambda: readiness(grid, EAST), ("True", "IdentityVerified"), DEADLINE_S)
            await becomes(lambda: readiness(grid, WEST), ("True", "TlsVerified"), DEADLINE_S)
            (grid.tls / "tls.crt").write_bytes((grid.tls / "tls.key").read_bytes())
            await becomes(lambda: readiness(grid, EAST), ("False", "TrustMaterialInvalid"), DEADLINE_S)
            assert await first.stop() == 0
        async with operator(grid.api, grid.tls, EAST) as second:
            await becomes(second.is_leader, True, DEADLINE_S)
            await becomes(lambda: turned(second, 5), True, DEADLINE_S)
            assert await readiness(grid, WEST) == ("True", "TlsVerified")
            assert await tops(grid, EDGES[0]) == halves


async def readiness(grid: Grid, site: str) -> tuple[str, str]:
    """(status, reason) of a site's condition Ready."""
    status = (await grid.api.client.get(GRID_SITE, site)).get("status") or {}
    found = {each["type"]: (each["status"], each["reason"]) for each in status.get("conditions", ())}
    return found.get("Ready", ("", ""))


@pytest.mark.long
async def test_after_the_api_was_restarted_changes_still_come_to_both_files(
    grid: Grid, tmp_path: Path
) -> None:
    """The operator and both overlay-syncs survive, and the files match the ConfigMaps before and after."""
    files = {edge: tmp_path / edge / "grid-config.json" for edge in EDGES}
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(simulated(grid, *grid.ports))
        await stack.enter_async_context(operator(grid.api, grid.tls, EAST))
        for edge, file in files.items():
            await becomes(partial(tops, grid, edge), NEAR_FIRST[edge], DEADLINE_S)
            await stack.enter_async_context(following(grid, edge, file))
        for edge, file in files.items():
            await becomes(partial(in_step, grid, edge, file), True, DEADLINE_S)
        grid.api = await grid.restart()
        drained = {**provider_spec("sim-a", grid.ports["sim-a"]), "trafficPolicy": {"drain": "all"}}
        await apply(grid.api, INFERENCE_PROVIDER, "sim-a", drained)
        await becomes(lambda: clusters(grid), ["gateway-sim-b", "gateway-sim-c", "gateway-sim-d"], DEADLINE_S)
        for edge, file in files.items():
            await becomes(partial(in_step, grid, edge, file), True, DEADLINE_S)


@contextlib.asynccontextmanager
async def following(grid: Grid, edge: str, file: Path) -> AsyncIterator[None]:
    """overlay-sync for one edge, as a process."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "grid.sync.main", "--kubeconfig", str(grid.api.kubeconfig)),
        *("--configmap", f"grid-overlay-production-{edge}", "--output", str(file)),
        *("--expect-network", "production", "--expect-gateway", edge, "--expect-site", edge),
    )
    try:
        yield
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


async def in_step(grid: Grid, edge: str, file: Path) -> bool:
    """Whether the file matches the ConfigMap byte for byte."""
    found = await grid.api.client.get(CONFIG_MAP, f"grid-overlay-production-{edge}", SYSTEM)
    text = str(found["data"]["grid-config.json"])
    return await asyncio.to_thread(read, file) == text.encode()
