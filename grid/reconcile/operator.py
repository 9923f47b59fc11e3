"""Put the operator together and run it, check a site's folder, or explain a ranking."""

import argparse
import asyncio
import contextlib
import gc
import logging
import os
import random
import resource
import signal
import socket
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp
import yaml

from grid.contract.status import EdgeCap
from grid.crd.declared_prices import gateway_renames
from grid.folder.api import FolderApi
from grid.folder.declared import DeclaredResources, read_declared
from grid.folder.follower import FolderFollower
from grid.folder.layout import OBJECTS, TLS, FolderError, StateError
from grid.folder.references import essentials
from grid.kube.api import KubeApi, KubeError
from grid.kube.leader_election import LeaderElector
from grid.mesh.interface import GossipMesh
from grid.mesh.manager import MeshManager
from grid.mesh.metrics import MeshMetrics
from grid.reconcile.admin_routes import admin_routes, partition_route
from grid.reconcile.apply.applier import ActionApplier
from grid.reconcile.arguments import IN_CLUSTER_HINT
from grid.reconcile.check import capped_at_edge, check_resources, edge_caps
from grid.reconcile.explain_client import (
    LEASE_NAME,
    ExplainError,
    ExplainRejected,
    ExplainRequest,
    find_leader_url,
    request_explanation,
)
from grid.reconcile.loop import ReconcileLoop
from grid.reconcile.metrics import OperatorMetrics
from grid.reconcile.observe.gateway_probe import GatewayProber
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.metrics_scraper import ProviderScraper, session
from grid.reconcile.observe.observer import Observer
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observe.replicas import ReplicaFinder
from grid.reconcile.price_check import GatewayFacts, has_budgets
from grid.reconcile.settings import OperatorSettings, SettingsInvalid, folder_environment, read_settings
from grid.seal.aead import NONCE_BYTES
from grid.telemetry import admin, log_writer, logs
from grid.telemetry.binding import may_bind

if TYPE_CHECKING:
    from grid.kube.client import KubeClient

log = logging.getLogger(__name__)


_MONOTONIC_EPOCH = time.time() - time.monotonic()


def monotonic_now() -> float:
    """Return Unix seconds that advance monotonically, so clock steps do not affect ages or delays."""
    return _MONOTONIC_EPOCH + time.monotonic()


def clock_offset() -> float:
    """Return the seconds by which the wall clock has been stepped since start-up."""
    return time.time() - monotonic_now()


def run(args: argparse.Namespace) -> int:
    """Do what the flags of `grid-operator` ask for, and return the exit code."""
    if args.command == "explain":
        return asyncio.run(_explain(args))
    if args.dir is None and args.check:
        return _fail("--check needs --dir", 2)
    if args.dir is not None and args.context:
        return _fail("--dir uses no cluster; omit --context", 2)
    pod = os.environ.get("POD_NAME") or socket.gethostname()
    try:
        env = os.environ if args.dir is None else folder_environment(args.dir, os.environ)
        settings = read_settings(env, f"{pod}-{os.getpid()}")
        declared = None if args.dir is None else _read_folder(args.dir, settings, env)
    except StateError as damaged:
        return _fail(str(damaged), 2 if args.check else 1)
    except (SettingsInvalid, FolderError) as invalid:
        return _fail(str(invalid), 2)
    if declared is not None and args.check:
        return _check(args.dir, declared, settings)
    logs.configure(log_writer.stdout())
    _raise_file_limit()
    if declared is not None:
        return asyncio.run(_run_in_folder(settings, args.dir, declared))
    return asyncio.run(_run(settings, args.context, args.kubeconfig))


