"""A partition blocks a client by the cluster that owns its socket, and relays hold or drop its traffic."""

import asyncio
import json
import os
import socket
import sys

import pytest

from forge.embedded.lb import impairments
from forge.embedded.lb.partition import APPLIED, WANTED, Partition
from forge.embedded.process.relays.relay import TcpRelay
from forge.embedded.process.relays.shapers import BLOCKED, DIRECT
from forge.embedded.process.relays.udp_relay import UdpRelay
from forge.embedded.process.spec import ProcessSpec
from forge.embedded.process.supervisor import Supervisor
from tests.kit.eventually import soon
from tests.kit.ports import free_port

HOST = "127.0.0.1"
POD = """
import os, socket, sys, time
if os.fork() == 0:
    tcp, udp = socket.create_connection(("127.0.0.1", int(sys.argv[2]))), socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("0.0.0.0", 0))
    with open("ports.new", "w") as file:
        print(tcp.getsockname()[1], udp.getsockname()[1], file=file)
    os.rename("ports.new", sys.argv[1])
time.sleep(600)
"""


async def test_traffic_is_blocked_only_across_the_partition(tmp_path):
    east, west, ports = tmp_path / "east", tmp_path / "west", tmp_path / "ports"
    west.mkdir()
    supervisor = Supervisor(east / "node" / "processes", f"test-{tmp_path.name}")
    listener = socket.create_server((HOST, 0))
    service = listener.getsockname()
    try:
        argv = (sys.executable, "-c", POD, str(ports), str(service[1]))
        supervisor.create(ProcessSpec(name="pod.main", argv=argv, root=str(tmp_path / "root")))
        await soon(ports.exists, "the pod's child has bound its sockets")
        inside = zip(("tcp", "udp"), map(int, ports.read_text().split()), strict=True)
        with socket.create_connection(service) as outside:
            clients = [
                *((protocol, (HOST, port)) for protocol, port in inside),
                ("tcp", outside.getsockname()),
            ]
            for isolated, at_east, at_west in (
                ([], [False, False, False], [False, False, False]),
                ([east], [False, False, True], [True, True, False]),
                ([east, west], [False, False, True], [True, True, True]),
            ):
                for folder, expected in ((east, at_east), (west, at_west)):
                    (folder / WANTED).write_text(json.dumps(list(map(str, isolated))))
                    partition = Partition(folder)
                    partition.reload(lambda: None)
                    assert [partition.blocks(*client, service) for client in clients] == expected
                    assert (folder / APPLIED).read_text() == (folder / WANTED).read_text()
    finally:
        listener.close()
        await supervisor.close()


@pytest.mark.parametrize(
    ("rules", "wanted", "applied", "text"),
    [(Partition, WANTED, APPLIED, "[]"), (impairments.Links, impairments.WANTED, impairments.APPLIED, "{}")],
)
def test_a_repeated_signal_leaves_a_current_receipt_alone(tmp_path, rules, wanted, applied, text):
    (tmp_path / wanted).write_text(text)
    receipt = tmp_path / applied
    receipt.write_text("outdated")
    daemon = rules(tmp_path)
    daemon.reload(lambda: None)
    assert receipt.read_text() == text
    os.utime(receipt, (0, 0))
    daemon.reload(lambda: None)
    assert receipt.stat().st_mtime == 0


@pytest.mark.parametrize("protocol", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["tcp", "udp"])
async def test_an_open_connection_is_cut_both_ways_and_only_tcp_delivers_late(protocol):
    loop, listen, blocked = asyncio.get_running_loop(), (HOST, free_port()), []
    is_tcp = protocol == socket.SOCK_STREAM
    relay = (TcpRelay if is_tcp else UdpRelay)(
        loop, [listen] if is_tcp else listen, route=lambda _: BLOCKED if blocked else DIRECT
    )
    with socket.socket(type=protocol) as backend, socket.socket(type=protocol) as client:
        backend.bind((HOST, 0))
        backend.setblocking(False)
        relay.set_endpoints([backend.getsockname()])
        if is_tcp:
            backend.listen()
        client.connect(listen)
        client.setblocking(False)
        client.send(b"0")
        with (await loop.sock_accept(backend))[0] if is_tcp else backend as server:
            _, peer = await loop.sock_recvfrom(server, 1)
            if not is_tcp:
                server.connect(peer)
            blocked.append(True)
            relay.recheck()
            client.send(b"1")
            server.send(b"1")
            for end in (client, server):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(loop.sock_recv(end, 1), 0.1)
            blocked.clear()
            relay.recheck()
            client.send(b"2")
            server.send(b"2")
            assert [await loop.sock_recv(end, 1) for end in (client, server)] == [
                b"1" if is_tcp else b"2"
            ] * 2
    relay.close()
