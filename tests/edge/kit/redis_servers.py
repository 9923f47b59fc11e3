"""A real Redis or Valkey server that a test can pause and kill, and gateways that use it."""

import asyncio
import hashlib
import json
import shutil
import signal
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
import redis

from tests.edge.kit.in_process_gateway import Edge, edge
from tests.kind import fetch
from tests.kit.eventually import eventually, soon
from tests.kit.ports import free_port
from tests.plugins.skips import not_installed

PATIENT = {"timeout_ms": 30_000, "down_after_ms": 30_000, "sync_interval_ms": 10}
"""Store options with which a loaded machine is not mistaken for a slow store."""
LONG_WINDOW_S = 31 * 86_400
_program = "redis-server"


@pytest.fixture(params=["redis", "valkey"])
def either_store(request, monkeypatch):
    """Make `redis_server` start each of the two in turn."""
    if request.param == "valkey":
        if not (program := fetch.valkey(install=False)).exists():
            pytest.skip(fetch.unsupported() or "Valkey is not installed; `make real-tools` installs it")
        monkeypatch.setitem(globals(), "_program", str(program))
    return request.param


@dataclass
class RedisServer:
    folder: Path
    port: int
    arguments: tuple[str, ...]
    process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{self.port}/0"

    def start(self) -> None:
        """Start with no data."""
        argv = [_program, "--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        self.process = subprocess.Popen([*argv, *self.arguments], cwd=self.folder, stdout=subprocess.DEVNULL)
        eventually(self._listens)

    def pause(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        assert self.process is not None
        self.process.kill()
        self.process.wait()

    def call(self, *command: Any) -> Any:
        with redis.Redis("127.0.0.1", self.port, protocol=2) as client:
            return client.execute_command(*command)

    def _listens(self) -> bool:
        assert self.process is not None
        assert self.process.poll() is None, "redis-server exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


@contextmanager
def redis_server(folder: Path, *arguments: str) -> Iterator[RedisServer]:
    if shutil.which(_program) is None:
        pytest.skip(not_installed("redis-server"))
    server = RedisServer(folder, free_port(), arguments)
    try:
        server.start()
        yield server
    finally:
        server.kill()


def gateway_config(filters: list[Any], clusters: Mapping[str, int], store: Mapping[str, Any] | None) -> str:
    """Authenticate tenants whose key is their name, then run *filters*. *clusters* are loopback ports."""
    tenants = ("acme", "globex", "initech")
    keys = [{"sha256": hashlib.sha256(name.encode()).hexdigest(), "tenant": name} for name in tenants]
    chain = [
        {"filter": "api_key_auth", "keys": keys},
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        *filters,
        {"filter": "load_balancer"},
    ]
    config = {
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": chain}],
        "clusters": [{"name": name, "endpoints": [f"127.0.0.1:{port}"]} for name, port in clusters.items()],
        "admin": {"address": "127.0.0.1:0"},
    }
    return json.dumps({**config, "store": store} if store else config)


def quota_config(port: int, store: Mapping[str, Any] | None = None, **quota: Any) -> str:
    filters = [
        {"filter": "quota", "window_secs": LONG_WINDOW_S, **quota},
        {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "models"}]},
    ]
    return gateway_config(filters, {"models": port}, store)


@dataclass
class Front:
    """A gateway and a client of it."""

    edge: Edge
    client: httpx.AsyncClient

    async def ask(
        self,
        tenant: str = "acme",
        session: str | None = None,
        path: str = "/v1/chat/completions",
        **more: Any,
    ) -> httpx.Response:
        headers = {
            "Authorization": f"Bearer {tenant}",
            **({"X-Praxis-Session-ID": session} if session else {}),
        }
        return await self.client.post(path, headers=headers, json=chat(**more))

    async def statuses(self, count: int, tenant: str = "acme") -> list[int]:
        return [(await self.ask(tenant)).status_code for _ in range(count)]

    async def admin(self, path: str) -> httpx.Response:
        return await self.client.get(f"http://127.0.0.1:{self.edge.admin_port}{path}")

    def waits(self, outcome: str | None = None) -> float:
        outcomes = (outcome,) if outcome else ("answered", "timeout", "failed")
        return sum(map(self.edge.process.metrics.store_waits.value, outcomes))

    async def sees_store(self, *, up: bool) -> None:
        store = self.edge.process.store
        await soon(lambda: store.status().up is up and store.is_usable is up, f"store up: {up}", 60)

    async def hang_up(self, until: bytes, **more: Any) -> None:
        """Send a request, and disconnect once the response contains *until*."""
        reader, writer = await self.send(**more)
        await reader.readuntil(until)
        writer.close()

    async def send(self, **more: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.edge.port())
        body = json.dumps(chat(**more)).encode()
        head = b"POST /v1/chat/completions HTTP/1.1\r\nHost: edge\r\nAuthorization: Bearer acme\r\n"
        writer.write(head + b"Content-Length: %d\r\n\r\n%b" % (len(body), body))
        return reader, writer


def chat(**more: Any) -> dict[str, Any]:
    return {"model": "shared-model", "messages": [{"role": "user", "content": "count to three"}], **more}


@asynccontextmanager
async def front(folder: Path, config: str, *, follow: bool = False) -> AsyncIterator[Front]:
    async with (
        edge(folder, config, follow=follow) as running,
        httpx.AsyncClient(base_url=running.url(), timeout=60, verify=False) as client,  # no TLS: skip the CAs
    ):
        yield Front(running, client)


def json_reply(body: Mapping[str, Any], status: int = 200, headers: bytes = b"") -> bytes:
    data = json.dumps(body).encode()
    head = b"HTTP/1.1 %d X\r\ncontent-type: application/json\r\n%b" % (status, headers)
    return head + b"content-length: %d\r\n\r\n%b" % (len(data), data)


USES_100 = json_reply({"usage": {"prompt_tokens": 40, "completion_tokens": 60}})
