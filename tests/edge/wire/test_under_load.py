"""Load with concurrent faults: no corruption, no uncounted request and no leaks.

Some seconds by default; EDGE_LOAD_S=120 for longer. The seed is printed, EDGE_LOAD_SEED repeats it.
"""

import asyncio
import os
import random
import resource
import ssl
import time
from collections import Counter
from pathlib import Path

import pytest

from edge.chain import Chain, Exchange, Response, Step, Traits
from edge.tls import CertificateFiles, ListenerFiles, ListenerTls
from edge.wire.faults import End
from tests.edge.kit.raw_http import Closed, RawClient, client, post
from tests.edge.wire.bare_gateway import Gateway, SendTo, cluster, gateway
from tests.kit.backends import Backend, Received, Wire, backend
from tests.kit.certs import Authority, client_context
from tests.kit.eventually import soon

pytestmark = pytest.mark.slow

LOAD_S = float(os.environ.get("EDGE_LOAD_S", "6"))
SEED = int(os.environ.get("EDGE_LOAD_SEED", str(time.time_ns() % 1_000_000_007)))
CLIENTS = 24
MAX_GROWTH_KB = 64 * 1024

STREAM = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"


def _event(body: bytes, n: int) -> bytes:
    return b"data: %b %d\n\n" % (body[:20], n)


async def _answer(request: Received, wire: Wire) -> None:
    """Respond as the request body specifies: echo, stream, broken stream or reset."""
    kind = request.body[:1]
    if kind == b"r":
        wire.reset()
    elif kind == b"e":
        await wire.send(
            b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(request.body), request.body)
        )
    else:
        await wire.send(STREAM)
        for n in range(20):
            event = _event(request.body, n)
            await wire.send(b"%x\r\n%b\r\n" % (len(event), event))
            if kind == b"b" and n == 10:
                wire.reset()
                return
            await asyncio.sleep(0.002)
        await wire.send(b"0\r\n\r\n")


class Visitor:
    """A client that verifies every response byte and sometimes disconnects midway."""

    def __init__(self, edge: Gateway, context: ssl.SSLContext, seed: int, deadline: float) -> None:
        self._edge, self._context, self._deadline = edge, context, deadline
        self._rng = random.Random(seed)
        self.seen: Counter[str] = Counter()

    async def run(self) -> None:
        while time.monotonic() < self._deadline:
            async with client(self._edge.port, tls=self._context, sni="localhost") as raw:
                for _ in range(self._rng.randrange(1, 12)):
                    if not await self._ask(raw):
                        break

    async def _ask(self, raw: RawClient) -> bool:
        """Send one request; return whether the connection is reusable."""
        kind = self._rng.choice("eeeessssbr")
        size = self._rng.choice((40, 900, 70_000 if kind == "e" else 900))
        body = kind.encode() + b"%019d" % self._rng.getrandbits(60) + b"x" * size
        await raw.send(post(body))
        if kind in "se" and self._rng.random() < 0.1:
            self.seen["left"] += 1
            raw.reset() if self._rng.random() < 0.5 else raw.close()
            return False
        try:
            reply = await raw.reply()
        except Closed:
            raise AssertionError("closed without an answer") from None
        self.seen[f"{kind} {reply.status}"] += 1
        self._check(kind, body, reply.body, whole=reply.whole)
        return reply.whole and b"connection" not in reply.fields

    def _check(self, kind: str, body: bytes, got: bytes, *, whole: bool) -> None:
        if kind == "e":
            assert whole
            assert got == body
        elif kind == "s":
            assert whole
            assert got == b"".join(_event(body, n) for n in range(20))
        elif kind == "b":
            assert not whole
            assert b"".join(_event(body, n) for n in range(20)).startswith(got.partition(b"event: error")[0])
        else:
            assert b"upstream_reset" in got


class Counting:
    """Counts how requests begin and end."""

    traits = Traits()

    def __init__(self) -> None:
        self.begun = 0
        self.ends: Counter[End | None] = Counter()

    def on_head(self, exchange: Exchange) -> Response | None:
        self.begun += 1
        return None

    def on_end(self, exchange: Exchange) -> None:
        self.ends[exchange.end] += 1


async def _forget(edge: Gateway, *backends: Backend) -> None:
    """Keep the test's own records from growing."""
    while True:
        await asyncio.sleep(0.1)
        edge.service.exchanges.clear()
        for upstream in backends:
            upstream.received.clear()


async def _reload(edge: Gateway, tls: ListenerTls, authority: Authority, counting: Step) -> None:
    """Keep replacing the chain, cluster and certificate."""
    ports = [endpoint.port for endpoint in edge.clusters[0].endpoints]
    before = edge.clusters[0]
    while True:
        await asyncio.sleep(0.25)
        made = cluster(*ports)
        edge.service.chain = Chain([counting, Step("send_to", SendTo((made,)))])
        before.close()
        before = made
        authority.leaf("localhost")
        tls.reload()


@pytest.mark.long
async def test_no_corruption_under_load(tmp_path: Path) -> None:
    print(f"EDGE_LOAD_SEED={SEED}")  # noqa: T201 - a run that fails must tell its seed
    ca = Authority(tmp_path)
    leaf = ca.leaf("localhost")
    tls = ListenerTls(ListenerFiles((CertificateFiles(leaf.certificate, leaf.key),)))
    context = client_context(ca)
    counting = Counting()
    async with (
        backend(_answer) as one,
        backend(_answer) as two,
        gateway(cluster(one.port, two.port), steps=[Step("counting", counting)], tls=tls.context) as edge,
    ):
        await Visitor(edge, context, SEED, time.monotonic() + 0.5).run()
        tasks, files, memory = _held()
        deadline = time.monotonic() + LOAD_S
        visitors = [Visitor(edge, context, SEED + n, deadline) for n in range(CLIENTS)]
        reloading = asyncio.ensure_future(_reload(edge, tls, ca, Step("counting", counting)))
        forgetting = asyncio.ensure_future(_forget(edge, one, two))
        await asyncio.gather(*(visitor.run() for visitor in visitors))
        reloading.cancel()
        forgetting.cancel()
        await soon(lambda: not edge.listener.connections, "clients gone")
        assert set(counting.ends) == {End.COMPLETE, End.CLIENT_GONE, End.UPSTREAM_BROKE}
        assert counting.ends.total() == counting.begun
        seen = sum((visitor.seen for visitor in visitors), Counter[str]())
        assert set(seen) <= {"e 200", "s 200", "b 200", "r 502", "left"}
        assert len(seen) == 5
        edge.service.exchanges.clear()
        for upstream in tuple(edge.engine.connector.upstreams):
            assert upstream.active_request is None
        await soon(lambda: not edge.engine.connector.upstreams, "idle upstreams aged out")
        await soon(lambda: len(edge.engine.wheel) == 0, "timers gone")
        await soon(lambda: _held()[0] <= tasks, "tasks gone")
        await soon(lambda: _held()[1] <= files, "files closed")
        assert _held()[2] - memory < MAX_GROWTH_KB


def _held() -> tuple[int, int, int]:
    """Return the task count, open file count and peak memory in KiB."""
    files = len(list(Path("/proc/self/fd").iterdir()))
    return len(asyncio.all_tasks()), files, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
