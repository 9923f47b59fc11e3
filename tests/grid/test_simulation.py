"""Three whole operators in virtual time: control-plane trouble never closes a healthy provider.

Elections, watches, signed gossip and probes are real; the Kubernetes APIs are in memory. The seed picks the
faults and their timing. Every overlay that is ever written is checked.
"""

import asyncio
import os
import random
import time
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from grid.contract.parse import parse
from grid.kube.api import GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER
from grid.reconcile import loop as reconcile_loop
from grid.reconcile import operator
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.operators import gateway_context, identity
from tests.grid.kit.resources import provider
from tests.grid.kit.three_cluster_grid import CONTROL, EAST, EDGE, REGIONS, WEST, network_spec, pins, seal
from tests.kit.certs import Authority
from tests.kit.ports import free_port
from tests.kit.repeats import some_of
from tests.kit.virtual_time import VirtualTimeLoop

pytestmark = pytest.mark.slow

SETTLE_S = 45


class RecordingKube(FakeKube):
    """Keeps the open candidates of each overlay, and merges applied specs as field ownership would."""

    def __init__(self):
        super().__init__()
        self.overlays = []

    async def _store(self, key, before, made):
        if key[0] == GRID_SITE.plural and before:
            made["spec"] = before["spec"] | made["spec"]
        if text := made.get("data", {}).get("grid-config.json"):
            candidates = parse(text.encode()).candidates
            self.overlays.append({(c.site, c.name) for c in candidates if c.admission == "new_and_existing"})
        return await super()._store(key, before, made)


@asynccontextmanager
async def tls_gateway(authority, leaf):
    """Complete handshakes on the event loop. On a busy machine, the clock would race ahead of a thread."""
    context = gateway_context(authority, leaf)
    async with await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", 0, ssl=context) as server:
        yield server.sockets[0].getsockname()[1]
        await asyncio.sleep(SETTLE_S)  # the last handshakes end


class Site:
    def __init__(self, name, tls, http):
        self.name, self.tls, self.http = name, tls, http
        self.kube, self.address, self.starts = RecordingKube(), f"127.0.0.1:{free_port()}", 0

    def start(self):
        self.starts += 1
        env = {
            "GRID_SITE": self.name,
            "GRID_TLS_DIR": str(self.tls),
            "GRID_SWIM_BIND": self.address,
            "GRID_TEST_FAULTS": "1",
        }
        settings, woken = operator.read_settings(env, f"pod-{self.starts}"), asyncio.Event()
        self.elector = elector = operator.LeaderElector(
            self.kube,
            settings.namespace,
            operator.LEASE_NAME,
            settings.instance,
            clock=operator.time.monotonic,
            now=operator.time.time,
            timing=settings.lease,
            on_change=woken.set,
        )
        self.mesh = operator.MeshManager(
            self.kube,
            settings.mesh,
            self.name,
            settings.namespace,
            wake=woken.set,
            now=operator.monotonic_now,
            chance=operator.random,
            nonce=lambda: os.urandom(operator.NONCE_BYTES),
            is_leader=lambda: elector.is_leader,
        )
        loop = operator.assemble(settings, self.kube, self.http, elector, woken, self.mesh)
        self.tasks = [asyncio.ensure_future(part.run()) for part in (elector, loop)]

    async def kill(self):
        for task in self.tasks:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