def _check(root: Path, declared: DeclaredResources, settings: OperatorSettings) -> int:
    if problems := declared.problems or declared.problems_if_new():
        return _fail("\n".join(problems), 2)
    caps = []
    if any(each.stem != settings.site for each in (root / OBJECTS / "gridsites").glob("*.json")):
        caps = _edge_caps(root)
    gateways = GatewayFacts(
        renames=_from_gateway_file(root / "provider.yaml", gateway_renames) or {},
        has_budgets=bool(_from_gateway_file(root / "edge.yaml", has_budgets)),
    )
    found = check_resources(declared.documents.values(), settings.site, settings.namespace, caps, gateways)
    sys.stderr.writelines(f"grid-operator: warning: {line}\n" for line in found.warnings)
    if found.errors:
        return _fail("\n".join(found.errors), 2)
    return _print(f"{root}: {len(declared.documents)} resources are valid\n")


def _edge_caps(root: Path) -> list[EdgeCap]:
    return _from_gateway_file(root / "edge.yaml", lambda config: list(edge_caps(config))) or []


def _from_gateway_file[T](file: Path, read: Callable[[Any], T]) -> T | None:
    """Return what *read* finds in a gateway's configuration, or None if that is missing or malformed.

    A site may lack that gateway, and `praxis-edge -t` reports a malformed file.
    """
    try:
        return read(yaml.safe_load(file.read_text()))
    except OSError, yaml.YAMLError, ValueError, LookupError, TypeError, AttributeError:
        return None


def _read_folder(root: Path, settings: OperatorSettings, env: Mapping[str, str]) -> DeclaredResources:
    needs_certificate = Path(env["GRID_TLS_DIR"]) == root / TLS
    needed = essentials(env["GRID_SITE"], settings.namespace, needs_certificate=needs_certificate)
    with_caps = partial(capped_at_edge, site=settings.site, caps=_edge_caps(root))
    return read_declared(root, settings.namespace, needed, with_caps)


def _raise_file_limit() -> None:
    """Raise the soft limit on open files to the hard limit.

    The soft limit is often 1,024, and each probe of a silent gateway holds a socket.
    """
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with contextlib.suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


async def _connect(context: str, kubeconfig: str) -> KubeClient:
    """Connect to a cluster. Raises KubeError."""
    from grid.kube.client import connect  # a site without Kubernetes starts a fifth sooner without its client

    return await connect(context, kubeconfig)


async def _run(settings: OperatorSettings, context: str, kubeconfig: str) -> int:
    try:
        kube = await _connect(context, kubeconfig)
    except KubeError as error:
        return _fail(error.reason)
    try:
        async with session() as http:
            return await _operate(settings, kube, http)
    finally:
        await kube.close()


async def _run_in_folder(settings: OperatorSettings, root: Path, declared: DeclaredResources) -> int:
    try:
        api = FolderApi(root)
    except FolderError as error:
        return _fail(str(error))
    except OSError as error:
        return _fail(f"cannot use {error.filename or root}: {error.strerror}")
    with contextlib.closing(api):
        follower = FolderFollower(root, api, declared)
        follower.report(declared.problems)
        try:
            await follower.publish()
        # A write may fail, for example on a full disk. The operator starts anyway, and the follower tries
        # again.
        except FolderError as error:
            follower.report(declared.problems + error.problems)
        async with session() as http:
            return await _operate(settings, api, http, follower)


