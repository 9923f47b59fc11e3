"""Entry point of `grid-operator` and its `explain` subcommand.

Exit codes: 0 after a signal, 1 if start-up or `explain` fails, 2 for invalid flags or environment.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import json
import logging
import os
import random
import signal
import socket
import sys
import time
from collections.abc import Sequence

import aiohttp

from grid.kube.client import Client, connect
from grid.kube.lease import Candidacy
from grid.kube.port import Kube, KubeFault
from grid.mesh.metrics import MeshMetrics
from grid.reconcile.act import Actor
from grid.reconcile.asking import LEASE_NAME, NotAnswered, NotExplained, Question, ask, leader
from grid.reconcile.identity import Identity
from grid.reconcile.loop import Loop
from grid.reconcile.mesh import Mesh
from grid.reconcile.meshing import Meshing
from grid.reconcile.metrics import OperatorMetrics
from grid.reconcile.observe import Observer
from grid.reconcile.reach import Reacher
from grid.reconcile.scrape import Prober, session
from grid.reconcile.settings import Settings, SettingsInvalid, read_settings
from grid.seal.aead import NONCE_BYTES
from grid.telemetry import admin, aside, logs
from grid.telemetry.version import version

log = logging.getLogger(__name__)
_ENVIRONMENT = """\
environment:
  GRID_SITE             the GridSite this operator is of; must be set
  GRID_NAMESPACE        where its Lease and its own Secret and ConfigMaps are (grid-system)
  GRID_TLS_DIR          the site's tls.crt, tls.key and ca.crt (/etc/grid/site-tls)
  GRID_ADMIN_ADDR       host:port of /livez /readyz /metrics /status (POD_IP or 127.0.0.1, 9090)
  GRID_LEASE_S          how long a leader may be silent before another takes over (15)
  GRID_PROBE_EVERY_S    between two probes of a site (2)
  GRID_SWIM_BIND        address and port where other sites are heard (POD_IP or 127.0.0.1, 7946)
  GRID_SWIM_ADVERTISE   where other sites reach it (where it binds)
  GRID_GATEWAY_SERVICE  namespace/name:port of the Service before this site's gateway
