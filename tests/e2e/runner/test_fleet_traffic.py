"""The verifier reads why a real gateway broke a stream."""

import asyncio

import pytest

from e2e.lab.http_client import Endpoint, HttpConnection
from e2e.runner.fleet_traffic import stream_error
from tests.edge.kit.two_hops import BODY, CHAT, TwoHops

HEAD = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    ("sent", "error"),
    [
        (b"data: {}\n\n", "upstream_idle_timeout"),
        (b"data: {", "RemoteProtocolError"),
        (b"data: [DONE]\n\n", "RemoteProtocolError"),
    ],
    ids=["between events", "inside an event", "before the last chunk"],
)
async def test_a_stream_that_stalls(tmp_path, sent, error):
    async def stall(_, wire):
        await wire.send(HEAD + b"%x\r\n%b\r\n" % (len(sent), sent))
        await wire.until_closed()

    async with TwoHops(tmp_path) as hops:
        await hops.add_backend(stall, read_timeout_ms=200, first_byte_timeout_ms=60_000)
        await hops.start_edge()
        client = HttpConnection(Endpoint("127.0.0.1", hops.edge.port(), "edge.test", None), 60)
        response = await asyncio.to_thread(
            client.send, "POST", CHAT.decode(), BODY, {"x-api-key": "key-of-acme"}
        )
    assert response.status == 0
    assert stream_error(response).startswith(error)
