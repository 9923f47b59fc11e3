"""A keepalive leaves a live connection as it was. tests/real/plain_kind tries those that have ended."""

import ctypes
import os
import socket
import struct
import subprocess

import pytest

from forge.host.links.keepalives import send_keepalives
from forge.plan.network.sockets import ESTABLISHED

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0, reason="only root may copy a socket out of a parent process"
)


def run(script):
    return subprocess.check_output(["sh", "-c", script], text=True)


def settings(client):
    is_on = client.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    times = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL)
    return is_on, *(client.getsockopt(socket.IPPROTO_TCP, option) for option in times)


def silence(server):
    """Make a socket drop all packets, with a filter whose only instruction returns 0."""
    so_attach_filter = 26
    program = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    server.setsockopt(socket.SOL_SOCKET, so_attach_filter, struct.pack("HP", 1, ctypes.addressof(program)))


@pytest.fixture
def connection():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname(), 60)
        server, _ = listener.accept()
    with client, server:
        yield client, server


@pytest.mark.parametrize("is_on", [0, 1])
def test_a_live_connection_keeps_working_with_its_own_settings(connection, is_on):
    client, server = connection
    client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, is_on)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 300)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 7)
    assert send_keepalives([os.fstat(client.fileno()).st_ino], run) == set()
    assert settings(client) == (is_on, 300, 7)
    client.sendall(b"?")
    assert server.recv(1) == b"?"


@pytest.mark.parametrize(
    ("option", "value", "keepalives"),
    [
        pytest.param("TCP_KEEPCNT", 2, 1, id="it outlives an unanswered keepalive"),
        pytest.param("TCP_KEEPCNT", 1, 0, id="it allows only one"),
        pytest.param("TCP_USER_TIMEOUT", 500, 0, id="it has a timeout"),
    ],
)
def test_a_connection_whose_peer_is_cut_off_stays_open(connection, option, value, keepalives):
    client, server = connection
    client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
    client.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
    silence(server)
    assert len(send_keepalives([os.fstat(client.fileno()).st_ino], run)) == keepalives
    state, _, _, unanswered = client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
    assert (state, unanswered) == (ESTABLISHED, keepalives)
