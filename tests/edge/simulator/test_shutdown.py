"""SIGTERM loses no request on a connection that a gateway keeps alive, and no connection is left open."""

import asyncio
import http.client
import socket
import subprocess
import sys
import time
from contextlib import closing, suppress

import pytest

from tests.kit import simulators
from tests.kit.backends import free_port


def wait_until_listening(port, *, expected):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with socket.socket() as probe:
            if (probe.connect_ex(("127.0.0.1", port)) == 0) == expected:
                return
        time.sleep(0.02)
    raise TimeoutError


def get(connection):
    connection.request("GET", "/v1/models")
    response = connection.getresponse()
    response.read()
    return response.status, response.getheader("Connection")


@pytest.mark.slow
def test_a_request_sent_during_shutdown_is_answered_and_told_to_close():
    port = free_port()
    options = ["--host=127.0.0.1", f"--port={port}", f"--admin-port={free_port()}"]
    with (
        subprocess.Popen([sys.executable, "-m", "edge.simulator", *options]) as process,
        closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as busy,
        closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as idle,
    ):
        try:
            wait_until_listening(port, expected=True)
            assert get(busy) == get(idle) == (200, None)
            process.terminate()
            wait_until_listening(port, expected=False)
            assert get(busy) == (200, "close")
            assert process.wait(30) == 0
        finally:
            process.kill()


@pytest.mark.parametrize("turns", range(8))
async def test_a_connection_that_arrives_as_the_simulator_stops_is_closed(turns):
    """Each case connects at another turn of the event loop."""
    loop = asyncio.get_running_loop()
    with socket.socket() as client:

        async def connect(port):
            for _ in range(turns):
                await asyncio.sleep(0)
            return client.connect_ex(("127.0.0.1", port))

        async with asyncio.TaskGroup() as group, simulators.running() as simulator:
            connecting = group.create_task(connect(simulator.port))
            for _ in range(3):
                await asyncio.sleep(0)
        if await connecting == 0:
            client.setblocking(False)
            with suppress(ConnectionResetError):
                assert await asyncio.wait_for(loop.sock_recv(client, 1), 10) == b""
