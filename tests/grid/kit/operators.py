"""Certificates, processes and API readers for operator tests."""

import asyncio
import contextlib
import os
import shutil
import socket
import socketserver
import ssl
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import httpx

from grid.contract.overlay import Overlay, Scope
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.kube.api import CONFIG_MAP, KubeError
from tests.grid.kit.embedded_api import SYSTEM, EmbeddedApi
from tests.kit.certs import Authority, Leaf
from tests.kit.ports import free_port

DEADLINE_S = 60.0


def identity(folder: Path, authority: Authority, leaf: Leaf) -> Path:
    """*leaf* with its key and the CA, named as an operator expects them."""
    folder.mkdir(parents=True)
    shutil.copy(authority.path, folder / "ca.crt")
    shutil.copy(leaf.certificate, folder / "tls.crt")
    shutil.copy(leaf.key, folder / "tls.key")
    return folder


def gateway_context(authority: Authority, leaf: Leaf) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(leaf.certificate, leaf.key)
    context.load_verify_locations(authority.path)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


@contextlib.asynccontextmanager
async def tls_gateway(authority: Authority, leaf: Leaf) -> AsyncIterator[int]:
    """Run a stub gateway that only completes mTLS handshakes on a loopback port."""
    context = gateway_context(authority, leaf)

    def hang_up(connection: socket.socket, *_: object) -> None:
        connection.settimeout(10)
        with contextlib.suppress(OSError), context.wrap_socket(connection, server_side=True) as tls:
            tls.unwrap()

    # Threads, because an asyncio server leaks the connections that are in a handshake when its loop ends.
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), hang_up)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    try:
        yield server.server_address[1]
    finally:
        await asyncio.to_thread(server.shutdown)
        await asyncio.to_thread(server.server_close)


class Operator:
    """One operator process."""

    def __init__(self, process: asyncio.subprocess.Process, port: int) -> None:
        self.process = process
        self.url = f"http://127.0.0.1:{port}"

    def client(self) -> httpx.AsyncClient:
        """Return a client for the plain HTTP admin endpoints, skipping the slow load of CA certificates."""
        return httpx.AsyncClient(base_url=self.url, trust_env=False, verify=False)

    async def get(self, path: str) -> httpx.Response:
        async with self.client() as http:
            return await http.get(path)

    async def explain(self, network: str, gateway: str) -> str:
        async with self.client() as http:
            return (await http.post("/explain", json={"network": network, "gateway": gateway})).text

    async def is_leader(self) -> bool | None:
        """Whether the operator is the leader; None if it does not respond."""
        try:
            return bool((await self.get("/status")).json()["leads"])
        except httpx.HTTPError:
            return None

    async def ready(self) -> int:
        """The status of /readyz."""
        return (await self.get("/readyz")).status_code

    async def kill(self) -> None:
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()

    async def stop(self) -> int:
        """Send SIGTERM and return the exit code."""
        self.process.terminate()
        return await asyncio.wait_for(self.process.wait(), DEADLINE_S)


@contextlib.asynccontextmanager
async def operator(api: EmbeddedApi, tls: Path, site: str, **env: str) -> AsyncIterator[Operator]:
    """A running operator; killed at the end, if it still runs."""
    port = free_port()
    settings = {
        "GRID_SITE": site,
        "GRID_TLS_DIR": str(tls),
        "GRID_ADMIN_ADDR": f"127.0.0.1:{port}",
        "GRID_LEASE_S": "6",
        "GRID_PROBE_EVERY_S": "0.2",
        "KUBECONFIG": str(api.kubeconfig),
        **env,
    }
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "grid.reconcile.main", env={**os.environ, **settings}
    )
    running = Operator(process, port)
    try:
        yield running
    finally:
        await running.kill()


async def overlay_of(api: EmbeddedApi, gateway: str) -> Overlay | None:
    """Parse a gateway's ConfigMap as the gateway would; return None if it has no valid overlay."""
    try:
        found = await api.client.get(CONFIG_MAP, f"grid-overlay-production-{gateway}", SYSTEM)
        return parse(
            found["data"]["grid-config.json"].encode(), expected=Scope("production", gateway, gateway)
        )
    except KubeError, OverlayRejected, KeyError:
        return None


async def told(api: EmbeddedApi, gateway: str) -> list[str]:
    """List candidates by cluster, best first; a `=` prefix means existing sessions only."""
    overlay = await overlay_of(api, gateway)
    return [
        ("=" if candidate.admission == "existing_only" else "") + candidate.cluster
        for candidate in (overlay.candidates if overlay else ())
    ]
