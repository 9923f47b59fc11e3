"""An open connection carries no further request once its peer's CA is removed or its certificate expires."""

import asyncio
import contextlib
import time

import pytest

from tests.edge.kit import raw_http
from tests.edge.kit.two_hops import BODY, CHAT, TwoHops
from tests.kit.backends import OK
from tests.kit.certs import Authority
from tests.kit.eventually import soon

AFTER_EXPIRY = 30_000 * 86_400


@contextlib.asynccontextmanager
async def two_hops(folder, answer=OK):
    async with TwoHops(folder) as hops:
        await hops.add_provider(answer)
        await hops.start_edge()
        yield hops


def connections(hops):
    return set(hops.providers[0].server.open["main"].listener.connections)


async def trust_only(gateway, hops, *bundles):
    hops.authority.path.write_text("".join(bundles))
    assert await gateway.reloader.reload()


@pytest.fixture
def new_ca(tmp_path):
    return Authority(tmp_path, "new").path.read_text()


@pytest.mark.parametrize("side", ["provider", "edge"])
@pytest.mark.parametrize("why", ["CA removed", "expired"])
async def test_a_connection_lasts_exactly_as_long_as_its_trust(tmp_path, new_ca, side, why):
    async with two_hops(tmp_path) as hops:
        gateway = hops.edge if side == "edge" else hops.providers[0]
        assert await hops.statuses(1) == [200]
        first = connections(hops)
        await trust_only(gateway, hops, new_ca, hops.authority.path.read_text())
        assert (await hops.statuses(1), connections(hops)) == ([200], first)

        if why == "expired":
            gateway.server.retire_untrusted(time.time() + AFTER_EXPIRY)
        else:
            await trust_only(gateway, hops, new_ca)
        await soon(lambda: not connections(hops), "the connection is closed")
        assert (await hops.statuses(1) == [200]) is (why == "expired"), "the real clock has not moved"


@pytest.mark.parametrize("side", ["provider", "edge"])
async def test_a_request_in_progress_gets_its_answer_and_is_the_last(tmp_path, new_ca, side):
    begun = asyncio.Event()
    finish = asyncio.Event()

    async def slowly(_, wire):
        await wire.send(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{")
        begun.set()
        await finish.wait()
        await wire.send(b"}")

    async with two_hops(tmp_path, slowly) as hops, raw_http.client(hops.edge.port()) as client:
        request = raw_http.post(BODY, CHAT, b"Authorization: Bearer key-of-acme")
        answer = asyncio.ensure_future(client.exchange(request))
        await begun.wait()
        await trust_only(hops.edge if side == "edge" else hops.providers[0], hops, new_ca)
        finish.set()
        assert ((await answer).status, (await answer).body) == (200, b"{}")
        await soon(lambda: not connections(hops), "the connection is closed")
