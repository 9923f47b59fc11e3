"""A shaper delays, drops and throttles as declared, and relays deliver by it."""

import asyncio
import socket
import struct
from random import Random

import pytest

from forge.embedded.process.relays.relay import TcpRelay
from forge.embedded.process.relays.shapers import DIRECT, SEGMENT, Route, Shaper
from forge.embedded.process.relays.udp_relay import UdpRelay
from tests.kit.ports import free_port

HOST = "127.0.0.1"


def test_datagrams_are_lost_at_the_given_share_and_the_rest_stay_in_order():
    shaper = Shaper(0.05, 0.02, 0.1, random=Random(1))
    sent = [n * 0.01 for n in range(5000)]
    arrived = [(at, due) for at in sent if (due := shaper.datagram_arrival(100, at)) is not None]
    assert len(arrived) == pytest.approx(4500, abs=100)
    assert arrived == sorted(arrived, key=lambda pair: pair[1])
    delays = [due - at for at, due in arrived]
    assert (min(delays), max(delays)) == pytest.approx((0.03, 0.07), abs=0.002)


def test_a_rate_spaces_datagrams_and_drops_what_would_wait_over_a_second():
    shaper = Shaper(rate=32_000)
    assert [shaper.datagram_arrival(1000, 0.0) for _ in range(6)] == [0.25, 0.5, 0.75, 1.0, 1.25, None]


def test_a_lost_segment_stalls_a_stream_for_a_timeout_that_doubles():
    shaper = Shaper(0.04, loss=0.2, random=Random(1))
    delays = [round(shaper.stream_arrival(SEGMENT, 0.0, 0.08), 3) for _ in range(2000)]
    assert sorted(set(delays))[:3] == [0.04, 0.32, 0.88]
    assert delays.count(0.04) == pytest.approx(1600, abs=80)


class Relayed:
    """A client and a server on either side of a relay, whose route can change."""

    def __init__(self, kind, route):
        self.loop, self.route, listen = asyncio.get_running_loop(), route, (HOST, free_port())
        self.backend, self.client = socket.socket(type=kind), socket.socket(type=kind)
        self.backend.bind((HOST, 0))
        if kind == socket.SOCK_STREAM:
            self.backend.listen()
            self.relay = TcpRelay(self.loop, [listen], route=lambda _: self.route)
        else:
            self.relay = UdpRelay(self.loop, listen, lambda _: self.route)
        self.relay.set_endpoints([self.backend.getsockname()])
        self.client.connect(listen)
        self.server = self.backend
        for end in (self.backend, self.client):
            end.setblocking(False)

    async def __aenter__(self):
        if self.backend.type == socket.SOCK_STREAM:
            self.server, _ = await self.loop.sock_accept(self.backend)
        return self

    async def __aexit__(self, *_):
        self.relay.close()
        for end in (self.backend, self.client, self.server):
            end.close()

    def change(self, route):
        self.route = route
        self.relay.recheck()

    async def read(self, end):
        return await asyncio.wait_for(self.loop.sock_recv(end, 65536), 30)

    async def is_silent(self, end):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(self.loop.sock_recv(end, 1), 0.1)


async def test_a_slow_lossy_stream_arrives_whole_and_no_faster_than_its_rate():
    data = Random(1).randbytes(200_000)
    async with Relayed(socket.SOCK_STREAM, Route(Shaper(0.02, 0.02, 0.02, 8e6, Random(1)))) as link:
        begun, received = link.loop.time(), b""

        async def send():
            await link.loop.sock_sendall(link.client, data)
            link.client.shutdown(socket.SHUT_WR)

        async with asyncio.TaskGroup() as group:
            group.create_task(send())
            while piece := await link.read(link.server):
                received += piece
        assert received == data
        assert link.loop.time() - begun >= 0.2


async def test_a_reset_does_not_overtake_delayed_data():
    async with Relayed(socket.SOCK_STREAM, Route(None, Shaper(0.05))) as link:
        link.client.send(b"ask")
        await link.read(link.server)
        link.server.send(b"last words")
        link.server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        link.server.close()
        assert await link.read(link.client) == b"last words"
        with pytest.raises(ConnectionResetError):
            await link.read(link.client)


@pytest.mark.parametrize("shaper", [Shaper(60.0), Shaper(loss=1.0)], ids=["delay", "cut"])
async def test_a_stream_goes_on_as_soon_as_its_fault_ends(shaper):
    async with Relayed(socket.SOCK_STREAM, Route(shaper)) as link:
        link.client.send(b"late")
        await link.is_silent(link.server)
        link.change(DIRECT)
        assert await link.read(link.server) == b"late"


async def test_datagrams_are_delayed_one_way_and_cut_the_other():
    async with Relayed(socket.SOCK_DGRAM, Route(Shaper(0.1), Shaper(loss=1.0))) as link:
        begun = link.loop.time()
        link.client.send(b"there")
        data, peer = await link.loop.sock_recvfrom(link.server, 9)
        assert (data, link.loop.time() - begun >= 0.099) == (b"there", True)
        link.server.sendto(b"lost", peer)
        await link.is_silent(link.client)
        link.change(DIRECT)
        link.server.sendto(b"back", peer)
        assert await link.read(link.client) == b"back"
