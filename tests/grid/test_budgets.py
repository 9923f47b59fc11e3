"""Spend at two sites' gateways meets one budget, through real operators, overlay-syncs and gateways."""

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from grid.contract.names import overlay_configmap
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, KubeError
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import USES_100, chat, gateway_config
from tests.grid.kit.embedded_api import SYSTEM
from tests.grid.kit.resources import gateway
from tests.grid.kit.three_cluster_grid import ClusterSite, declare, grid
from tests.kit.backends import backend
from tests.kit.eventually import becomes
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

# USES_100 reports 40 tokens in and 60 out: one dollar.
PRICES = {"shared-model": {"input": 10_000, "output": 10_000}}


@contextlib.asynccontextmanager
async def program(module: str, *arguments: object) -> AsyncIterator[None]:
    process = await asyncio.create_subprocess_exec(sys.executable, "-m", module, *map(str, arguments))
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


@dataclass
class Site:
    """A cluster with one gateway, which `running` holds."""

    cluster: ClusterSite
    folder: Path
    http: httpx.AsyncClient
    port: int
    status_port: int
    running: contextlib.AsyncExitStack

    async def budget(self, cap_usd: int) -> None:
        ref = gateway(self.cluster.name, statusEndpoint=f"https://127.0.0.1:{self.status_port}/status")
        policy = {"mode": "enforce", "tenants": [{"tenantId": "acme", "capUsd": cap_usd}]}
        spec = {**self.cluster.wanted, "gatewayRefs": [ref], "budgetPolicy": policy}
        await declare(self.cluster.client, GRID_NETWORK, "production", spec)

    async def serve(self, models_port: int, workers: int) -> None:
        tls, name = self.cluster.tls, overlay_configmap("production", self.cluster.name)
        filters = [
            {"filter": "quota", "prices": PRICES},
            {"filter": "grid_route", "overlay_file": "overlay.json", "start_unready": True},
        ]
        config = json.loads(gateway_config(filters, {f"gateway-{self.cluster.name}": models_port}, None))
        config["listeners"][0]["address"] = f"127.0.0.1:{self.port}"
        config["runtime"] = {"threads": workers}
        config["admin"]["status"] = {
            "address": f"127.0.0.1:{self.status_port}",
            "tls": {
                "certificates": [{"cert_path": f"{tls}/tls.crt", "key_path": f"{tls}/tls.key"}],
                "client_ca": {"ca_path": f"{tls}/ca.crt"},
                "client_cert_mode": "require",
            },
        }
        write(self.folder, json.dumps(config))

        async def is_rendered() -> bool:
            with contextlib.suppress(KubeError):
                return bool(await self.cluster.client.get(CONFIG_MAP, name, SYSTEM))
            return False

        await becomes(is_rendered, True)
        sync = (
            "--kubeconfig",
            self.cluster.api.kubeconfig,
            "--configmap",
            name,
            "--output",
            self.folder / "overlay.json",
        )
        await self.cluster.life.enter_async_context(program("grid.sync.main", *sync))
        await self.restart_gateway()

    async def restart_gateway(self) -> None:
        await self.running.aclose()
        await self.running.enter_async_context(program("edge", "-c", self.folder / "praxis.yaml"))
        await becomes(lambda: self.ask("globex"), "ok")

    async def ask(self, tenant: str = "acme", model: str = "shared-model") -> str:
        url, headers = (
            f"http://127.0.0.1:{self.port}/v1/chat/completions",
            {"Authorization": f"Bearer {tenant}"},
        )
        try:
            reply = await self.http.post(url, headers=headers, json=chat(model=model))
        except httpx.TransportError:
            return "unreachable"
        return "ok" if reply.is_success else reply.json()["error"]["code"]

    async def spend(self, dollars: int) -> None:
        assert [await self.ask() for _ in range(dollars)] == ["ok"] * dollars

    async def is_refused(self) -> bool:
        """Ask for an unknown model, which costs nothing."""
        return await self.ask(model="unknown") == "budget_exhausted"

    async def spent(self) -> float | None:
        status = (await self.cluster.client.get(GRID_NETWORK, "production")).get("status", {})
        return next((each["spendUsd"] for each in status.get("budgetStatus", ())), None)


@pytest.mark.long
async def test_a_budget_holds_through_restarts_and_a_partition(tmp_path: Path) -> None:
    async with (
        backend(USES_100) as models,
        httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http,
        grid(tmp_path, swim_port=7951) as made,
        contextlib.AsyncExitStack() as stack,
    ):
        east, west = sites = [
            Site(
                cluster,
                tmp_path / f"{cluster.name}-gateway",
                http,
                free_port(),
                free_port(),
                await stack.enter_async_context(contextlib.AsyncExitStack()),
            )
            for cluster in (made.east, made.west)
        ]
        for site in sites:
            await site.cluster.provide(site.cluster.name)
            await site.budget(10)
            await site.cluster.start()
        await asyncio.gather(east.serve(models.port, workers=1), west.serve(models.port, workers=2))

        await east.spend(2)
        await west.spend(1)
        for site in sites:
            await becomes(site.spent, 3)

        # A restarted gateway's totals begin at zero again.
        await east.restart_gateway()
        await east.spend(2)
        for site in sites:
            await becomes(site.spent, 5)

        # Apart, each side knows only its own new spend, and a new leader counts nothing twice.
        await made.west.sever([made.east.address])
        await east.spend(3)
        await becomes(east.spent, 8)
        await made.east.operator.stop()
        await made.east.start()
        await west.spend(4)
        await becomes(west.spent, 9)
        await east.spend(1)
        await becomes(east.spent, 9)
        assert [await site.is_refused() for site in sites] == [False, False]

        # A side's own lower bound is enough to refuse.
        await east.spend(1)
        await becomes(east.is_refused, True)
        assert (await west.spent(), await west.is_refused()) == (9, False)

        await made.west.sever([])
        await becomes(west.is_refused, True)
        for site in sites:
            await becomes(site.spent, 14)
            assert await site.ask() == "budget_exhausted"
        assert await east.ask("globex") == "ok"

        await east.budget(20)
        await becomes(east.ask, "ok")
        await becomes(west.spent, 15)

        # A site that loses its ledger while apart, and then restarts, adds its old spend to its new.
        await made.west.sever([made.east.address])
        await made.east.operator.stop()
        await east.restart_gateway()
        await made.east.client.delete(GRID_NETWORK, "production")
        await east.budget(20)
        await made.east.start()
        await becomes(east.spent, 0)
        await becomes(east.ask, "ok")
        await becomes(east.spent, 1)
        await made.east.operator.stop()
        await made.east.start()
        await made.west.sever([])
        for site in sites:
            await becomes(site.spent, 16)
