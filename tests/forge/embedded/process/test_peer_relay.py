"""A relay between two services lets no connection through before the server listens."""

import asyncio
import errno
import select
import socket

from forge.embedded.process.peer_connection import Side
from forge.embedded.process.peer_relay import PeerRelay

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
