"""Find out which process owns a client's socket."""

import os
import socket
import struct
import subprocess
from contextlib import ExitStack

import pytest

from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.kernel.socket_inodes import (
    find_inodes,
    has_sock_diag,
    listening_addresses,
    read_inodes,
    socket_table,
)


def test_two_connections_from_one_port_have_their_own_owners():
    with ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        theirs, ours = (stack.enter_context(socket.socket()) for _ in servers)
        source = ("127.0.0.1", 0)
        for client, server in zip((theirs, ours), servers, strict=True):
            client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            client.bind(source)
            client.connect(server.getsockname())
            source = client.getsockname()
        pod = stack.enter_context(
            subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[theirs.fileno()])
        )
        owned = OwnedSockets([pod.pid])
        assert [owned.has("tcp", source, server.getsockname()) for server in servers] == [True, False]


@pytest.mark.parametrize("connected", [False, True])
@pytest.mark.parametrize("bound", ["127.0.0.1", ""])
def test_a_udp_socket_need_not_be_connected(bound, connected):
    server = ("127.0.0.1", 9)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.bind((bound, 0))
        if connected:
            client.connect(server)
        assert OwnedSockets([os.getpid()]).has("udp", ("127.0.0.1", client.getsockname()[1]), server)


@pytest.mark.parametrize("find", [find_inodes, read_inodes])
@pytest.mark.parametrize("protocol", ["tcp", "udp"])
@pytest.mark.parametrize(
    ("family", "host"), [(socket.AF_INET, "127.0.0.2"), (socket.AF_INET6, "::ffff:127.0.0.2")]
)
def test_a_socket_is_found_until_it_is_closed(find, protocol, family, host):
    kind, tables = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM, {}
    with socket.create_server(("127.0.0.2", 0)) as listener, socket.socket(family, kind) as client:
        server = listener.getsockname()
        client.connect((host, server[1]))
        source = ("127.0.0.1", client.getsockname()[1])
        assert find(protocol, source, server, tables) == {os.fstat(client.fileno()).st_ino}
        assert bool(tables) == (find is read_inodes or not has_sock_diag(protocol))
        client.close()
        assert find(protocol, source, server, {}) == set()


def test_a_listener_is_not_taken_for_a_client_that_has_reset():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # Without a bind, the client may share its port with other processes' connections.
        with socket.create_connection(listener.getsockname(), source_address=("127.0.0.1", 0)) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            source = client.getsockname()
        with socket.create_server(source):
            assert not OwnedSockets([os.getpid()]).has("tcp", source, listener.getsockname())


def test_the_listeners_are_those_of_proc_net():
    hosts = [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET, "127.0.0.9")] * 200  # more than one reply holds
    hosts.append((socket.AF_INET6, "::ffff:127.0.0.2"))
    with ExitStack() as stack:
        own = set()
        for family, host in hosts:
            server = stack.enter_context(socket.socket(family))
            server.bind((host, 0))
            server.listen()
            own.add(os.fstat(server.fileno()).st_ino)
        client = stack.enter_context(socket.create_connection(("127.0.0.2", server.getsockname()[1])))
        found = listening_addresses()
        assert os.fstat(client.fileno()).st_ino not in found
        assert {inode: found[inode] for inode in own} == {
            row.inode: row.local for row in socket_table("tcp") if row.inode in own
        }