class Simulation:
    def __init__(self, rng):
        self.rng, self.sites, self.healthy, self.edited = rng, {}, True, set()
        self.steady = {(EAST, "steady"), (WEST, "steady")}
        self.large = set()

    async def start(self, folder, stack):
        async def backend(request):
            return web.Response(status=200 if self.healthy or request.path == "/steady" else 503)

        self.backend = await stack.enter_async_context(RawTestServer(backend))
        authority, http, specs = Authority(folder), await stack.enter_async_context(operator.session()), {}
        for name, region in REGIONS.items():
            leaf = authority.leaf(name, names=(f"{name}.grid.internal",))
            specs[name] = {
                "gridNetworkRef": "production",
                "role": "edge",
                "region": region,
                "trust": pins(leaf),
            }
            if name in (EAST, WEST):
                port = await stack.enter_async_context(tls_gateway(authority, leaf))
                endpoint = {"address": f"127.0.0.1:{port}", "tls": {"serverName": f"{name}.grid.internal"}}
                specs[name] |= {"role": "provider", "gatewayEndpoint": endpoint}
            if name != EDGE:
                self.sites[name] = Site(name, identity(folder / f"{name}-tls", authority, leaf), http)
        seeds = [site.address for site in self.sites.values()]
        for site in self.sites.values():
            await seal(site.kube)
            for name, spec in specs.items():
                await site.kube.apply(GRID_SITE, {"metadata": {"name": name}, "spec": spec})
            spec = network_spec(*seeds, gateways=site.name == CONTROL, swim={}, metricsRefreshInterval="5s")
            await site.kube.apply(GRID_NETWORK, {"metadata": {"name": "production"}, "spec": spec})
            if site.name != CONTROL:
                await self.provide(site, "steady", "steady")
            site.start()
            stack.push_async_callback(site.kill)

    async def provide(self, site, name, *models, **spec):
        check = {"path": f"/{name}", "interval": "3s"}
        document = provider(name, *models, endpoint=str(self.backend.make_url("")), healthCheck=check, **spec)
        await site.kube.apply(INFERENCE_PROVIDER, document)

    async def api_outage(self, site):
        site.kube.down = True
        await site.kube.end_streams()
        await asyncio.sleep(self.rng.uniform(20, 60))
        site.kube.down = False
        await self.spec_edit(site)  # only a relist can find it
        site.kube.compact()

    async def restart(self, site):
        await site.kill()
        if (
            site.name != CONTROL or self.rng.random() < 0.5
        ):  # a provider site that stays silent is declared dead
            await site.elector.release()
        await asyncio.sleep(self.rng.uniform(0, 3))
        site.start()

    async def partition(self, site):
        """Cut one link, or isolate the control site for less than a report's lifetime."""
        others = [other.address for other in self.sites.values() if other is not site]
        site.mesh.sever(frozenset(others if site.name == CONTROL else self.rng.sample(others, 1)))
        await asyncio.sleep(self.rng.uniform(2, 12 if site.name == CONTROL else 60))
        site.mesh.sever(frozenset())

    async def spec_edit(self, _):
        models = self.rng.sample("abcdef", 2)
        self.edited = {(WEST, model) for model in models}
        await self.provide(self.sites[WEST], "edited", *models)

    async def oversized_provider(self, _):
        """One provider takes several records, and the other's labels fit in none."""
        models = [f"m{n}" for n in range(257)]
        self.large = {(EAST, model) for model in models}
        await self.provide(self.sites[EAST], "large", *models)
        policy = {"siteSelector": {"matchLabels": {f"k{n}": "v" for n in range(65)}}}
        await self.provide(self.sites[EAST], "oversized", "unpublished", accessPolicy=policy)

    async def toggle_backend(self, _):
        self.healthy = not self.healthy


async def simulate(seed, folder, monkeypatch):
    now, epoch, rng = asyncio.get_running_loop().time, time.time(), random.Random(seed)
    monkeypatch.setattr(operator, "time", SimpleNamespace(monotonic=now, time=lambda: epoch + now()))
    monkeypatch.setattr(reconcile_loop, "time", SimpleNamespace(perf_counter=now, thread_time=now))
    monkeypatch.setattr(operator, "_MONOTONIC_EPOCH", epoch)
    monkeypatch.setattr(operator, "random", random.Random(seed))
    grid = Simulation(rng)
    faults = [
        (fault, name)
        for fault in (grid.api_outage, grid.restart, grid.partition)
        for name in (CONTROL, rng.choice((EAST, WEST)))
    ]
    faults += [(fault, WEST) for fault in (grid.spec_edit, grid.oversized_provider, grid.toggle_backend)]
    async with AsyncExitStack() as stack:
        await grid.start(folder, stack)
        overlays = grid.sites[CONTROL].kube.overlays
        await asyncio.sleep(SETTLE_S)
        for fault, name in rng.sample(faults, len(faults)):
            del overlays[:-1]
            await fault(grid.sites[name])
            await asyncio.sleep(SETTLE_S + rng.random() * 10)
            what = f"{fault.__name__} of {name}: {overlays}"
            assert all(grid.steady <= overlay for overlay in overlays), what
            assert overlays[-1] == grid.steady | (grid.edited | grid.large if grid.healthy else set()), what


@pytest.mark.long
@pytest.mark.parametrize("seed", some_of(range(20)))
def test_healthy_providers_stay_open_and_edits_arrive(seed, tmp_path, monkeypatch):
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        runner.run(simulate(seed, tmp_path, monkeypatch))
