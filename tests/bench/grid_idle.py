"""Measure the CPU and memory of an idle operator process, and its failover, beside release 0.2.0.

Goal: a sixth of the release's CPU with 100 sites. Each operator runs alone, first with only its gateway probes
and then with gossip. Last, all gateways die at once. The API is an embedded cluster; haproxy must be on PATH.

    python -m tests.bench.grid_idle --sites 1000 --no-release
"""

import argparse
import asyncio
import base64
import contextlib
import hashlib
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx
import psutil

from grid.kube.api import GRID_NETWORK, GRID_SITE, SECRET
from tests.bench.grid_operator import api, deployed, put, resident
from tests.bench.grid_peers import Crowd, gateways, gossiping
from tests.grid.kit.embedded_api import SYSTEM, EmbeddedApi
from tests.grid.kit.operators import identity
from tests.grid.kit.resources import gateway, network, site
from tests.grid.mesh.loopback_nodes import KEY, NETWORK
from tests.kit import release
from tests.kit.certs import Authority, Leaf
from tests.kit.ports import free_port

HOME, MODELS_PER_SITE = "home", 5


@dataclass
class Running:
    """An operator process, observed through its metrics."""

    pid: int
    http: httpx.AsyncClient

    async def metric(self, prefix: str) -> float:
        try:
            text = (await self.http.get("/metrics")).text
        except httpx.TransportError:
            assert psutil.Process(self.pid).status() != psutil.STATUS_ZOMBIE, "the operator has exited"
            return -1
        return sum(map(float, re.findall(rf"^{re.escape(prefix)}\S* (\S+)$", text, re.MULTILINE)))

    async def until(self, prefix: str, values: range) -> None:
        async with asyncio.timeout(300):
            while int(await self.metric(prefix)) not in values:  # noqa: ASYNC110
                await asyncio.sleep(0.2)

    async def idle_cpu(self, seconds: float) -> float:
        """Wait for the writes to end, and return the share of a core used after that."""
        written = -1.0
        while written != (written := await self.metric("grid_actions_total")):  # noqa: ASYNC110
            await asyncio.sleep(2)
        process = psutil.Process(self.pid)
        before, began = sum(process.cpu_times()[:2]), time.monotonic()
        await asyncio.sleep(seconds)
        return (sum(process.cpu_times()[:2]) - before) / (time.monotonic() - began)


@contextlib.contextmanager
def started(source: Path, env: Mapping[str, str]) -> Iterator[int]:
    argv, env = [sys.executable, "-m", "grid.reconcile.main"], {**os.environ, **deployed("MALLOC_"), **env}
    with subprocess.Popen(argv, cwd=source, env=env, stdout=subprocess.DEVNULL) as process:
        try:
            yield process.pid
        finally:
            process.terminate()


async def declare(cluster: EmbeddedApi, leaves: Mapping[str, Leaf], address: str) -> None:
    def declared(name: str) -> dict:
        trust = {"canonicalFingerprints": [hashlib.sha256(leaves[name].der).hexdigest()]}
        if name == HOME:
            return site(name, role="edge", trust=trust)
        return site(name, trust=trust, gatewayEndpoint={"address": address, "tls": {"serverName": name}})

    key = {"name": "swim-key", "namespace": SYSTEM}
    await cluster.client.apply(SECRET, {"metadata": key, "data": {"key": base64.b64encode(KEY).decode()}})
    await put(cluster.client, GRID_SITE, map(declared, leaves))
    spec = {"gridId": NETWORK, "tls": {"swimKeyRef": key}}
    await put(cluster.client, GRID_NETWORK, [network(NETWORK, gateway(HOME), **spec)])


async def measure(version: str, sites: int, seconds: float) -> tuple[float, float]:
    """Print one operator's figures, and return its CPU without and with gossip."""
    async with api() as (cluster, folder):
        source = release.unpack(folder / version, version) if version in release.COMMITS else release.ROOT
        authority, port, admin, swim = Authority(folder), free_port(), free_port(), free_port()
        own, remote = authority.leaf(HOME), {f"s{n}": authority.leaf(f"s{n}") for n in range(sites)}
        env = {
            "GRID_SITE": HOME,
            "GRID_TLS_DIR": str(identity(folder / "tls", authority, own)),
            "GRID_ADMIN_ADDR": f"127.0.0.1:{admin}",
            "GRID_SWIM_BIND": f"127.0.0.1:{swim}",
            "KUBECONFIG": str(cluster.kubeconfig),
        }
        async with contextlib.AsyncExitStack() as stack:
            serving = stack.enter_context(contextlib.ExitStack())
            serving.enter_context(gateways(folder, authority, remote, port))
            await declare(cluster, {HOME: own, **remote}, f"127.0.0.1:{port}")
            http = httpx.AsyncClient(base_url=f"http://127.0.0.1:{admin}", trust_env=False, verify=False)
            operator = Running(
                stack.enter_context(started(source, env)), await stack.enter_async_context(http)
            )
            await operator.until('grid_sites{phase="Active"', range(sites + 1, sites + 2))
            probing = await operator.idle_cpu(seconds)
            print(f"{version:>8}, probes only: {probing:6.1%} of a core", flush=True)

            await stack.enter_async_context(
                gossiping(Crowd(remote, MODELS_PER_SITE, f"127.0.0.1:{port}", swim))
            )
            candidates = sites * MODELS_PER_SITE
            await operator.until("grid_candidates", range(candidates, candidates + 1))
            whole = await operator.idle_cpu(seconds)
            print(f"{version:>8}, with gossip: {whole:6.1%} of a core, {resident(operator.pid)}", flush=True)

            serving.close()
            began = time.monotonic()
            await operator.until("grid_candidates", range(1))
            print(f"{version:>8}, gateways die: withdrawn in {time.monotonic() - began:.1f} s", flush=True)
    return probing, whole


def main(argv: Sequence[str] = ()) -> None:
    cli = argparse.ArgumentParser(description=__doc__)
    cli.add_argument("--sites", type=int, default=100, help="the release needs --no-release above 200")
    cli.add_argument("--seconds", type=float, default=20, help="length of each measurement")
    cli.add_argument("--rounds", type=int, default=1, help="times to alternate the two operators")
    cli.add_argument("--release", action=argparse.BooleanOptionalAction, default=True)
    args = cli.parse_args(argv)
    for _ in range(args.rounds):
        current = asyncio.run(measure("current", args.sites, args.seconds))
        if args.release:
            released = asyncio.run(measure("0.2.0", args.sites, args.seconds))
            probing, whole = (old / new for old, new in zip(released, current, strict=True))
            print(f"0.2.0 needs {probing:.1f}x the CPU for probes, and {whole:.1f}x with gossip (goal 6x)")


if __name__ == "__main__":
    main(sys.argv[1:])
