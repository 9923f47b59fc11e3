"""Gossip over IPv6, through names with several addresses, and through a load balancer without TCP."""

import asyncio
import os
from contextlib import asynccontextmanager

from grid.mesh.tcp_failures import RETRIES_AT_ONCE, TcpFailures
from grid.swim.members import Member, MemberState, MemberUpdate
from grid.swim.messages import FactReceived, Lane
from tests.grid.mesh.loopback_nodes import NETWORK, all_know, hung_up, opened
from tests.kit.eventually import soon
from tests.kit.names import silent_first
from tests.kit.ports import free_port


async def large_state_arrives(sender, receiver):
    state = os.urandom(20_000)
    sender.mesh.publish(NETWORK, Lane.STATE, state)
    await soon(
        lambda: any(isinstance(e, FactReceived) and e.payload == state for e in receiver.events),
        "the state arrives",
    )


@asynccontextmanager
async def udp_balancer(port, target, copies=1):
    class Forward(asyncio.DatagramProtocol):
        def datagram_received(self, data, _):
            for _ in range(copies):
                transport.sendto(data, ("127.0.0.1", target))

    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(Forward, ("127.0.0.1", port))
    try:
        yield f"127.0.0.1:{port}"
    finally:
        transport.close()


async def test_an_ipv6_site_and_an_ipv4_site_gossip():
    async with opened("six", host="::1") as six, opened("four", [f"[::1]:{six.mesh.port}"]) as four:
        await soon(lambda: all_know([six, four]), "they meet")
        await large_state_arrives(six, four)
        await large_state_arrives(four, six)


async def test_an_advertised_name_works_although_its_first_address_is_silent():
    async with opened("west") as west:
        with silent_first(west.mesh.port) as name:
            west.mesh.readvertise(NETWORK, name)
            async with opened("east", [name]) as east:
                await soon(lambda: all_know([west, east]), "they meet")
                await large_state_arrives(west, east)
                await soon(lambda: east.node.view.table.get("west").rtt_s is not None, "a ping is answered")


async def test_the_copies_of_a_datagram_are_dropped():
    async with (
        opened("west") as west,
        udp_balancer(free_port(), west.mesh.port, copies=2) as address,
    ):
        west.mesh.readvertise(NETWORK, address)
        async with opened("east", [address]):
            counts = west.mesh.counts
            await soon(lambda: counts["duplicate"] == counts["received"] >= 3, "each copy is counted")


async def test_a_site_without_tcp_is_reported_until_tcp_passes():
    port = free_port()
    async with opened("west") as west, udp_balancer(port, west.mesh.port) as address:
        west.mesh.readvertise(NETWORK, address)
        async with opened("east", [address]) as east:
            hosted = east.mesh.hosted[NETWORK]
            hosted.tcp.retry_s = 0.1
            await soon(lambda: hosted.without_tcp == (f"west ({address})",), "it is reported")
            assert west.mesh.hosted[NETWORK].without_tcp == ()

            async def forward(reader, writer):
                far_reader, far = await asyncio.open_connection("127.0.0.1", west.mesh.port)
                size = await reader.readexactly(4)
                far.write(size + await reader.readexactly(int.from_bytes(size)))
                writer.write(await far_reader.read())
                await hung_up(far)
                await hung_up(writer)
                forwarded.set()

            forwarded = asyncio.Event()
            async with await asyncio.start_server(forward, "127.0.0.1", port):
                await forwarded.wait()
                await soon(lambda: hosted.without_tcp == () and all_know([west, east]), "it clears")


def member(address, state=MemberState.ALIVE):
    return Member(MemberUpdate("site", address, 1, 1, state), b"", since=0.0)


def test_only_lasting_failures_of_a_live_member_are_reported():
    failures = TcpFailures()
    for now in (0, 1, 2, 9):
        failures.record("a", now, succeeded=False)
    assert failures.unreachable([member("a")]) == ()
    failures.record("a", 10, succeeded=False)
    assert failures.unreachable([member("a"), member("b")]) == ("site (a)",)
    assert failures.unreachable([member("a", MemberState.SUSPECT)]) == ()
    assert failures.due([member("a", MemberState.DEAD)], 20) == []
    assert failures.unreachable([member("a")]) == ()


def test_retries_are_paced_and_take_turns():
    failures, members = TcpFailures(), [member(str(n)) for n in range(2 * RETRIES_AT_ONCE)]
    for each in members:
        failures.record(each.address, 0, succeeded=False)
    assert failures.due(members, 4) == []
    first = failures.due(members, 5)
    for address in first:
        failures.record(address, 5, succeeded=False)
    assert len(first) == RETRIES_AT_ONCE
    assert first + failures.due(members, 10) == [each.address for each in members]


async def test_a_site_that_nobody_can_connect_to_delivers_its_large_state():
    async with opened("west") as west, udp_balancer(free_port(), west.mesh.port) as address:
        west.mesh.readvertise(NETWORK, address)
        async with opened("east", [address]) as east:
            await large_state_arrives(west, east)
