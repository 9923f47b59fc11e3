"""Entry point of `grid-overlay-sync`, which runs until SIGTERM or SIGINT.

Exit codes: 0 after a signal or a successful `--once`, 1 without a valid overlay at start-up, 2 for invalid
flags.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import random
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from grid.contract.names import OVERLAY_KEY
from grid.contract.overlay import Scope
from grid.kube.client import Client, connect
from grid.kube.port import KubeFault
from grid.mesh.addresses import Place, split
from grid.sync import metrics
from grid.sync.follow import Following, Outcome
from grid.sync.shell import Source, Syncer
from grid.telemetry import admin, aside, logs
from grid.telemetry.version import version

log = logging.getLogger(__name__)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    given = parser().parse_args(sys.argv[1:] if argv is None else argv)
    place = split(given.health_addr)
    if given.health_addr and (place is None or not admin.may_bind(place[0])):
        parser().error("--health-addr must be host:port on a loopback or private address, not a wildcard")
    logs.configure(aside.stdout())
    return asyncio.run(_run(given, place))


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(
        "grid-overlay-sync", description="Keep a file in sync with the routing overlay in a ConfigMap."
    )
    add = made.add_argument
    add("--context", default="", help="kubeconfig context (default: the Pod's service account)")
    add("--kubeconfig", default=os.environ.get("KUBECONFIG", ""), help="default: KUBECONFIG")
    add("--namespace", default="grid-system")
    add("--configmap", required=True)
    add("--key", default=OVERLAY_KEY)
    add("--output", required=True, type=Path, help="file to write the overlay to")
    add("--expect-network", default="", help="reject overlays for any other network")
    add("--expect-gateway", default="", help="reject overlays for any other gateway")
    add("--expect-site", default="", help="reject overlays for any other site")
    add("--health-addr", default="", help="serve /livez, /readyz, /status and /metrics on this host:port")
    add("--version", action="version", version=f"%(prog)s {version()}")
    add("--once", action="store_true", help="write the overlay once and exit")
    return made


async def _run(given: argparse.Namespace, place: Place | None) -> int:
    try:
        kube = await connect(given.context, given.kubeconfig)
    except KubeFault as fault:
        return _failed(fault.reason)
    try:
        return await _with(kube, given, place)
    finally:
        await kube.close()


async def _with(kube: Client, given: argparse.Namespace, place: Place | None) -> int:
    expected = Scope(given.expect_network, given.expect_gateway, given.expect_site)
    source = Source(given.namespace, given.configmap, given.key, expected)
    holder: list[Syncer] = []
    counted = metrics.SyncMetrics(lambda: holder[0].following if holder else Following(), time.time)
    syncer = Syncer(kube, source, given.output, counted, time.time, random.random)
    holder.append(syncer)
    try:
        syncer.begin()
        step = await syncer.first()
    except KubeFault as fault:
        return _failed(f"cannot read ConfigMap {source.namespace}/{source.configmap}: {fault}")
    except OSError as fault:
        return _failed(f"cannot read {given.output}: {fault.strerror}")
    if syncer.unwritten:
        return _failed(f"cannot write {given.output}: {syncer.unwritten}")
    if step.outcome is Outcome.REJECTED:
        return _failed(f"no valid overlay in {source.namespace}/{source.configmap}: {step.detail}")
    return 0 if given.once else await _serve(syncer, place)


async def _serve(syncer: Syncer, place: Place | None) -> int:
    """Run the syncer and the optional admin server until a signal arrives."""
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    try:
        server = await admin.serve(_pages(syncer), *place) if place else None
    except OSError as fault:
        return _failed(f"cannot listen on --health-addr: {os.strerror(fault.errno or 0)}")
    async with asyncio.TaskGroup() as group:
        following = group.create_task(syncer.run())
        await stop.wait()
        following.cancel()
    if server is not None:
        await server.close()
    return 0


def _pages(syncer: Syncer) -> list[admin.Page]:
    return [
        admin.livez(),
        admin.readyz(lambda: metrics.not_ready(syncer.following, syncer.unwritten)),
        admin.scrape(syncer.metrics.metrics),
        admin.status(lambda: metrics.status(syncer.following, time.time())),
    ]


def _failed(why: str) -> int:
    sys.stderr.write(f"grid-overlay-sync: {why}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main())
