"""The short form's limit on a request's size."""

import asyncio
import http.client
from contextlib import closing

from tests.edge.kit.short_form_gateway import Office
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
