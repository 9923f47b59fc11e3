"""Comment lines keep a silent stream open, and a stream has time for its first event."""

import asyncio
import json

import pytest

from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, chunk, now
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.kit.backends import backend

COMMENT = b": keep-alive\n\n"


@pytest.mark.parametrize(("settings", "comments"), [({}, 4), ({"stream_keepalive_secs": None}, 0)])
@in_virtual_time
async def test_a_silent_stream_gets_comments_and_is_otherwise_unchanged(tmp_path, settings, comments):
    async with Office(tmp_path) as office:
        await office.add()
        await office.start(**settings)
        quick, slow = await office.ask("work 10", stream=True), await office.ask("work 70", stream=True)
    assert (quick.body.count(COMMENT), slow.body.count(COMMENT)) == (0, comments)
    assert (slow.body.replace(COMMENT, b""), slow.whole) == (quick.body, True)


@in_virtual_time
async def test_no_comment_splits_an_event(tmp_path):
    async def answer(_, wire):
        await wire.send(STREAM_HEAD + b"8\r\ndata: 12\r\n")
        await asyncio.sleep(40)
        await wire.send(b"3\r\n3\n\n\r\n0\r\n\r\n")

    async with backend(answer) as server, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{server.port}", "request_usage": False}]
        await office.start()
        assert (await office.ask(stream=True)).body == b"data: 123\n\n"


@pytest.mark.parametrize(
    ("prompt", "timeout_s", "ending"),
    [
        ("hi", 600, b"data: [DONE]"),
        ("poison", 600, b"The engine has failed."),
        ("endless", 60, b"first_byte_timeout"),
    ],
)
@in_virtual_time
async def test_a_queued_stream_can_be_started_early(tmp_path, prompt, timeout_s, ending):
    async with Office(tmp_path) as office:
        await office.add("llama.cpp", max_concurrency=1)
        await office.start(keepalive_before_headers=True, timeout_secs=timeout_s)
        running = office.later("work 20")
        await asyncio.sleep(1)
        reply = await office.ask(prompt, stream=True)
        assert COMMENT not in (await running).body
    assert (reply.status, reply.fields[b"content-type"], reply.whole) == (200, b"text/event-stream", True)
    assert reply.body.startswith(COMMENT)
    assert ending in reply.body
    assert (b"event: error\ndata: {" in reply.body) == (prompt != "hi")


@pytest.mark.parametrize(("timeouts", "is_whole"), [({}, True), ({"read_timeout_ms": 120_000}, False)])
@in_virtual_time
async def test_by_default_a_first_event_may_take_as_long_as_an_answer(tmp_path, timeouts, is_whole):
    async def answer(_, wire):
        await wire.send(STREAM_HEAD)
        await asyncio.sleep(130)
        await wire.send(chunk({}) + STREAM_END)

    filters = [
        {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "own"}]},
        {"filter": "load_balancer"},
    ]
    async with backend(answer) as server:
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": "own", "endpoints": [f"127.0.0.1:{server.port}"], **timeouts}],
        }
        async with (
            edge(tmp_path, json.dumps(config), now=now) as gateway,
            raw_http.client(gateway.port()) as client,
        ):
            await client.send(raw_http.post(b"{}"))
            assert (await client.patient_reply()).whole == is_whole
