"""Graceful drain of listeners, idle connections and requests in flight."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from edge.wire.faults import End
from edge.wire.limits import Limits
from tests.edge.kit.raw_http import client, get, post
from tests.edge.wire.bare_gateway import cluster, gateway
from tests.kit.backends import OK, Received, Wire, backend, echo
from tests.kit.certs import Authority, client_context, server_context
from tests.kit.eventually import soon

BRIEF = Limits(keepalive_least_s=0.1)
STREAM = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"


async def test_drain_closes_idle_connections_and_refuses_new_ones() -> None:
    async with (
        backend(OK) as upstream,
        gateway(cluster(upstream.port), limits=BRIEF) as edge,
        client(edge.port) as raw,
    ):
        await raw.exchange(get())
        port = edge.port
        assert await edge.listener.drain(20) == 0
        assert await raw.rest() == b""
        with pytest.raises(ConnectionError):
            await asyncio.open_connection("127.0.0.1", port)


@pytest.mark.parametrize("carried", [pytest.param(0, id="new"), pytest.param(2, id="used")])
async def test_a_request_that_crosses_the_drain_is_answered(carried: int) -> None:
    """The client could not know about the drain, and cannot safely retry a POST."""
    async with backend(echo) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        for _ in range(carried):
            await raw.exchange(post(b"before"))
        await soon(lambda: len(edge.listener.connections) == 1, "the connection")
        draining = asyncio.ensure_future(edge.listener.drain(20))
        await asyncio.sleep(0)
        reply = await raw.exchange(post(b"crossing"))
        assert (reply.status, reply.body, reply.fields[b"connection"]) == (200, b"crossing", b"close")
        assert await raw.rest() == b""
        assert await draining == 0


async def test_connections_in_the_backlog_are_served() -> None:
    """The connections are in the listen backlog, not yet accepted by the event loop."""
    async with backend(echo) as upstream, gateway(cluster(upstream.port)) as edge:
        early = [socket.create_connection(("127.0.0.1", edge.port), timeout=20) for _ in range(3)]
        for plain in early:
            plain.sendall(post(b"early"))
        assert await edge.listener.drain(20) == 0
        for plain in early:
            with plain:
                assert plain.recv(65536).endswith(b"early")


async def test_a_client_in_its_handshake_is_answered(tmp_path: Path) -> None:
    """The client finishes the handshake half a round trip earlier and sends its request (RFC 8446, 2)."""
    authority = Authority(tmp_path)
    theirs, ours = ssl.MemoryBIO(), ssl.MemoryBIO()
    shown = client_context(authority).wrap_bio(theirs, ours, server_hostname="localhost")
    tls = server_context(authority.leaf("localhost"))
    async with backend(echo) as upstream, gateway(cluster(upstream.port), tls=tls) as edge:
        reader, writer = await asyncio.open_connection("127.0.0.1", edge.port)

        async def until[T](done: Callable[[], T]) -> T:
            while True:
                try:
                    return done()
                except ssl.SSLWantReadError:
                    writer.write(ours.read())
                    theirs.write(await reader.read(65536))

        async with asyncio.timeout(20):
            await until(shown.do_handshake)
            draining = asyncio.ensure_future(edge.listener.drain(20))
            await asyncio.sleep(0)
            shown.write(post(b"crossing"))
            answer = await until(lambda: shown.read(65536))
        assert answer.startswith(b"HTTP/1.1 200")
        writer.close()
        assert await draining == 0


async def test_a_keep_alive_client_gets_one_more_response() -> None:
    go_on = asyncio.Event()

    async def answer(request: Received, wire: Wire) -> None:
        await wire.send(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nab")
        await go_on.wait()
        await wire.send(b"cd")

    async with backend(answer) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        await raw.send(post(b"{}"))
        head = await raw.until(b"\r\n\r\n")
        assert b"connection: close" not in head
        draining = asyncio.ensure_future(edge.listener.drain(20))
        await asyncio.sleep(0)
        go_on.set()
        assert await raw.read(4) == b"abcd"
        assert (await raw.exchange(post(b"{}"))).fields[b"connection"] == b"close"
        assert await draining == 0


async def test_an_answer_that_is_read_slowly_is_not_cut() -> None:
    size = 16 * 1024 * 1024

    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n" % size)
        await wire.send(b"x" * size)

    async with backend(answer) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        raw.stop_reading()
        await raw.send(get())
        await soon(lambda: upstream.received != [], "the request")
        # Only now, or a stall closes the new connection as idle before it has sent its request.
        edge.listener.limits = Limits(keepalive_s=0.2, keepalive_least_s=0.1)
        draining = asyncio.ensure_future(edge.listener.drain(20))
        await asyncio.sleep(0.5)  # verify that nothing happens in this time
        raw.read_again()
        assert (await raw.reply()).whole
        assert await draining == 0


@pytest.mark.slow
async def test_an_idle_client_that_does_not_end_its_side_of_tls_holds_nothing_up(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = client_context(authority)

    def connected(port: int) -> ssl.SSLSocket:
        plain = socket.create_connection(("127.0.0.1", port), timeout=60)
        made = context.wrap_socket(plain, server_hostname="localhost")
        made.sendall(get())
        assert made.recv(12) == b"HTTP/1.1 200"
        return made

    tls = server_context(authority.leaf("localhost"))
    async with backend(OK) as upstream, gateway(cluster(upstream.port), tls=tls, limits=BRIEF) as edge:
        silent = await asyncio.to_thread(connected, edge.port)
        async with asyncio.timeout(20):  # the transport's own timeout is 30 s
            assert await edge.listener.drain(60) == 0
        silent.close()


async def test_a_live_stream_ends_by_itself_and_then_the_connection() -> None:
    go_on = asyncio.Event()

    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(STREAM + b"9\r\ndata: 1\n\n\r\n")
        await go_on.wait()
        await wire.send(b"9\r\ndata: 2\n\n\r\n0\r\n\r\n")

    async with (
        backend(answer) as upstream,
        gateway(cluster(upstream.port), limits=BRIEF) as edge,
        client(edge.port) as raw,
    ):
        await raw.send(post(b"{}"))
        await raw.until(b"data: 1\n\n\r\n")
        draining = asyncio.ensure_future(edge.listener.drain(20))
        await asyncio.sleep(0)
        go_on.set()
        assert await raw.rest() == b"9\r\ndata: 2\n\n\r\n0\r\n\r\n"
        assert await draining == 0
        assert edge.service.exchanges[0].end is End.COMPLETE


async def test_a_request_in_progress_is_answered_with_a_close() -> None:
    go_on = asyncio.Event()

    async def answer(request: Received, wire: Wire) -> None:
        await go_on.wait()
        await echo(request, wire)

    async with backend(answer) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        await raw.send(post(b"x") + post(b"never"))
        await soon(lambda: len(upstream.received) == 1, "the request upstream")
        draining = asyncio.ensure_future(edge.listener.drain(20))
        await asyncio.sleep(0)
        go_on.set()
        assert (await raw.reply()).fields[b"connection"] == b"close"
        assert await raw.rest() == b""
        assert await draining == 0
    assert len(upstream.received) == 1


async def test_requests_past_the_drain_deadline_are_aborted_and_counted() -> None:
    async def answer(_: Received, wire: Wire) -> None:
        await wire.send(STREAM + b"9\r\ndata: 1\n\n\r\n")
        await wire.until_closed()

    async with backend(answer) as upstream, gateway(cluster(upstream.port)) as edge, client(edge.port) as raw:
        await raw.send(post(b"{}"))
        await raw.until(b"data: 1\n\n\r\n")
        assert await edge.listener.drain(0.1) == 1
        assert b"0\r\n\r\n" not in await raw.rest()
        await soon(lambda: upstream.open == 0, "the upstream connection ended")
        assert edge.service.exchanges[0].end is End.DRAINED


async def test_a_swapped_service_serves_new_requests_and_old_ones_keep_theirs() -> None:
    go_on = asyncio.Event()

    async def slow(request: Received, wire: Wire) -> None:
        await go_on.wait()
        await echo(request, wire)

    async with (
        backend(slow) as old,
        backend(OK) as new,
        gateway(cluster(old.port)) as edge,
        gateway(cluster(new.port)) as other,
        client(edge.port) as one,
        client(edge.port) as two,
    ):
        await one.send(post(b"old"))
        await soon(lambda: len(old.received) == 1, "the first upstream")
        edge.listener.service = other.service
        assert (await two.exchange(get())).body == b"ok"
        go_on.set()
        assert (await one.reply()).body == b"old"
        assert (await one.exchange(get())).body == b"ok"
