"""Size, time and connection limits of TCP push/pull."""

import asyncio
import struct
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from grid.mesh.addresses import HostPort
from grid.mesh.pushpull import MAX_CONNECTIONS, MAX_REQUEST, FrameTooLarge, PushPullServer, push_pull
from tests.grid.mesh.loopback_nodes import hung_up
from tests.kit.eventually import soon


def shout(frame: bytes) -> bytes | None:
    """Respond with eight times the request's length."""
    return frame.upper() * 8 or None


@asynccontextmanager
async def serving(counts: Counter[str]) -> AsyncIterator[HostPort]:
    server = await asyncio.start_server(PushPullServer(shout, counts).serve, "127.0.0.1", 0)
    async with server:
        yield server.sockets[0].getsockname()[:2]


async def test_a_request_frame_gets_a_response_frame() -> None:
    async with serving(Counter()) as place:
        assert await push_pull(place, b"a" * 900_000) == b"A" * 7_200_000


async def test_an_unanswered_request_ends_with_a_closed_connection() -> None:
    async with serving(Counter()) as place:
        with pytest.raises(EOFError):
            await push_pull(place, b"")


async def test_a_frame_over_the_bound_is_refused_unread() -> None:
    counts: Counter[str] = Counter()
    async with serving(counts) as place:
        reader, writer = await asyncio.open_connection(*place)
        writer.write(struct.pack(">I", MAX_REQUEST + 1))
        assert await reader.read() == b""
        await hung_up(writer)
    assert counts == {"exchange_broken": 1}


async def test_an_answer_over_the_bound_is_refused() -> None:
    async def boast(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"\xff\xff\xff\xff")
        await writer.drain()
        writer.close()

    async with await asyncio.start_server(boast, "127.0.0.1", 0) as server:
        with pytest.raises(FrameTooLarge):
            await push_pull(server.sockets[0].getsockname()[:2], b"x")


async def test_an_open_connection_is_closed_at_shutdown() -> None:
    served = PushPullServer(shout, Counter())
    async with await asyncio.start_server(served.serve, "127.0.0.1", 0) as server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname()[:2])
        await soon(lambda: served.connections == 1, "it is served")
        await served.close()
        assert served.connections == 0
        async with asyncio.timeout(5):
            assert await reader.read() == b""
        await hung_up(writer)


async def test_unauthenticated_connections_are_limited() -> None:
    counts: Counter[str] = Counter()
    async with serving(counts) as place:
        idle = [await asyncio.open_connection(*place) for _ in range(MAX_CONNECTIONS + 3)]
        await soon(lambda: counts["exchange_no_place"] == 3, "three are turned away")
        for _, writer in idle:
            await hung_up(writer)
        await soon(lambda: counts["exchange_broken"] == MAX_CONNECTIONS, "the places are free again")
        assert await push_pull(place, b"a") == b"A" * 8
