"""One incident at a time, through a real gateway in virtual time."""

import asyncio
import json
import socket

import pytest

from edge.keys.key_store import revoke_keys
from edge.server.overload import raise_descriptor_limit
from tests.edge.kit.model_servers import STREAM_HEAD, chunk, now
from tests.edge.kit.short_form_gateway import EACH_PACE, Office, in_virtual_time, prompts
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

STREAMS = pytest.mark.parametrize("stream", [False, True], ids=["whole", "streamed"])


@STREAMS
@pytest.mark.parametrize("kind", ["vLLM", "SGLang", "Ollama"])
@in_virtual_time
async def test_a_server_that_sheds_load_costs_no_money(tmp_path, kind, stream):
    async with Office(tmp_path) as office:
        own, paid = await office.add(kind, slots=1), await office.add_fallback()
        await office.start()
        asks = []
        for _ in range(20):
            asks.append(office.later("work 1", stream=stream))
            await asyncio.sleep(0.2)
        await asyncio.gather(*asks)
    assert len(own.shed) > 5
    assert not prompts(paid)


@STREAMS
@pytest.mark.parametrize("retries", [False, True])
@pytest.mark.parametrize("kind", ["vLLM", "SGLang"])
@in_virtual_time
async def test_a_refusal_is_tried_elsewhere_only_if_the_operator_says_so(tmp_path, kind, retries, stream):
    async with Office(tmp_path) as office:
        small = await office.add(kind, slots=1, retry_when_busy=retries)
        large = await office.add()
        await office.start()
        replies = await asyncio.gather(*[office.later(f"work 1 #{n}", stream=stream) for n in range(10)])
    assert len(small.shed) == 3
    assert set(prompts(small)) & set(prompts(large)) == (set(small.shed) if retries else set())
    assert sum(b'"by"' in reply.body for reply in replies) == (10 if retries else 7)


@STREAMS
@pytest.mark.parametrize("ailment", ["broken", "lost its models"])
@EACH_PACE
@in_virtual_time
async def test_a_server_that_fails_at_once_draws_no_traffic_until_it_is_sound(
    tmp_path, pause_s, ailment, stream
):
    async with Office(tmp_path) as office:
        bad, _ = await office.add(), await office.add()
        await office.start()
        await bad.fall_ill(ailment)
        for _ in range(30):
            office.later("work 2", stream=stream)
            await asyncio.sleep(pause_s or 0.5)
        assert len(prompts(bad)) == 5
        await bad.restart()
        await asyncio.sleep(5)
        await asyncio.gather(office.later(), office.later())
        assert len(prompts(bad)) == 6


@STREAMS
@EACH_PACE
@in_virtual_time
async def test_one_timeout_at_a_hung_server_is_the_last(tmp_path, pause_s, stream):
    async with Office(tmp_path, pause_s) as office:
        own, paid = await office.add(), await office.add_fallback()
        await office.start(timeout_secs=15)
        await own.fall_ill("hung")
        for _ in range(6):
            await office.ask(stream=stream)
            await asyncio.sleep(4)
    assert (len(prompts(own)), len(prompts(paid))) == (1, 5)


@pytest.mark.parametrize("is_hung", [False, True])
@EACH_PACE
@in_virtual_time
async def test_clients_that_give_up_move_only_off_a_hung_server(tmp_path, pause_s, is_hung):
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback()
        await office.start()
        if is_hung:
            await own.fall_ill("hung")
        for _ in range(10):
            asking = office.later("endless", stream=True)
            await asyncio.sleep(5)
            asking.cancel()
            await asyncio.sleep(pause_s)
    assert bool(prompts(paid)) == is_hung


@pytest.mark.parametrize("path", [b"/v1/chat/completions", b"/v1/responses"])
@EACH_PACE
@in_virtual_time
async def test_a_clients_bad_requests_do_not_move_its_good_ones(tmp_path, pause_s, path):
    async with Office(tmp_path, pause_s) as office:
        await office.add()
        paid = await office.add_fallback()
        await office.start(timeout_secs=5)
        statuses = [
            (await office.ask(prompt, path=path)).status for prompt in [*["poison"] * 12, "endless", "hi"]
        ]
    assert statuses == [*[500] * 12, 504, 200]
    assert not paid.backend.received


