"""A relay between two services connects a client only to a server that is there for it."""

import asyncio
import errno
import select
import socket
import struct
from contextlib import suppress

import pytest

from forge.embedded.process.relays.peer_connection import Side
from forge.embedded.process.relays.peer_relay import PeerRelay

pytestmark = pytest.mark.slow

FIRST_RETRANSMISSION_S = 1.0


async def test_a_connection_that_waited_for_a_dead_server_opens_only_once_it_listens():
    loop = asyncio.get_running_loop()
    with socket.socket() as server, socket.socket() as waiting, socket.socket() as fresh:
        server.bind(("127.0.0.1", 0))
        server.setblocking(False)
        relay = PeerRelay(loop, "127.0.0.1", server.getsockname())
        try:
            relay.on_exit(Side.SERVER)
            assert relay.connect(waiting) == errno.EINPROGRESS
            relay.on_start(Side.SERVER)
            await asyncio.sleep(FIRST_RETRANSMISSION_S + 0.3)
            assert select.select([], [waiting], [], 0)[1] == []
            assert relay.connect(fresh) == errno.ECONNREFUSED

            server.listen()
            async with asyncio.timeout(60):
                accepted, _ = await loop.sock_accept(server)
                with accepted:
                    waiting.sendall(b"x")
                    assert await loop.sock_recv(accepted, 1) == b"x"
        finally:
            relay.close()


async def test_a_check_that_gives_up_in_the_handshake_leaves_nothing_to_the_next_client():
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        server.setblocking(False)
        relay = PeerRelay(loop, "127.0.0.1", server.getsockname())
        try:
            async with asyncio.timeout(60):
                with socket.socket() as check:  # as HAProxy's, which resets instead of the last ACK
                    check.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
                    check.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    relay.connect(check)
                of_check, _ = await loop.sock_accept(server)
                relay.connect(client)
                client.sendall(b"x")
                of_client, _ = await loop.sock_accept(server)
                with of_check, of_client:
                    assert await loop.sock_recv(of_client, 1) == b"x"
                    with suppress(ConnectionResetError):
                        assert await loop.sock_recv(of_check, 1) == b""
        finally:
            relay.close()
