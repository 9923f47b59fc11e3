"""Find out which process owns a client's socket."""

import os
import socket
import subprocess
from contextlib import ExitStack

import pytest

from forge.embedded.process.sessions import OwnedSockets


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