@EACH_PACE
@in_virtual_time
async def test_a_server_that_one_long_stream_fills_is_not_hung(tmp_path, pause_s):
    async def answer(request, wire):
        if b"long" in request.body:
            await wire.send(STREAM_HEAD)
            while True:
                await wire.send(chunk({}))
                await asyncio.sleep(1)
        await wire.until_closed()

    async with backend(answer) as own, Office(tmp_path, pause_s) as office:
        office.model["servers"] = [f"http://127.0.0.1:{own.port}"]
        paid = await office.add_fallback()
        await office.start(timeout_secs=15)
        streaming = office.later("long", stream=True)
        await asyncio.sleep(1)
        assert [(await office.ask()).status for _ in range(3)] == [504] * 3
        streaming.cancel()
    assert not prompts(paid)


@EACH_PACE
@in_virtual_time
async def test_one_timeout_at_the_fallback_sends_nobody_to_a_failing_server(tmp_path, pause_s):
    async with Office(tmp_path, pause_s) as office:
        own, _ = await office.add(), await office.add_fallback()
        await office.start(timeout_secs=5)
        await own.fall_ill("wrong key")
        statuses = [(await office.ask(prompt)).status for prompt in ("hi", "endless", "hi")]
    assert statuses == [401, 504, 200]


@EACH_PACE
@in_virtual_time
async def test_a_refused_key_is_logged_once_with_its_server(tmp_path, pause_s, caplog):
    async with Office(tmp_path, pause_s) as office:
        own, _ = await office.add(), await office.add_fallback()
        await office.start()
        await own.fall_ill("wrong key")
        for _ in range(30):
            await office.ask()
            await asyncio.sleep(1)
        scraped = office.edge.process.metrics.metrics.scrape().decode()
    (line,) = [record for record in caplog.records if record.msg == "server state"]
    cluster = f"127.0.0.1-{own.port}"
    assert (line.levelname, line.cluster, line.state, line.reason) == (
        "WARNING",
        cluster,
        "failing",
        "status 401 to a probe",
    )
    assert f'praxis_server_state{{cluster="{cluster}",state="failing"}} 1.0' in scraped
    assert f'praxis_circuit_breaker_transitions_total{{cluster="{cluster}",state="open"}} 1' in scraped
    assert len(prompts(own)) == 1


@pytest.mark.parametrize(("slots", "is_paid"), [(16, False), (1, True)], ids=["a long prompt", "a queue"])
@in_virtual_time
async def test_a_late_stream_spills_only_once_another_is_late_too(tmp_path, slots, is_paid):
    async with Office(tmp_path) as office:
        await office.add(slots=slots, max_concurrency=16)
        paid = await office.add_fallback()
        await office.start(fallback_when_busy=True)
        asks = [office.later("endless", stream=True)]
        for _ in range(5):
            await asyncio.sleep(1)
            asks.append(office.later(stream=True))
        await asyncio.sleep(1)
        for each in asks:
            each.cancel()
    assert bool(prompts(paid)) == is_paid


@in_virtual_time
async def test_a_full_server_that_loses_power_is_down(tmp_path):
    async with Office(tmp_path) as office:
        own, paid = await office.add(max_concurrency=1), await office.add_fallback()
        await office.start()
        running = office.later("work 1")
        await asyncio.sleep(0.5)
        await own.fall_ill("lost power")
        began = now()
        assert (await office.ask()).status == 200
        assert (len(prompts(paid)), now() - began < 10) == (1, True)
        running.cancel()


@in_virtual_time
async def test_the_fallback_is_reached_behind_servers_that_each_use_up_the_connect_timeout(tmp_path):
    async with Office(tmp_path) as office:
        for _ in range(4):  # a listener with a full backlog ignores new connections, as a dead host does
            silent = office.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
            office.enter_context(socket.create_connection(silent.getsockname()))
            office.model["servers"].append(f"http://127.0.0.1:{silent.getsockname()[1]}")
        paid = await office.add_fallback()
        await office.start()
        began = now()
        assert (await office.ask()).status == 200
        assert (len(prompts(paid)), now() - began > 10) == (1, True)


async def queue_up(office, count=3):
    own = await office.add(max_concurrency=1)
    paid = await office.add_fallback()
    await office.start()
    running = office.later("work 100")
    await asyncio.sleep(1)
    waiting = [office.later() for _ in range(count)]
    await asyncio.sleep(1)
    assert office.edge.process.metrics.queued.value == count
    return own, paid, running, asyncio.gather(*waiting)


@in_virtual_time
async def test_waiting_requests_follow_a_reload(tmp_path):
    async with Office(tmp_path) as office:
        own, paid, running, waiting = await queue_up(office)
        (tmp_path / "new.key").write_text("new-key")
        office.model.update(servers=[], fallback=None)
        new = await office.add(model="renamed", api_key_file="new.key")
        await office.reload()
        assert [reply.status for reply in await waiting] == [200] * 3
        assert (await running).status == 200
        assert office.edge.process.metrics.active["main",].value == 0
    sent = [(each.fields[b"authorization"], json.loads(each.body)["model"]) for each in new.backend.received]
    assert sent == [(b"Bearer new-key", "renamed")] * 3
    assert (len(prompts(own)), len(prompts(paid))) == (1, 0)


