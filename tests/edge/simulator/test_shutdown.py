"""SIGTERM loses no request on a connection that a gateway keeps alive."""

from __future__ import annotations

import http.client
import socket
import subprocess
import sys
import time
from contextlib import closing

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
