"""An unchanged gateway needs no handshakes, and the very next probe notices any change."""

import asyncio
import contextlib
import dataclasses
import shutil
import socketserver
import ssl
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.reconcile.observe import probe_schedule
from grid.reconcile.observe.gateway_probe import GatewayProber, probe_gateway
from grid.reconcile.observe.probe_schedule import REVERIFY_S, ProbeSchedule, Verification
from grid.reconcile.observe.tls_hello import read_chain
from grid.reconcile.observed_state import TlsResult
from tests.grid.reconcile.observe.test_gateway_probe import NAME, SITE, Parties, at, pin
from tests.kit.certs import server_context
from tests.kit.eventually import soon

pytestmark = pytest.mark.slow

NOW = 1_800_000_000.0
EXPIRY = 1_577_836_800.0 + 20_000 * 86_400  # of the test certificates


class Gateway(socketserver.ThreadingTCPServer):
    """Serves its `contexts` in turn, like replicas behind a load balancer. None accepts and stays silent."""

    def __init__(self, *contexts):
        super().__init__(("127.0.0.1", 0), None)
        self.contexts, self.connections, self.port = contexts, 0, self.server_address[1]
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def finish_request(self, request, _):
        context = self.contexts[self.connections % len(self.contexts)]
        self.connections += 1
        with (
            contextlib.suppress(OSError),
            context.wrap_socket(request, server_side=True) if context else request as connection,
        ):
            while connection.recv(4096):
                pass

    def stop(self):
        self.shutdown()
        self.server_close()


class Scene(Parties):
    def __init__(self, folder):
        super().__init__(folder)
        self.now, self.handshakes = NOW, 0
        self.context = server_context(self.theirs, clients=self.authority)
        self.gateway = Gateway(self.context)
        self.target = at(self.gateway.port, pin(self.theirs))
        schedule = ProbeSchedule(self.ours, lambda: self.now, every_s=1e-6)
        self.verification = Verification(schedule, "127.0.0.1", self.gateway.port, NAME, phase=0.0)

    async def handshake(self, on_leaf):
        self.handshakes += 1
        return (await probe_gateway(self.target, self.ours, on_leaf))[0]

    async def probe(self, times=1):
        return {await self.verification.probe(self.handshake) for _ in range(times)}


@pytest.fixture
async def scene(tmp_path):
    scene = Scene(tmp_path)
    yield scene
    await asyncio.to_thread(scene.gateway.stop)


async def test_an_unchanged_gateway_gets_one_handshake_a_period_and_a_connection_each_probe(scene):
    assert await scene.probe(10) == {TlsResult.VERIFIED}
    assert (scene.handshakes, scene.gateway.connections) == (1, 11)
    scene.now += REVERIFY_S
    assert await scene.probe(10) == {TlsResult.VERIFIED}
    assert scene.handshakes == 2


@pytest.mark.parametrize(
    ("issuer", "expired", "expected"),
    [
        pytest.param("authority", False, TlsResult.PIN_MISMATCH, id="an unpinned leaf"),
        pytest.param("stranger", False, TlsResult.UNTRUSTED_ISSUER, id="another CA"),
        pytest.param("authority", True, TlsResult.CERTIFICATE_EXPIRED, id="an expired leaf"),
    ],
)
async def test_the_next_probe_notices_a_reloaded_certificate_and_its_repair(scene, issuer, expired, expected):
    await scene.probe(2)
    leaf = getattr(scene, issuer).leaf(SITE, names=(NAME,), expired=expired, file="next")
    scene.gateway.contexts = (server_context(leaf),)
    assert await scene.probe(2) == {expected}
    scene.gateway.contexts = (scene.context,)
    assert await scene.probe() == {TlsResult.VERIFIED}


async def test_the_next_probe_notices_a_dead_gateway(scene):
    await scene.probe(2)
    await asyncio.to_thread(scene.gateway.stop)
    assert await scene.probe(2) == {TlsResult.CONNECTION_FAILED}


async def test_a_hung_gateway_costs_one_timeout_and_recovers_by_a_handshake(scene, monkeypatch):
    await scene.probe(2)
    scene.gateway.contexts = (None,)
    with monkeypatch.context() as patch:
        patch.setattr(probe_schedule, "TIMEOUT_S", 0.05)
        assert (await scene.probe(), scene.handshakes) == ({TlsResult.CONNECT_TIMEOUT}, 1)
    await soon(lambda: scene.gateway.connections == 4, "the hung connection")
    scene.gateway.contexts = (scene.context,)
    assert (await scene.probe(3), scene.handshakes) == ({TlsResult.VERIFIED}, 2)


async def test_the_next_probe_notices_that_the_local_ca_was_replaced(scene):
    await scene.probe(2)
    shutil.copy(scene.stranger.path, scene.ours.folder / "ca.crt")
    assert await scene.probe() == {TlsResult.UNTRUSTED_ISSUER}


async def test_a_verification_ends_with_its_certificate(scene):
    scene.now, scene.verification.phase = EXPIRY - 1, 0.5
    await scene.probe(2)
    scene.now = EXPIRY
    await scene.probe()
    assert scene.handshakes == 2


async def test_a_gateway_that_requires_tls_13_gets_handshakes_and_one_hello(scene):
    scene.context.minimum_version = ssl.TLSVersion.TLSv1_3
    assert await scene.probe(4) == {TlsResult.VERIFIED}
    assert (scene.handshakes, scene.gateway.connections) == (4, 5)


@pytest.mark.parametrize("earlier", [0, 1, 2])
async def test_one_untrusted_replica_cannot_hide_behind_round_robin(scene, earlier):
    await scene.probe(earlier)
    scene.gateway.contexts += (server_context(scene.authority.leaf(SITE, names=(NAME,), file="next")),)
    assert TlsResult.PIN_MISMATCH in await scene.probe(3)


async def test_the_first_probe_after_a_pin_is_revoked_fails(scene):
    key, seen = (SITE, ("", "")), []
    async with asyncio.TaskGroup() as group:
        prober = GatewayProber(
            scene.ours, lambda: NOW, lambda: seen.append(prober.site_probes[SITE].found), lambda: 0.0, 0.01
        )
        prober.sync(group, {key: scene.target})
        await soon(lambda: scene.gateway.connections > 3, "some probes")
        prober.sync(group, {key: dataclasses.replace(scene.target, pins=("00" * 32,))})
        await soon(lambda: len(seen) > 1, "a probe with the new pins")
        prober.stop()
    assert seen[:2] == [TlsResult.VERIFIED, TlsResult.PIN_MISMATCH]


def sized(body, length_bytes=3):
    return len(body).to_bytes(length_bytes) + body


@given(st.lists(st.binary(min_size=1, max_size=40), min_size=1, max_size=3), st.integers(1, 80))
def test_a_chain_is_read_however_it_is_split_into_records(chain, size):
    messages = b"\x02" + sized(b"hello") + b"\x0b" + sized(sized(b"".join(map(sized, chain))))
    records = [b"\x16\x03\x03" + sized(messages[at : at + size], 2) for at in range(0, len(messages), size)]
    data = b"".join(records)
    assert read_chain(data) == tuple(chain)
    assert read_chain(data[:-1]) is None


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"\x15\x03\x03\x00\x02\x02\x46", id="an alert"),
        pytest.param(b"HTTP/1.1 400 Bad Request\r\n", id="no TLS"),
        pytest.param(b"\x16\x03\x03\x00\x00" * 10_000, id="records without end"),
    ],
)
def test_an_answer_without_a_chain(data):
    assert read_chain(data) == ()
