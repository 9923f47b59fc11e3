"""A connection to a host that stops acknowledging packets ends, and frees its slot."""

import ctypes
import socket
import struct
import sys

import pytest

from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.kit.backends import backend

pytestmark = [pytest.mark.slow, pytest.mark.long]

SO_ATTACH_FILTER = 26
DROP_EVERYTHING = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # BPF: return 0
CONFIG = """
    listeners: [{name: main, address: "127.0.0.1:0", filter_chains: [main]}]
    filter_chains:
      - name: main
        filters: [{filter: router, routes: [{path_prefix: /, cluster: own}]}, {filter: load_balancer}]
    clusters:
      - name: own
        endpoints: ["127.0.0.1:%d"]
        health_check: {type: http, interval_ms: 1000, timeout_ms: 900, unhealthy_threshold: 2}
"""


@pytest.mark.skipif(sys.platform != "linux", reason="socket filters are Linux's")
async def test_a_request_ends_soon_after_its_host_lost_power(tmp_path):
    has_power = True

    async def answer(request, wire):
        nonlocal has_power
        if request.line.startswith(b"POST"):
            has_power = False
            program = struct.pack("HL", 1, ctypes.addressof(DROP_EVERYTHING))
            wire.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)
        if has_power:
            await wire.send(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        else:
            await wire.until_closed()

    async with (
        backend(answer) as own,
        edge(tmp_path, CONFIG % own.port) as gateway,
        raw_http.client(gateway.port()) as client,
    ):
        reply = await client.exchange(raw_http.post(b"{}"))
    assert reply.status == 502
