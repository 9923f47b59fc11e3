"""A connection is reset on a kernel that answers EBUSY while a thread reads the socket, as Linux 5.15 may.

The sockets are real. Only `connect` is replaced, by one that fails until the reading thread has ended.
"""

import ctypes
import errno
import os
import socket
import subprocess
import threading
from types import SimpleNamespace

import pytest

from forge.embedded.process.faults import service_sockets
from forge.host.links.resets import Resets, reset_connections
from forge.plan.network.sockets import ESTABLISHED, LISTENING, TcpSocket

BUSY_PERL = """perl() {{ command perl -e 'BEGIN {{ *CORE::GLOBAL::connect = sub {{
  if (-e "{busy}") {{ $! = 16; return 0 }} CORE::connect($_[0], $_[1]) }} }}' "$@"; }}
"""


@pytest.fixture
def connection(tmp_path):
    """Yield a client, and a server's socket on which a thread blocks for as long as the file `busy` exists."""
    busy = tmp_path / "busy"
    busy.touch()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname(), 60)
        server, _ = listener.accept()
    reader = threading.Thread(target=lambda: (server.recv(1), busy.unlink()), daemon=True)
    reader.start()
    with client, server:
        yield server, busy
        with pytest.raises(ConnectionError):
            _ = client.recv(1) or client.send(b"?")


def test_the_embedded_runtime_wakes_the_reader(connection, monkeypatch):
    server, busy = connection
    real = ctypes.CDLL(None, use_errno=True)

    def connect(*arguments):
        ctypes.set_errno(errno.EBUSY)
        return -1 if busy.exists() else real.connect(*arguments)

    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: SimpleNamespace(connect=connect))
    service_sockets.disconnect(server)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may copy a socket out of a parent process")
def test_the_helper_of_a_container_wakes_the_reader(connection):
    server, busy = connection
    listener = TcpSocket("10.0.0.1", 80, "0.0.0.0", 0, LISTENING, 1)
    accepted = TcpSocket("10.0.0.1", 80, "10.0.0.2", 9, ESTABLISHED, os.fstat(server.fileno()).st_ino)
    tables = iter([[listener, accepted], [listener]])

    def run(script):
        return subprocess.check_output(["sh", "-c", BUSY_PERL.format(busy=busy) + script], text=True)

    assert reset_connections(lambda: next(tables), run, lambda _: True) == Resets(1)
