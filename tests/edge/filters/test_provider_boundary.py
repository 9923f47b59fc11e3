"""Customer credentials stay at the edge, and provider details stay behind it."""

import pytest

from tests.edge.kit.two_hops import response

PRIVATE = [
    b"set-cookie: a=1",
    b"set-cookie: b=2",
    b"openai-organization: org-1",
    b"anthropic-organization-id: 1",
    b"x-ratelimit-remaining-tokens: 5",
    b"x-auth-token: t",
    b"alt-svc: h3",
    b"location: http://10.0.0.5:8000/v1/",
    b"x-a: 8.8.8.8, 192.168.1.2",
    b"x-b: [fd00::5]:80",
    b"x-c: vllm.models.svc:8000",
    b"x-d: 100.64.0.9",
    b"x-e: http://localhost/",
]
PUBLIC = [
    b"retry-after: 3",
    b"x-request-id: r-1",
    b"server: nginx/1.22.1",
    b"x-time: 10:20:30",
    b"link: <https://example.test/>",
]


@pytest.mark.parametrize("site", ["add_backend", "add_provider"])
async def test_private_headers_cross_in_neither_direction(hops, site):
    sent = [
        b"x-api-key: secret",
        b"api-key: secret",
        b"Cookie: s=secret",
        b"OpenAI-Project: secret",
        b"X-Copy: a key-of-acme b",
    ]
    async with hops:
        server = await getattr(hops, site)(response(200, *PRIVATE, *PUBLIC))
        await hops.start_edge()
        replies = [
            await hops.post(*sent, b"anthropic-version: 1") for _ in range(4)
        ]  # later heads are cached
    for reply, request in zip(replies, server.received, strict=True):
        assert reply.fields.keys() - {b"via", b"content-length"} == {line.split(b":")[0] for line in PUBLIC}
        assert b"secret" not in request.head
        assert b"key-of" not in request.head
        assert request.fields[b"anthropic-version"] == b"1"


async def test_configured_headers_are_kept(hops):
    headers = {
        "filter": "headers",
        "request_set": [{"name": "OpenAI-Project", "value": "ours"}],
        "response_add": [{"name": "Set-Cookie", "value": "ours"}],
    }
    async with hops:
        server = await hops.add_backend(response(200, b"set-cookie: theirs"))
        await hops.start_edge(filters=[headers])
        assert (await hops.post()).fields[b"set-cookie"] == b"ours"
    assert server.received[0].fields[b"openai-project"] == b"ours"


async def test_x_api_key_authenticates(hops):
    async with hops:
        server = await hops.add_backend()
        await hops.start_edge()
        assert (await hops.post(b"x-api-key: key-of-acme", tenant=None)).status == 200
        assert (await hops.post(b"x-api-key: wrong", tenant=None)).status == 401
    assert b"key-of" not in server.received[0].head
