"""The limits on a request's size, on its members, and on all bodies together."""

import asyncio
import gzip
import http.client
import json
from contextlib import closing

import pytest

from tests.edge.kit import raw_http
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.kit.backends import backend

PHOTOS = b'{"model": "llama", "input": "%b"}' % (b"A" * 12_000_000)


def upload(port):
    """Send the whole body before reading, as most clients do."""
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("POST", "/v1/responses", PHOTOS)
        reply = connection.getresponse()
        return reply.status, reply.read()


async def answer(folder, **settings):
    async with backend() as server, Office(folder) as office:
        office.model["servers"] = [f"http://127.0.0.1:{server.port}"]
        await office.start(has_keys=False, **settings)
        return await asyncio.to_thread(upload, office.port)


async def test_a_chat_with_several_photos_is_served(tmp_path):
    assert await answer(tmp_path) == (200, b"ok")


async def test_a_client_that_sends_too_much_is_told_the_limit(tmp_path):
    status, body = await answer(tmp_path, max_request_bytes=1000)
    assert status == 413
    assert b"limit of 1000 bytes" in body


LARGE = b'{"model": "llama", "input": "%b"}' % (b"A" * 500_000)
CHUNKED = b"POST /v1/responses HTTP/1.1\r\nHost: gateway\r\nTransfer-Encoding: chunked\r\n\r\n"
UPLOADS = {
    "with a length": raw_http.post(LARGE),
    "chunked": CHUNKED + b"%x\r\n%b\r\n0\r\n\r\n" % (len(LARGE), LARGE),
    "compressed": raw_http.post(gzip.compress(LARGE), b"/v1/responses", b"Content-Encoding: gzip"),
}


@pytest.mark.parametrize("large", UPLOADS.values(), ids=UPLOADS)
@in_virtual_time
async def test_a_stalled_upload_holds_what_it_sent_and_leaves_room_for_small_requests(tmp_path, large):
    async with backend() as server, Office(tmp_path) as office:
        office.model["servers"] = [f"http://127.0.0.1:{server.port}"]
        await office.start(has_keys=False, max_request_bytes=600_000, runtime={"max_buffered_bytes": 1 << 20})
        async with raw_http.client(office.port) as stalled:
            await stalled.send(raw_http.post(LARGE)[:1000])
            replies = [await office.send(large)]
            await stalled.send(raw_http.post(LARGE)[1000:-1])
            await asyncio.sleep(1)
            replies += [await office.send(large), await office.ask()]
        await asyncio.sleep(1)
        replies.append(await office.send(large))
        assert office.edge.server.engine.bodies.held == 0
    assert [reply.status for reply in replies] == [200, 503, 200, 200]
    assert replies[1].fields[b"retry-after"] == b"1"


@pytest.mark.parametrize(
    ("members", "status"),
    [
        pytest.param(json.dumps(dict.fromkeys(range(5000), 0))[1:-1], 400, id="at the top"),
        pytest.param('"metadata": {' + '"a":0,' * 300_000 + '"b":0}', 400, id="nested"),
        pytest.param('"input": [' + "[]," * 300_000 + "0]", 400, id="arrays"),
        pytest.param('"input": ' + json.dumps('{"a":' * 300_000), 200, id="JSON as text"),
        pytest.param('"input": [' + "7," * 300_000 + "0]", 200, id="token IDs"),
    ],
)
async def test_a_body_with_a_huge_number_of_members_is_refused(tmp_path, members, status):
    async with backend() as server, Office(tmp_path) as office:
        office.model["servers"] = [f"http://127.0.0.1:{server.port}"]
        await office.start(has_keys=False)
        reply = await office.send(raw_http.post(b'{"model": "llama", %b}' % members.encode()))
    assert reply.status == status
