"""Entry point of `grid-overlay-sync`, which runs until SIGTERM or SIGINT.

It exits with 0 after a signal or a successful `--once`, with 1 if it cannot start or its first sync fails,
and with 2 for invalid flags.
"""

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
from grid.contract.reasons import RejectReason
from grid.contract.topology import TOPOLOGY_KEY
from grid.kube.api import KubeError
from grid.kube.client import KubeClient, connect
from grid.mesh.addresses import HostPort, split
from grid.sync import metrics
from grid.sync.state import SyncOutcome, SyncState
from grid.sync.syncer import OverlaySource, OverlaySyncer
from grid.sync.topology import TopologySyncer
from grid.telemetry import admin, log_writer, logs
from grid.telemetry.binding import may_bind
from praxis_version import VERSION

log = logging.getLogger(__name__)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    args = parser().parse_args(sys.argv[1:] if argv is None else argv)
    address = split(args.health_addr)
    if args.health_addr and (address is None or not may_bind(address[0], os.environ.get("POD_IP", ""))):
        parser().error("--health-addr must be host:port on a loopback or private address, or on POD_IP")
    logs.configure(log_writer.stdout())
    return asyncio.run(_run(args, address))


def parser() -> argparse.ArgumentParser:
    cli = argparse.ArgumentParser(
        "grid-overlay-sync", description="Keep a file in sync with the routing overlay in a ConfigMap."
    )
    add = cli.add_argument
    add("--context", default="", help="kubeconfig context (default: the Pod's service account)")
    add(
        "--kubeconfig",
        default=os.environ.get("KUBECONFIG", ""),
        help="kubeconfig file (default: $KUBECONFIG)",
    )
    add("--namespace", default="grid-system", help="namespace of the ConfigMap (default: %(default)s)")
    add("--configmap", required=True, help="name of the overlay ConfigMap")
    add("--key", default=OVERLAY_KEY, help="ConfigMap data key (default: %(default)s)")
    add("--output", required=True, type=Path, help="file to write the overlay to")
    add(
        "--topology-configmap", default="", help=f"also write this ConfigMap's {TOPOLOGY_KEY} beside --output"
    )
    add("--expect-network", default="", help="reject overlays for any other network")
    add("--expect-gateway", default="", help="reject overlays for any other gateway")
    add("--expect-site", default="", help="reject overlays for any other site")
    add("--health-addr", default="", help="serve /livez, /readyz, /status and /metrics on this host:port")
    add("--version", action="version", version=f"%(prog)s {VERSION}")
    add("--once", action="store_true", help="write the overlay once and exit")
    return cli


async def _run(args: argparse.Namespace, address: HostPort | None) -> int:
    try:
        kube = await connect(args.context, args.kubeconfig)
    except KubeError as error:
        return _fail(error.reason)
    try:
        return await _start(kube, args, address)
    finally:
        await kube.close()


async def _start(kube: KubeClient, args: argparse.Namespace, address: HostPort | None) -> int:
    expected = Scope(args.expect_network, args.expect_gateway, args.expect_site)
    source = OverlaySource(args.namespace, args.configmap, args.key, expected)
    holder: list[OverlaySyncer] = []
    sync_metrics = metrics.SyncMetrics(lambda: holder[0].state if holder else SyncState(), time.time)
    syncer = OverlaySyncer(kube, source, args.output, sync_metrics, time.time, random.random)
    holder.append(syncer)
    try:
        syncer.load_existing()
        step = await syncer.sync_once()
    except KubeError as error:
        return _fail(f"cannot read ConfigMap {source.namespace}/{source.configmap}: {error}")
    except OSError as error:
        return _fail(f"cannot read {args.output}: {error.strerror}")
    if syncer.write_error:
        return _fail(f"cannot write {args.output}: {syncer.write_error}")
    # A future-dated overlay becomes valid once the clock catches up, so keep running.
    if step.outcome is SyncOutcome.REJECTED and (args.once or step.detail != RejectReason.CLOCK_SKEW):
        return _fail(f"no valid overlay in {source.namespace}/{source.configmap}: {step.detail}")
    topology = None
    if args.topology_configmap:
        source = OverlaySource(args.namespace, args.topology_configmap, TOPOLOGY_KEY, expected)
        topology = TopologySyncer(kube, source, args.output.with_name(TOPOLOGY_KEY))
        await topology.sync_once()
        if topology.problem:
            return _fail(f"no valid topology in {source.namespace}/{source.configmap}: {topology.problem}")
    return 0 if args.once else await _serve(syncer, topology, address)


async def _serve(syncer: OverlaySyncer, topology: TopologySyncer | None, address: HostPort | None) -> int:
    """Run the syncers and the optional admin server until a signal arrives."""
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    is_public = address is not None and not may_bind(address[0])
    try:
        server = await admin.serve(_admin_routes(syncer), *address, confined=is_public) if address else None
    except OSError as error:
        return _fail(f"cannot listen on --health-addr: {os.strerror(error.errno or 0)}")
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each.run()) for each in (syncer, topology) if each]
        await stop.wait()
        for task in tasks:
            task.cancel()
    if server is not None:
        await server.close()
    return 0


def _admin_routes(syncer: OverlaySyncer) -> list[admin.AdminRoute]:
    return [
        admin.livez(),
        admin.readyz(lambda: metrics.not_ready(syncer.state, syncer.write_error)),
        admin.scrape(syncer.metrics.metrics),
        admin.status(lambda: metrics.status(syncer.state, time.time())),
    ]


def _fail(why: str) -> int:
    sys.stderr.write(f"grid-overlay-sync: {why}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main())
