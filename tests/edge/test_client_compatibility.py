"""Request and response forms that real clients and providers use."""

import asyncio
import gzip
import json
import socket

import anthropic
import httpx
import httpx2
import openai
import pytest

from edge.wire.dns import connect_first
from edge.wire.limits import Limits
from edge.wire.request_parser import RequestParser
from tests.edge.kit import raw_http
from tests.edge.kit.two_hops import BODY, CHAT, response
from tests.kit.backends import closed_ports
from tests.kit.eventually import soon

pytestmark = pytest.mark.slow

FORM = b"Content-Type: multipart/form-data; boundary=cut"
GZIP = b"Content-Encoding: gzip"
MODEL = b'Content-Disposition: form-data; name="model"\r\n\r\nshared-model'
FILE = b'Content-Disposition: form-data; name="file"; filename="a.wav"\r\n\r\nRIFF'
STREAM = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n"
EVENT = b'data: {"choices":[]}\n\n'


def form(*parts):
    return b"".join(b"--cut\r\n%b\r\n" % part for part in parts) + b"--cut--\r\n"


def prompt(text):
    return BODY[:-1] + b',"prompt":"%b"}' % text


def sdk(hops):
    return openai.AsyncOpenAI(base_url=f"{hops.edge.url()}/v1", api_key="key-of-acme", max_retries=0)


async def test_bodies_that_are_routed(hops):
    unchanged = [
        ([FORM], form(FILE, MODEL)),
        ([FORM], form(b"Content-Type: text/plain; charset=utf-8\r\n" + MODEL.replace(b'"', b""))),
        *(([], prompt(b"a" * size + rb"\ud83d")) for size in (1, 20_000, 100_000)),
        ([], prompt(rb"\ude00 \\ud83d \u006d")),
    ]
    decoded = [([GZIP], gzip.compress(BODY)), ([], b"\xef\xbb\xbf" + BODY)]
    async with hops:
        server = await hops.add_provider()
        await hops.start_edge()
        for headers, body in unchanged + decoded:
            assert (await hops.post(*headers, body=body)).status == 200, body[:200]
    assert [each.body for each in server.received] == [*(body for _, body in unchanged), BODY, BODY]
    assert not any(b"content-encoding" in each.fields for each in server.received)


async def test_bodies_that_a_backend_could_read_differently_are_rejected(hops):
    names = [
        b'"model"',
        b'"Model"',
        b'"model[]"',
        b'"mod%65l"',
        b'"a"; name="model"',
        b"a; name*=utf-8''model",
        b'a; filename="; name=model"',
        b"\r\n model",
    ]
    forms = [
        *(form(MODEL, MODEL.replace(b'"model"', name)) for name in names),
        form(MODEL, FILE + b"\n--cut\n" + MODEL),
        form(MODEL) + form(MODEL),
        b"preamble\r\n" + form(MODEL),
        form(b"Content-Transfer-Encoding: base64\r\n" + MODEL),
        form(b"Content-Type: text/plain; charset=utf-16\r\n" + MODEL),
        form(MODEL)[:-9],
        form(FILE),
        BODY,
    ]
    rows = [
        *(([FORM], body) for body in forms),
        ([FORM + b"; boundary=other"], form(MODEL)),
        *(([GZIP], body) for body in (BODY, gzip.compress(BODY)[:-1], gzip.compress(BODY) * 2)),
        ([], rb'{"model":"shared-model\ud83d"}'),
        ([], BODY[:-1] + rb',"mo\ud83ddel":"x"}'),
        ([], rb'{"model":"\ud83d",' + BODY[1:]),
    ]
    async with hops:
        server = await hops.add_backend()
        await hops.start_edge(body_limits={"max_request_bytes": 1000})
        for headers, body in rows:
            assert (await hops.post(*headers, body=body)).status == 400, body
        assert (await hops.post(GZIP, body=gzip.compress(prompt(b"a" * 1000)))).status == 413
    assert not server.received


