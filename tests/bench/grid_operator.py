"""Measure operator memory and reconcile time at scale, and overlay-sync's update latency.

Goals: 160 MB resident with 1,000 sites, 5,000 provider-models and 10 gateways; p99 of 50 ms from change to
file. The API is an embedded cluster in a subprocess, and the operator uses the allocator settings of
`grid/deploy`. Ten server-side applies of 300 KB overlays dominate the time per change: the API takes 0.25 s
to parse each as YAML.
"""

import asyncio
import contextlib
import hashlib
import os
import statistics
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any

import psutil
import yaml

from grid.contract.parse import parse
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, KubeError, ResourceKind
from grid.kube.client import KubeClient, connect
from grid.sync import file
from tests.forge.kit.embedded_cluster import EmbeddedCluster
from tests.grid.kit.embedded_api import SYSTEM, EmbeddedApi, prepare
from tests.grid.kit.operators import Operator, identity, operator
from tests.grid.kit.resources import gateway, network, provider, site
from tests.kit.certs import Authority
from tests.kit.overlays import candidate, document, encoded

SITES, PROVIDERS, MODELS, GATEWAYS, CHANGES = 1_000, 500, 10, 10, 200
HERE = "edge-0"
DEPLOYMENT = Path(__file__).parents[2] / "grid" / "deploy" / "workload" / "deployment.yaml"


async def poll_api(look: Callable[[], Awaitable[bool]], within_s: float = 300.0) -> None:
    until = time.monotonic() + within_s
    while not await look():
        assert time.monotonic() < until, "it does not come to be"
        await asyncio.sleep(0.005)


async def put(client: KubeClient, kind: ResourceKind, made: Iterable[dict[str, Any]]) -> None:
    """Create the objects with bounded concurrency."""
    waiting = list(made)
    for start in range(0, len(waiting), 50):
        async with asyncio.TaskGroup() as group:
            for each in waiting[start : start + 50]:
                metadata = {"name": each["metadata"]["name"]}
                group.create_task(client.create(kind, {"metadata": metadata, "spec": each["spec"]}))


def sites(pin: str) -> Iterable[dict[str, Any]]:
    """Build 1,000 provider sites and the gateways' sites. The first is the local site."""
    endpoint = {"address": "127.0.0.1:1", "tls": {"serverName": "a.grid.internal"}}
    for number in range(SITES):
        trust = {"canonicalFingerprints": [hashlib.sha256(b"%d" % number).hexdigest()]}
        yield site(f"site-{number:04}", f"region-{number % 12}", gatewayEndpoint=endpoint, trust=trust)
    for number in range(GATEWAYS):
        own = {"trust": {"canonicalFingerprints": [pin]}} if number == 0 else {}
        yield site(f"edge-{number}", f"region-{number}", "edge", **own)


def providers() -> Iterable[dict[str, Any]]:
    """Build 5,000 provider-models (500 models, ten each) at the local site, which needs no verification."""
    for number in range(PROVIDERS):
        models = [f"model-{(number * MODELS + place) % 500}" for place in range(MODELS)]
        yield provider(f"provider-{number}", *models, routingClusterRef=f"gateway-{number}")


@contextlib.asynccontextmanager
async def api() -> AsyncIterator[tuple[EmbeddedApi, Path]]:
    with tempfile.TemporaryDirectory() as folder:
        cluster = EmbeddedCluster(Path(folder) / "cluster")
        await asyncio.to_thread(cluster.start)
        client = await connect("", str(cluster.kubeconfig))
        try:
            await prepare(client)
            yield EmbeddedApi(cluster.kubeconfig, client), Path(folder)
        finally:
            await client.close()
            await asyncio.to_thread(cluster.stop)


async def stored(client: KubeClient, gateway_name: str) -> str:
    """The text of a gateway's overlay; empty where there is none."""
    try:
        found = await client.get(CONFIG_MAP, f"grid-overlay-production-{gateway_name}", SYSTEM)
    except KubeError:
        return ""
    return str(found["data"]["grid-config.json"])


async def at_size() -> None:
    async with api() as (cluster, folder):
        authority = Authority(folder)
        leaf = authority.leaf(HERE)
        tls = identity(folder / "tls", authority, leaf)
        await put(cluster.client, GRID_SITE, sites(hashlib.sha256(leaf.der).hexdigest()))
        await put(cluster.client, INFERENCE_PROVIDER, providers())
        refs = [gateway(f"edge-{number}") for number in range(GATEWAYS)]
        await put(cluster.client, GRID_NETWORK, [network("production", *refs)])
        began = time.perf_counter()
        async with operator(cluster, tls, HERE, GRID_PROBE_EVERY_S="60", **deployed("MALLOC_")) as running:
            await poll_api(lambda: full(cluster.client))
            print(f"{'first overlays':>22}: {time.perf_counter() - began:6.2f} s after the start")
            await settled(cluster.client)
            pid = running.process.pid
            print(f"{'resident':>22}: {resident(pid)} (goal 160 MB)")
            await quiet(running, pid)
            await changed(cluster.client)
            print(f"{'resident at the end':>22}: {resident(pid)} (goal 160 MB)")