"""
_INSIDE = (
    "The leader Pod must be reachable, so run this inside the cluster: kubectl exec -n "
    "grid-system deploy/grid-operator -- grid-operator explain ..."
)


_BEGAN_AT = time.time() - time.monotonic()


def steady() -> float:
    """Return Unix seconds that advance monotonically, so clock steps do not affect ages or delays."""
    return _BEGAN_AT + time.monotonic()


def ahead() -> float:
    """Return the seconds by which the wall clock has been stepped since start-up."""
    return time.time() - steady()


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    given = parser().parse_args(sys.argv[1:] if argv is None else argv)
    if given.command == "explain":
        return asyncio.run(_explain(given))
    pod = os.environ.get("POD_NAME") or socket.gethostname()
    try:
        settings = read_settings(os.environ, f"{pod}-{os.getpid()}")
    except SettingsInvalid as invalid:
        return _failed(str(invalid), 2)
    logs.configure(aside.stdout())
    return asyncio.run(_run(settings, given.context, given.kubeconfig))


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(
        "grid-operator",
        description="Run the Grid operator, which publishes a routing overlay for each gateway.",
        epilog=_ENVIRONMENT,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    made.add_argument("--context", default="", help="kubeconfig context (default: the Pod's service account)")
    made.add_argument("--kubeconfig", default=os.environ.get("KUBECONFIG", ""), help="default: KUBECONFIG")
    made.add_argument("--version", action="version", version=f"%(prog)s {version()}")
    commands = made.add_subparsers(dest="command")
    purpose = "how a gateway's routing candidates are ranked"
    explain = commands.add_parser("explain", help=purpose, description=f"Show {purpose}. {_INSIDE}")
    explain.add_argument("--network", required=True, help="name of the GridNetwork")
    explain.add_argument("--gateway", required=True, help="gateway name from the network's spec.gatewayRefs")
    explain.add_argument("--model", default="", help="show only this model")
    explain.add_argument("--namespace", default=os.environ.get("GRID_NAMESPACE", "grid-system"))
    explain.add_argument(
        "--url", default="", help="the leader's admin URL (default: found through the Lease)"
    )
    return made


async def _run(settings: Settings, context: str, kubeconfig: str) -> int:
    try:
        kube = await connect(context, kubeconfig)
    except KubeFault as fault:
        return _failed(fault.reason)
    try:
        async with session() as http:
            return await _operate(settings, kube, http)
    finally:
        await kube.close()


async def _operate(settings: Settings, kube: Client, http: aiohttp.ClientSession) -> int:
    woken = asyncio.Event()
    candidacy = Candidacy(
        kube,
        settings.namespace,
        LEASE_NAME,
        settings.instance,
        clock=time.monotonic,
        now=time.time,
        terms=settings.lease,
        changed=woken.set,
    )
    mesh = Meshing(
        kube,
        settings.mesh,
        settings.site,
        settings.namespace,
        wake=woken.set,
        now=steady,
        chance=random.SystemRandom(),
        nonce=lambda: os.urandom(NONCE_BYTES),
    )
    loop = assemble(settings, kube, http, candidacy, woken, mesh)
    MeshMetrics(loop.metrics.metrics, lambda: mesh.opened)
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    try:
        pages = [*_pages(loop, candidacy), *([_severing(mesh)] if settings.mesh.faults else [])]
        server = await admin.serve(pages, settings.admin_host, settings.admin_port)
    except OSError as fault:
        where = f"{settings.admin_host}:{settings.admin_port}"
        return _failed(f"cannot listen on {where}: {os.strerror(fault.errno or 0)}")
    # Objects loaded so far live as long as the process, so exclude them from garbage collection.
    gc.collect()
    gc.freeze()
    log.info("operator started", extra={"site": settings.site, "instance": settings.instance})
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(candidacy.run()), group.create_task(loop.run())]
        await stop.wait()
        for task in tasks:
            task.cancel()
    await candidacy.release()
    await server.close()
    return 0


def assemble(
    settings: Settings,
    kube: Kube,
    http: aiohttp.ClientSession,
    candidacy: Candidacy,
    woken: asyncio.Event,
    mesh: Mesh,
) -> Loop:
    """Wire up the observer, applier and reconcile loop."""
    identity = Identity(settings.tls)
    metrics = OperatorMetrics(lambda: candidacy.leads)
    prober = Prober(http, steady, woken.set, random.random, metrics.scrapes.add, identity, ahead)
    reacher = Reacher(identity, steady, woken.set, random.random, settings.reach_every_s)
    observer = Observer(
        kube,
        settings.site,
        settings.namespace,
        mesh,
        prober,
        reacher,
        identity,
        wake=woken.set,
        now=steady,
        random=random.random,
        gateway=settings.mesh.gateway,
        ahead=ahead,
    )
    actor = Actor(kube, observer, settings.instance, steady, random.random, metrics.actions.add, ahead=ahead)
    return Loop(observer, actor, mesh, metrics, lambda: candidacy.leads, steady, woken)


def _pages(loop: Loop, candidacy: Candidacy) -> list[admin.Page]:
    return [
        admin.livez(),
        admin.readyz(loop.not_ready),
        admin.scrape(loop.metrics.metrics),
        admin.status(loop.status),
        admin.Page("/explain", lambda body: _explained(loop, candidacy, body), "POST"),
    ]


def _severing(mesh: Meshing) -> admin.Page:
    """Build the test-only route that blocks gossip with a JSON list of advertised addresses."""

    def sever(body: bytes) -> admin.Answer:
        try:
            mesh.sever(frozenset(str(address) for address in json.loads(body)))
        except (ValueError, TypeError):
            return admin.text("expected a JSON list of addresses", 400)
        return admin.text("severed")

    return admin.Page("/mesh/sever", sever, "POST")


def _explained(loop: Loop, candidacy: Candidacy, body: bytes) -> admin.Answer:
    if not candidacy.leads:
        return admin.text(
            f"this replica is not the leader; current leader: {candidacy.holder or 'none'}", 409
        )
    try:
        asked = json.loads(body)
        lines = list(
            loop.explained(str(asked["network"]), str(asked["gateway"]), str(asked.get("model", "")))
        )
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return admin.text("expected a JSON object with network, gateway and optionally model", 400)
    known = ", ".join(loop.gateways()) or "none yet"
    return admin.text(
        "\n".join(lines) if lines else f"no such gateway; known gateways: {known}", 200 if lines else 404
    )


async def _explain(given: argparse.Namespace) -> int:
    question = Question(given.network, given.gateway, given.model)
    try:
        url = given.url or await _leader(given.context, given.kubeconfig, given.namespace)
        said = await ask(url, question)
    except NotAnswered as why:
        is_plain = given.url or isinstance(why, NotExplained)
        return _failed(str(why) if is_plain else f"{why}\n{_INSIDE}")
    return _print(said)


def _print(text: str) -> int:
    """Write to stdout and return the exit code. A closed pipe is not an error."""
    try:
        with open(1, "w", encoding="utf-8", errors="replace", closefd=False) as output:
            output.write(text)
    except BrokenPipeError:
        return 0
    except OSError as fault:
        return _failed(f"cannot write to standard output: {fault.strerror}")
    return 0


async def _leader(context: str, kubeconfig: str, namespace: str) -> str:
    try:
        kube = await connect(context, kubeconfig)
    except KubeFault as fault:
        raise NotAnswered(f"cannot find the leader without cluster access or --url: {fault.reason}") from None
    try:
        return await leader(kube, namespace)
    finally:
        await kube.close()


def _failed(why: str, code: int = 1) -> int:
    sys.stderr.write(f"grid-operator: {why}\n")
    return code


if __name__ == "__main__":
    sys.exit(main())