async def test_the_openai_client_uploads_audio(hops):
    async with hops:
        await hops.add_backend(response(200, b"content-type: application/json", body=b'{"text":"hi"}'))
        await hops.start_edge()
        async with sdk(hops) as client:
            result = await client.audio.transcriptions.create(
                model="shared-model", file=("é 1.wav", b"\r\n--" * 50_000), timestamp_granularities=["word"]
            )
    assert result.text == "hi"


@pytest.mark.parametrize(("size", "step"), [(0, 1), (30, 1), (30, 1000), (100_000, 300_000)])
@pytest.mark.parametrize("chunked", [False, True])
def test_an_h2c_offer_keeps_message_boundaries(size, step, chunked):
    body = b"x" * size
    framed = b"Content-Length: %d\r\n\r\n%b" % (size, body)
    if chunked:
        framed = (
            b"Transfer-Encoding: chunked\r\n\r\n"
            + (b"%x\r\n%b\r\n" % (size, body) if size else b"")
            + b"0\r\n\r\n"
        )
    data = (b"POST http://a/x?q HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n" + framed) * 2
    parser = RequestParser(Limits())
    for at in range(0, len(data), step):
        parser.feed(data[at : at + step])
    assert [(r.target, r.fields, r.body, r.complete, r.fault) for r in parser.requests] == [
        (b"/x?q", {}, body, True, None)
    ] * 2


@pytest.mark.parametrize(
    ("header", "data", "has_error_event"),
    [
        (b"", EVENT, True),
        (b"", EVENT + b'data: {"cho', False),
        (b"content-encoding: gzip\r\n", gzip.compress(EVENT, 0)[:-8], False),
    ],
    ids=["between events", "inside an event", "compressed"],
)
async def test_a_broken_stream_raises_a_clean_error(hops, header, data, has_error_event):
    async def answer(_, wire):
        await wire.send(STREAM + header + b"\r\n%x\r\n%b\r\n" % (len(data), data))
        wire.finish()

    async with hops:
        await hops.add_provider(answer, paths=["/v1/chat/completions", "/v1/messages"])
        await hops.start_edge()
        assert ((await hops.post()).body != data) is has_error_event
        async with sdk(hops) as client:
            stream = await client.chat.completions.create(model="shared-model", messages=[], stream=True)
            assert (await anext(stream)).choices == []
            with pytest.raises((openai.APIError, httpx.RemoteProtocolError)):
                await anext(stream)
        async with anthropic.AsyncAnthropic(base_url=hops.edge.url(), api_key="key-of-acme") as client:
            stream = await client.messages.create(
                model="shared-model", messages=[], max_tokens=1, stream=True
            )
            cut = (anthropic.APIConnectionError, httpx2.RemoteProtocolError)
            with pytest.raises(anthropic.APIStatusError if has_error_event else cut):
                await anext(stream)


@pytest.mark.parametrize(
    ("start", "end", "completion"),
    [
        (b'{"output":[', b'],"usage":{"input_tokens":11,"output_tokens":7}}', 7),
        (
            b'data: {"message":{"usage":{"input_tokens":11,"output_tokens":1}}}\n\n',
            b'\ndata: {"usage":{"output_tokens":7}}\n\n',
            7,
        ),
        (b'{"usage":{"prompt_tokens":11,"total_tokens":11},"data":[', b"]}", 0),
    ],
    ids=["responses", "messages stream", "usage first"],
)
async def test_tokens_are_counted(hops, start, end, completion):
    async with hops:
        server = await hops.add_backend(response(200, body=start + b" " * 200_000 + end))
        await hops.start_edge()
        await hops.post(b"Accept-Encoding: gzip")
    tokens = hops.edge.process.metrics.tokens
    assert (tokens.value("site-0", "prompt"), tokens.value("site-0", "completion")) == (11, completion)
    assert b"accept-encoding" not in server.received[0].fields


async def test_health_checks_send_the_cluster_host(hops):
    async with hops:
        server = await hops.add_backend(host="llm.test", health_check={"type": "http"})
        await hops.start_edge()
        await soon(lambda: server.received, "a probe")
    assert server.received[0].fields[b"host"] == b"llm.test"


