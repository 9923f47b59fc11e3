"""Which connections of this machine count as new."""

import socket
import sys
import time

import pytest

from forge.app.faults.socket_table import read_socket_table

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="this machine is no Linux"),
]


def call(server, source):
    """Connect from *source*, close the client's end first, and return both ends."""
    with socket.socket(server.family) as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.bind(source)
        client.connect(server.getsockname())
        accepted, _ = server.accept()
        ends = client.getsockname()[:2], client.getpeername()[:2]
    with accepted:
        assert accepted.recv(1) == b""
    return ends


@pytest.mark.parametrize(("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_a_connection_with_the_ports_of_a_closed_one_is_new(family, host):
    try:
        server = socket.create_server((host, 0), family=family)
    except OSError:
        pytest.skip(f"this machine has no address {host}")
    with server:
        ends = call(server, (host, 0))
        known = read_socket_table().as_known()
        time.sleep(1.1)  # the age at which Linux reuses the ports
        assert frozenset(ends) not in read_socket_table().new_since(known)
        assert call(server, ends[0]) == ends
        assert frozenset(ends) in read_socket_table().new_since(known)
