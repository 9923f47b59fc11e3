"""The PROXY protocol, from byte tables and from a real HAProxy."""

import asyncio
import socket
import ssl
from contextlib import closing, suppress

import httpx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.wire.handler import Peer
from edge.wire.limits import Limits
from edge.wire.proxy_protocol import ProxyHeader, ProxyHeaderReader, parse_header
from tests.edge.kit.raw_http import client, get
from tests.edge.kit.two_hops import BODY, TwoHops, key_pair
from tests.edge.wire.bare_gateway import cluster, gateway
from tests.kit.eventually import soon
from tests.kit.ports import dead_port, free_port

V1 = b"PROXY TCP4 192.0.2.1 192.0.2.2 258 443\r\n"
V2 = b"\r\n\r\n\x00\r\nQUIT\n"
IPV4 = bytes([192, 0, 2, 1, 192, 0, 2, 2, 1, 2, 1, 187])
CLIENT = Peer("192.0.2.1", 258)


@pytest.mark.parametrize(
    ("header", "peer"),
    [
        (V1, CLIENT),
        (b"PROXY TCP6 2001:DB8::1 ::1 1 2\r\n", Peer("2001:db8::1", 1)),
        (b"PROXY TCP6 ::ffff:192.0.2.1 ::1 258 2\r\n", CLIENT),
        (b"PROXY UNKNOWN\r\n", None),
        (V2 + b"\x21\x11\x00\x0c" + IPV4, CLIENT),
        (V2 + b"\x21\x11\x00\x10" + IPV4 + b"\xea\x00\x01x", CLIENT),
        (V2 + b"\x21\x21\x00\x24" + (bytes(15) + b"\x01") * 2 + IPV4[8:], Peer("::1", 258)),
        (V2 + b"\x20\x11\x00\x0c" + IPV4, None),
        (V2 + b"\x21\x00\x00\x00", None),
    ],
)
def test_a_header_is_read_once_complete(header, peer):
    assert all(parse_header(header[:cut]) is None for cut in range(len(header)))
    assert parse_header(header + get()) == ProxyHeader(len(header), peer)


@pytest.mark.parametrize(
    "data",
    [
        b"POST",
        b"PROXY \r\n",
        b"PROXY " + b"x" * 101,
        V1.replace(b"TCP4", b"TCP6"),
        V1.replace(b"258", b"65536"),
        V1.replace(b"258", b"-1"),
        b'PROXY TCP6 ::1%"x ::1 1 2\r\n',
        V2 + b"\x31\x11\x00\x0c",
        V2 + b"\x21\x21\x00\x0c" + IPV4,
    ],
)
def test_an_invalid_header_is_rejected(data):
    with pytest.raises(ValueError, match="PROXY"):
        parse_header(data)


@given(st.sampled_from([b"PROXY ", V1[:21], V2, V2 + b"\x21\x11\x00"]), st.binary())
def test_any_input_is_parsed_or_rejected(start, rest):
    data = start + rest + b"\r\n"
    with suppress(ValueError):
        header = parse_header(data)
        assert header is None or header.length <= len(data)


@pytest.mark.parametrize(("sent", "head_s"), [(get(), 60), (V1[:-1], 0.05)], ids=["missing", "stalled"])
async def test_a_trusted_peer_without_a_header_is_disconnected(sent, head_s):
    limits = Limits(trusted_proxies={"127.0.0.1"}, head_s=head_s)
    async with gateway(cluster(dead_port()), limits=limits) as edge, client(edge.port) as raw:
        await raw.send(sent)
        assert await raw.rest() == b""


@pytest.mark.parametrize(("trusted", "is_closed"), [("127.0.0.1", True), ("127.0.0.2", False)])
async def test_the_deadline_for_a_header_may_pass_before_the_connection_is_set_up(trusted, is_closed):
    """As when the process stalls. Only a trusted peer owes a header."""
    reader = ProxyHeaderReader({trusted}, lambda _: asyncio.Protocol(), lambda *_: None)
    reader.expire()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        accepted, _ = server.accept()
        transport, _ = await asyncio.get_running_loop().connect_accepted_socket(lambda: reader, accepted)
        with closing(transport):
            assert transport.is_closing() == is_closed


async def test_other_peers_cannot_claim_an_address():
    async with (
        gateway(cluster(dead_port()), limits=Limits(trusted_proxies={"127.0.0.2"})) as edge,
        client(edge.port) as raw,
    ):
        assert (await raw.exchange(get())).status == 502
        assert (await raw.exchange(V1 + get())).status in (400, 501)
    assert [each.peer.address for each in edge.service.exchanges] == ["127.0.0.1"]


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("version", ["send-proxy", "send-proxy-v2 proxy-v2-options crc32c"])
async def test_the_client_address_survives_haproxy(tmp_path, scheme, version):
    async with TwoHops(tmp_path) as hops:
        backend = await hops.add_backend()
        listener = {"proxy_protocol": {"trusted_proxies": ["127.0.0.1"]}}
        if scheme == "https":
            listener["tls"] = {"certificates": [key_pair(hops.authority.leaf("127.0.0.1"))]}
        await hops.start_edge(first=[{"filter": "forwarded_headers"}], listener=listener)
        front, config = free_port(), tmp_path / "haproxy.cfg"
        config.write_text(
            f"global\n maxconn 10\nlisten front\n bind 127.0.0.1:{front}\n"
            f" server edge 127.0.0.1:{hops.edge.port()} {version}\n"
        )
        haproxy = await asyncio.create_subprocess_exec("haproxy", "-q", "-f", str(config))
        hops.push_async_callback(haproxy.wait)
        hops.callback(haproxy.kill)
        await soon(lambda: is_listening(front), "haproxy listens")
        trust = ssl.create_default_context(cafile=hops.authority.path)
        transport = httpx.AsyncHTTPTransport(verify=trust, local_address="127.0.0.9")
        async with httpx.AsyncClient(
            transport=transport, headers={"x-api-key": "key-of-acme"}, timeout=60
        ) as http:
            for port in (front, hops.edge.port()):
                await http.post(f"{scheme}://127.0.0.1:{port}/", content=BODY + b" " * 300_000)
    assert [each.fields[b"x-forwarded-for"] for each in backend.received] == [b"127.0.0.9"] * 2