async def test_a_busy_endpoint_follows_dns(hops, monkeypatch):
    addresses, reached = ["127.0.0.2", "127.0.0.1"], False

    async def look_up(*_, **__):
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, 0)) for address in addresses]

    async with hops:
        server = await hops.add_backend(dns_refresh_ms=1)
        hops.clusters[0]["endpoints"] = [f"llm.test:{server.port}"]
        await hops.start_edge()
        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
        async with asyncio.timeout(30):
            while (status := (await hops.post()).status) == 200:
                addresses, reached = ["127.0.0.2"], True
    assert (reached, status) == (True, 503)


async def test_a_silent_address_does_not_hide_the_next():
    async def connect(address):
        if address == "silent":
            await asyncio.Event().wait()
        return address

    assert await connect_first(["silent", "silent", "up"], connect, 0.01) == "up"


async def test_forwarded_addresses_may_have_ports(hops):
    first = [
        {"filter": "forwarded_headers", "trusted_proxies": ["127.0.0.1", "10.0.0.0/8"]},
        {"filter": "ip_acl", "allow": ["192.0.2.7", "2001:db8::7"]},
    ]
    async with hops:
        await hops.add_backend()
        await hops.start_edge(first=first)
        for chain, status in {
            b"192.0.2.7:1,10.0.0.1:2": 200,
            b"[2001:db8::7]:1": 200,
            b"2001:db8::7": 200,
            b"192.0.2.7, 192.0.2.8:1": 403,
        }.items():
            assert (await hops.post(b"X-Forwarded-For: " + chain)).status == status


@pytest.mark.parametrize(
    ("origin", "allowed"), [(b"https://app.test", b"https://app.test"), (b"https://app.test.other", None)]
)
async def test_cors(hops, origin, allowed):
    header = b"Origin: " + origin
    preflight = raw_http.get(
        CHAT, header, b"Access-Control-Request-Method: POST", b"Access-Control-Request-Headers: authorization"
    )
    async with hops:
        await hops.add_backend(response(200, b"access-control-allow-origin: *"))
        await hops.start_edge(first=[{"filter": "cors", "allow_origins": ["https://app.test"]}])
        async with raw_http.client(hops.edge.port()) as client:
            replies = [await client.exchange(preflight.replace(b"GET", b"OPTIONS"))]
        replies += [await hops.post(header), await hops.post(header, tenant=None)]
    assert [reply.status for reply in replies] == [204, 200, 401]
    assert {reply.fields.get(b"access-control-allow-origin") for reply in replies} == {allowed}
    assert replies[0].fields.get(b"access-control-allow-headers") == (allowed and b"authorization")


async def test_each_attempt_gets_its_own_path_and_model(hops):
    rules = [
        {
            "name": f"site-{n}",
            "strip_prefix": "/v1",
            "add_prefix": f"/api/{n}",
            "models": {"shared-model": f"m{n}"},
        }
        for n in (0, 1)
    ]
    async with hops:
        [dead] = hops.enter_context(closed_ports(1))
        await hops.add_backend(endpoints=[f"127.0.0.1:{dead}"])
        server = await hops.add_backend()
        await hops.start_edge(filters=[{"filter": "upstream_rewrite", "clusters": rules}])
        await hops.post(path=b"/v1/chat?q=1")
        await hops.post(FORM, body=form(MODEL, FILE))
        await hops.post(body=prompt(rb"\ud83d"))
        for path in (b"/v1/../admin", b"/v1/%2e%2e/admin", b"/v10"):
            assert (await hops.post(path=path)).status == 404
    plain, upload, cut = server.received
    assert (plain.line, plain.body) == (b"POST /api/1/chat?q=1 HTTP/1.1", b'{"model":"m1"}')
    assert upload.body == form(MODEL, FILE).replace(b"shared-model", b"m1")
    assert json.loads(cut.body) == {"model": "m1", "prompt": "\ud83d"}