@pytest.mark.parametrize("is_rejected", [False, True], ids=["applied", "with a broken file"])
@in_virtual_time
async def test_waiting_requests_end_with_their_key(tmp_path, is_rejected):
    async with Office(tmp_path) as office:
        own, _, running, waiting = await queue_up(office)
        revoke_keys(tmp_path / "keys.json", "alice")
        if is_rejected:
            office.edge.file.write_text("models: [")
        await office.edge.reloader.reload()
        assert [reply.status for reply in await waiting] == [401] * 3
        await running
    assert len(prompts(own)) == 1


@pytest.mark.parametrize("within_s", [0, 3, 600])
@in_virtual_time
async def test_waiting_requests_are_sent_away_at_shutdown(tmp_path, within_s):
    async with Office(tmp_path) as office, asyncio.TaskGroup() as group:
        _, _, running, waiting = await queue_up(office)
        began = now()
        group.create_task(office.edge.server.stop(within_s))
        replies = await waiting
        assert now() - began < 6
        running.cancel()
    assert [(reply.status, reply.fields[b"retry-after"]) for reply in replies] == [(503, b"1")] * 3


@in_virtual_time
async def test_a_batch_of_500_is_served(tmp_path):
    raise_descriptor_limit()
    async with Office(tmp_path) as office:
        await office.add(max_concurrency=8)
        await office.start()
        async with asyncio.timeout(600):
            replies = await asyncio.gather(*[office.later() for _ in range(500)])
    assert {reply.status for reply in replies} == {200}


@pytest.mark.parametrize("field", ["models", "Models", "fallbacks", "api_base"])
@in_virtual_time
async def test_only_the_configured_model_is_named_upstream(tmp_path, field):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.start()
        for _ in range(2):  # the second meets the caches of field names
            assert (await office.ask(**{field: ["costly"]}, seed=7)).status == 200
    assert [sorted(json.loads(each.body)) for each in own.backend.received] == [
        ["messages", "model", "seed"]
    ] * 2


@pytest.mark.parametrize(
    ("header", "has_keys", "status"),
    [
        (b"Origin: https://news.example", False, 403),
        (b"Origin: http://localhost:3000", False, 403),
        (b"Origin: null", False, 403),
        (b"Sec-Fetch-Site: cross-site", False, 403),
        (b"Sec-Fetch-Mode: cors", False, 200),  # Node's fetch sends this
        (b"Origin: https://news.example", True, 200),
    ],
)
@in_virtual_time
async def test_a_web_page_needs_a_key(tmp_path, header, has_keys, status):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.start(has_keys=has_keys)
        assert (await office.ask("hi", header)).status == status
    assert len(prompts(own)) == (status == 200)


SCHEMA = {"type": "object", "properties": {"model": {"type": "string"}}}
CLIENT_TOOLS = [
    {"type": "function", "function": {"name": "fusion", "parameters": SCHEMA}},
    {"type": "function", "name": "flat", "parameters": {"model": "an old-style schema"}},
    {"name": "Task", "input_schema": SCHEMA},
    {"type": "web_search"},
]


@pytest.mark.parametrize(
    ("field", "tool"),
    [
        ("tools", {"type": "advisor_20260301", "name": "advisor", "model": "costly"}),
        ("tools", {"type": "image_generation", "Model": "costly"}),
        ("tools", {"type": "openrouter:next", "parameters": {"analysis_models": ["costly"]}}),
        ("tools", {"type": "openrouter:fusion"}),
        ("Tools", {"type": "openrouter:advisor"}),
        ("plugins", {"id": "fusion"}),
        ("plugins", {"id": "auto-router", "allowed_models": ["costly"]}),
    ],
)
@in_virtual_time
async def test_no_tool_runs_another_model(tmp_path, field, tool):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.start()
        for tools in (CLIENT_TOOLS, [tool, *CLIENT_TOOLS], [tool]):
            assert (await office.ask(**{field: tools}, tool_choice="auto")).status == 200
        assert (await office.ask(**{field: [{}] * 4097})).status == 400
    bodies = [json.loads(each.body) for each in own.backend.received]
    assert [body.get(field) for body in bodies] == [CLIENT_TOOLS, CLIENT_TOOLS, None]
    assert ["tool_choice" in body for body in bodies] == [True, True, field != "tools"]