def deployed(prefix: str) -> dict[str, str]:
    """Return the environment variables in `grid/deploy` that have the given prefix."""
    made = yaml.safe_load(DEPLOYMENT.read_text(encoding="utf-8"))
    (container,) = made["spec"]["template"]["spec"]["containers"]
    return {each["name"]: each["value"] for each in container["env"] if each["name"].startswith(prefix)}


async def full(client: KubeClient) -> bool:
    texts = [await stored(client, f"edge-{number}") for number in range(GATEWAYS)]
    return all(text.count('"stable_id"') == 1024 for text in texts)


async def settled(client: KubeClient) -> None:
    """Wait until every resource has a status."""

    async def written() -> bool:
        kinds = (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER)
        statuses = [item.get("status") for kind in kinds for item in (await client.list(kind)).items]
        return all(statuses)

    await poll_api(written)


async def quiet(running: Operator, pid: int) -> None:
    before, began = sum(psutil.Process(pid).cpu_times()[:2]), time.perf_counter()
    await asyncio.sleep(10)
    share = (sum(psutil.Process(pid).cpu_times()[:2]) - before) / (time.perf_counter() - began)
    print(f"{'nothing happens':>22}: {share:6.1%} of a core")


async def changed(client: KubeClient) -> None:
    """Measure the time from draining a provider until it leaves the overlay."""
    found = []
    for number in range(10):
        name, spec = f"provider-{number}", next(p for i, p in enumerate(providers()) if i == number)["spec"]
        began = time.perf_counter()
        drained = {**spec, "trafficPolicy": {"drain": "all"}}
        await client.apply(INFERENCE_PROVIDER, {"metadata": {"name": name}, "spec": drained})

        async def gone(number: int = number) -> bool:
            overlay = parse((await stored(client, "edge-3")).encode())
            return all(each.cluster != f"gateway-{number}" for each in overlay.candidates)

        await poll_api(gone)
        found.append(time.perf_counter() - began)
    print(
        f"{'drained to overlay':>22}: median {statistics.median(found):.2f} s, worst {max(found):.2f} s, API included"
    )


async def followed() -> None:
    """Measure the time from an acknowledged ConfigMap update until the overlay-sync process writes the file."""
    async with api() as (cluster, folder):
        output = folder / "out" / "grid-config.json"
        process = None
        found = []
        try:
            for revision in range(1, CHANGES + 1):
                data = encoded(document([candidate(fresh=revision % 2 == 0)], revision=revision))
                made = {
                    "metadata": {"name": "cm", "namespace": SYSTEM},
                    "data": {"grid-config.json": data.decode()},
                }
                await cluster.client.apply(CONFIG_MAP, made)
                began = time.perf_counter()
                if process is None:
                    process = await follower(cluster, output)
                await poll_api(lambda data=data: holds(output, data))  # type: ignore[misc]
                found.append((time.perf_counter() - began) * 1000)
        finally:
            if process is not None:
                process.terminate()
                await process.wait()
    taken = sorted(found[1:])
    p99 = taken[int(len(taken) * 0.99)]
    print(f"{'change to file':>22}: median {statistics.median(taken):.1f} ms, p99 {p99:.1f} ms (goal 50 ms)")


async def follower(cluster: EmbeddedApi, output: Path) -> asyncio.subprocess.Process:
    words = ("--kubeconfig", str(cluster.kubeconfig), "--configmap", "cm", "--output", str(output))
    return await asyncio.create_subprocess_exec(
        sys.executable, "-m", "grid.sync.main", *words, stdout=asyncio.subprocess.DEVNULL
    )


async def holds(output: Path, data: bytes) -> bool:
    return file.read(output) == data


def resident(pid: int) -> str:
    """Report current and peak resident memory in MB (10^6 bytes), converted from the kernel's KiB."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
    fields = dict(line.split(":", 1) for line in lines)
    now, most = (int(fields[name].split()[0]) * 1024 / 1e6 for name in ("VmRSS", "VmHWM"))
    return f"{now:.1f} MB, peak {most:.1f} MB"


def main() -> None:
    """Prints each number beside its goal."""
    os.environ.setdefault("PYTHONUNBUFFERED", "1")
    asyncio.run(followed())
    asyncio.run(at_size())


if __name__ == "__main__":
    main()