async def _operate(
    settings: OperatorSettings,
    kube: KubeApi,
    http: aiohttp.ClientSession,
    follower: FolderFollower | None = None,
) -> int:
    woken = asyncio.Event()
    elector = LeaderElector(
        kube,
        settings.namespace,
        LEASE_NAME,
        settings.instance,
        clock=time.monotonic,
        now=time.time,
        timing=settings.lease,
        on_change=woken.set,
    )
    mesh = MeshManager(
        kube,
        settings.mesh,
        settings.site,
        settings.namespace,
        wake=woken.set,
        now=monotonic_now,
        chance=random.SystemRandom(),
        nonce=lambda: os.urandom(NONCE_BYTES),
        is_leader=lambda: elector.is_leader,
    )
    loop = assemble(settings, kube, http, elector, woken, mesh)
    MeshMetrics(loop.metrics.metrics, lambda: mesh.opened)
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    try:
        routes = admin_routes(loop, elector, follower)
        if settings.mesh.faults:
            routes.append(partition_route(mesh))
        is_public = not may_bind(settings.admin_host)
        server = await admin.serve(routes, settings.admin_host, settings.admin_port, confined=is_public)
    except OSError as error:
        where = f"{settings.admin_host}:{settings.admin_port}"
        return _fail(f"cannot listen on {where}: {os.strerror(error.errno or 0)}")
    # Objects loaded so far live as long as the process, so exclude them from garbage collection.
    gc.freeze()
    log.info("operator started", extra={"site": settings.site, "instance": settings.instance})
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(elector.run()), group.create_task(loop.run())]
        if follower is not None:
            tasks.append(group.create_task(follower.run()))
        await stop.wait()
        for task in tasks:
            task.cancel()
    await elector.release()
    await server.close()
    return 0


def assemble(
    settings: OperatorSettings,
    kube: KubeApi,
    http: aiohttp.ClientSession,
    elector: LeaderElector,
    woken: asyncio.Event,
    mesh: GossipMesh,
) -> ReconcileLoop:
    """Wire up the observer, applier and reconcile loop."""
    identity = SiteIdentity(settings.tls)
    metrics = OperatorMetrics(lambda: elector.is_leader)
    credentials = ProbeCredentials(settings.tls, settings.probe_credentials)
    replicas = ReplicaFinder(kube, settings.namespace, monotonic_now)
    scraper = ProviderScraper(
        http,
        monotonic_now,
        woken.set,
        random.random,
        metrics.scrapes.add,
        credentials,
        clock_offset,
        replicas=replicas,
    )
    gateway_prober = GatewayProber(identity, monotonic_now, woken.set, random.random, settings.probe_every_s)
    observer = Observer(
        kube,
        settings.site,
        settings.namespace,
        mesh,
        scraper,
        gateway_prober,
        identity,
        wake=woken.set,
        now=monotonic_now,
        random=random.random,
        gateway=settings.mesh.gateway,
        local_gateway=settings.local_gateway,
        clock_offset=clock_offset,
    )
    applier = ActionApplier(
        kube,
        observer,
        settings.instance,
        monotonic_now,
        random.random,
        metrics.actions.add,
        clock_offset=clock_offset,
    )
    return ReconcileLoop(observer, applier, mesh, metrics, elector, monotonic_now, woken)


async def _explain(args: argparse.Namespace) -> int:
    request = ExplainRequest(args.network, args.gateway, args.model)
    try:
        url = args.url or await _leader(args.context, args.kubeconfig, args.namespace)
        text = await request_explanation(url, request)
    except ExplainError as why:
        is_plain = args.url or isinstance(why, ExplainRejected)
        return _fail(str(why) if is_plain else f"{why}\n{IN_CLUSTER_HINT}")
    return _print(text)


def _print(text: str) -> int:
    """Write to stdout and return the exit code. A closed pipe is not an error."""
    try:
        with open(1, "w", encoding="utf-8", errors="replace", closefd=False) as output:
            output.write(text)
    except BrokenPipeError:
        return 0
    except OSError as error:
        return _fail(f"cannot write to standard output: {error.strerror}")
    return 0


async def _leader(context: str, kubeconfig: str, namespace: str) -> str:
    try:
        kube = await _connect(context, kubeconfig)
    except KubeError as error:
        raise ExplainError(
            f"cannot find the leader without cluster access or --url: {error.reason}"
        ) from None
    try:
        return await find_leader_url(kube, namespace)
    finally:
        await kube.close()


def _fail(why: str, code: int = 1) -> int:
    sys.stderr.write(f"grid-operator: {why}\n")
    return code
