"""Quotas in one gateway: limits, headers, windows and the ways to use tokens without reporting them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.config.problems import ConfigRejected
from edge.filters.metering.meter import TokenMeter
from edge.filters.metering.usage_event import UsageEventRemover
from edge.filters.quota.filter import Quota
from tests.edge.kit import exchanges
from tests.edge.kit.filter_bench import FilterHarness, on_body, run_reply, status_of
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_apis import Call, sse
from tests.edge.kit.redis_servers import (
    LONG_WINDOW_S,
    USES_100,
    front,
    gateway_config,
    json_reply,
    quota_config,
)
from tests.kit import simulators
from tests.kit.backends import backend
from tests.kit.eventually import soon
from tests.kit.ports import dead_port

pytestmark = pytest.mark.usefixtures("start_of_day")

SSE = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n"
WORD = b'data: {"choices":[{"delta":{"content":"word"}}]}\n\n'
USAGE = b'data: {"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":9}}\n\n'
DONE = b"data: [DONE]\n\n"
ROUTER = {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "models"}]}
MANY = {"tokens": 100_000}
PROMPT = 4  # the estimate for "count to three"


async def charged(gateway) -> tuple[float, float]:
    """Return the reported and estimated tokens once no request is running."""
    metrics = gateway.edge.process.metrics
    await soon(lambda: not metrics.active["main",].value, "requests have ended")
    return metrics.quota_tokens.value("reported"), metrics.quota_tokens.value("estimated")


async def test_each_tenant_has_its_own_limits_and_inherits_the_rest(tmp_path) -> None:
    tenants = {"acme": {"requests": 2}, "initech": {"requests": None, "tokens": None}}
    async with backend(USES_100) as models:
        config = quota_config(models.port, default={"requests": 9, "tokens": 300}, tenants=tenants)
        async with front(tmp_path, config) as gateway:
            assert await gateway.statuses(3) == [200, 200, 429]
            assert await gateway.statuses(4, "globex") == [200, 200, 200, 429]
            assert await gateway.statuses(10, "initech") == [200] * 10
            refused = await gateway.ask()
    assert len(models.received) == 15
    assert refused.json()["error"]["code"] == "quota_exceeded"
    assert 1 <= int(refused.headers["retry-after"]) <= LONG_WINDOW_S
    assert refused.headers["x-ratelimit-limit-requests"] == "2"
    assert refused.headers["x-ratelimit-remaining-requests"] == "0"
    assert refused.headers["x-ratelimit-remaining-tokens"] == "100"


@pytest.mark.parametrize(("window_s", "reset"), [(60, b"40s"), (3600, b"56m40s"), (86_400, b"9h56m40s")])
def test_the_quota_returns_with_the_next_window(window_s, reset) -> None:
    harness = FilterHarness()
    harness.clock.at = 1000.0
    quota = harness.build(Quota, window_secs=window_s, default={"requests": 1})

    def ask():
        exchange = harness.exchange(quota)
        return status_of(on_body(exchange)), run_reply(exchange).get(b"x-ratelimit-reset-requests")

    assert [ask(), ask()] == [(None, reset), (429, reset)]
    harness.clock.at -= window_s
    assert ask()[0] == 429, "a clock that steps back grants nothing"
    harness.clock.at += 2 * window_s
    assert ask()[0] is None


async def test_the_tightest_quota_replaces_the_providers_headers(tmp_path) -> None:
    theirs = b"x-ratelimit-remaining-requests: 0\r\nx-ratelimit-limit-tokens: 1\r\n"
    filters = [
        {"filter": "rate_limit", "mode": "global", "rate": 100, "burst": 100},
        {"filter": "quota", "window_secs": LONG_WINDOW_S, "default": {"requests": 5, **MANY}},
        {"filter": "quota", "window_secs": LONG_WINDOW_S, "default": {"requests": 50, **MANY}},
        ROUTER,
    ]
    usage = {"usage": {"prompt_tokens": 1, "completion_tokens": 2}}
    async with (
        backend(json_reply(usage, headers=theirs)) as models,
        front(tmp_path, gateway_config(filters, {"models": models.port}, None)) as gateway,
    ):
        headers = (await gateway.ask()).headers
        assert await charged(gateway) == (3, 0)
    assert headers.get_list("x-ratelimit-remaining-requests") == ["4"]
    assert headers.get_list("x-ratelimit-limit-tokens") == ["100000"]
    assert headers["x-ratelimit-limit"] == "100"


@pytest.mark.parametrize(
    "options", [{}, {"stream_options": None}, {"stream_options": {"include_usage": False}}]
)
async def test_a_stream_without_include_usage_is_charged_as_with_it(tmp_path, options) -> None:
    async with simulators.running() as sim, front(tmp_path, quota_config(sim.port, default=MANY)) as gateway:
        plain = await gateway.ask(stream=True, max_tokens=5, **options)
        reported, estimated = await charged(gateway)
        asked = await gateway.ask(stream=True, max_tokens=5, stream_options={"include_usage": True})
    usage = json.loads(asked.text.split("data: ")[-2])["usage"]
    assert (reported, estimated) == (usage["total_tokens"], 0)
    assert "prompt_tokens" not in plain.text
    assert plain.text.count("data: ") == asked.text.count("data: ") - 1
    assert plain.text.endswith("}\n\ndata: [DONE]\n\n")


async def test_hanging_up_is_charged_for_the_prompt_and_what_was_sent(tmp_path) -> None:
    async def stream(_, wire):
        await wire.send(SSE + WORD * 200 + b": end\n\n")
        await wire.until_closed()

    async with (
        backend(stream) as models,
        front(tmp_path, quota_config(models.port, default={"tokens": 200})) as gateway,
    ):
        await gateway.hang_up(b": end", stream=True)
        assert await charged(gateway) == (0, PROMPT + 200)
        assert await gateway.statuses(1) == [429]


def choices(count, reported):
    usage = {"prompt_tokens": 10, "completion_tokens": reported}
    return json_reply({"choices": [{"text": "word" * 9}] * count, "usage": usage})


def events(content):
    async def answer(_, wire):
        await wire.send(SSE + content + DONE)
        wire.finish()

    return answer


@pytest.mark.parametrize(
    ("asked", "answer", "expected"),
    [
        pytest.param({"n": 3}, choices(3, 9), (19, 18), id="a body that reports one choice"),
        pytest.param({"n_cmpl": 3}, choices(3, 9), (19, 18), id="llama.cpp's name for n"),
        pytest.param({"n": 3}, choices(3, 20), (30, 0), id="a body that reports all, below the estimate"),
        pytest.param({}, choices(1, 2), (12, 0), id="a single choice is never second-guessed"),
        pytest.param({"prompt": ["word" * 10] * 3}, choices(3, 9), (19, PROMPT + 20 + 18), id="one of three prompts"),
        pytest.param({"prompt": list(range(40))}, choices(1, 9), (19, 0), id="token ids are one prompt"),
        pytest.param({"n": 3, "stream": True}, events(WORD * 27 + USAGE * 3), (16, 18), id="a report for each choice"),
        pytest.param({"n": 3, "stream": True}, events((WORD * 9 + USAGE) * 3), (16, 18), id="choices in turn"),
        pytest.param({"n": 3, "stream": True}, events(WORD * 6 + USAGE), (16, 0), id="a stream that reports all"),
    ],
)  # fmt: skip
async def test_every_choice_and_prompt_of_a_batch_is_charged(tmp_path, asked, answer, expected) -> None:
    async with backend(answer) as models, front(tmp_path, quota_config(models.port, default=MANY)) as gateway:
        await gateway.ask(**asked)
        assert await charged(gateway) == expected


async def test_a_running_request_holds_its_tokens_and_pays_its_prompt_if_it_hangs_up(tmp_path) -> None:
    async with (
        backend(lambda _, wire: wire.until_closed()) as models,
        front(tmp_path, quota_config(models.port, default={"tokens": 1000})) as gateway,
    ):
        _, writer = await gateway.send(max_tokens=500, n=2)
        await soon(lambda: len(models.received) == 1, "the provider has it")
        refused = await gateway.ask()
        assert (refused.status_code, refused.headers["retry-after"]) == (429, "1")
        writer.close()
        assert await charged(gateway) == (0, PROMPT)


@pytest.mark.parametrize("status", [400, 500, None], ids=["invalid", "failed", "unreachable"])
async def test_an_error_costs_nothing(tmp_path, status) -> None:
    async with backend(json_reply({}, status or 200)) as models:
        config = quota_config(models.port if status else dead_port(), default={"requests": 1, "tokens": 1})
        async with front(tmp_path, config) as gateway:
            assert await gateway.statuses(3) == [status or 502] * 3
            assert (await gateway.ask()).headers["x-ratelimit-remaining-requests"] == "1"


async def test_a_request_refused_by_one_quota_does_not_use_up_another(tmp_path) -> None:
    quotas = [{"filter": "quota", "window_secs": LONG_WINDOW_S, "default": {"requests": n}} for n in (3, 1)]
    async with (
        backend(USES_100) as models,
        front(tmp_path, gateway_config([*quotas, ROUTER], {"models": models.port}, None)) as gateway,
    ):
        assert await gateway.statuses(5) == [200, 429, 429, 429, 429]
        assert (await gateway.ask()).headers["x-ratelimit-limit-requests"] == "1"


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/v1/models", 200),
        ("GET", "/v1/responses/resp_1", 200),
        ("DELETE", "/v1/responses/resp_1", 200),
        ("POST", "/v1/responses/resp_1/cancel", 200),
        ("POST", "/v1/responses/input_tokens", 200),
        ("POST", "/v1/messages/count_tokens?beta=true", 200),
        ("POST", "/v1/responses/compact", 429),
        ("POST", "/v1/messages;/count_tokens", 429),
        ("POST", "/v1/messages?/count_tokens", 429),
    ],
)
def test_an_exhausted_quota_blocks_only_what_costs(method, path, status) -> None:
    harness = FilterHarness()
    exchange = harness.exchange(harness.build(Quota, default={"requests": 0, "tokens": 0}), method=method)
    exchange.request.set_target(path.encode())
    exchange.model = "m"
    assert (status_of(on_body(exchange)) or 200) == status


@pytest.mark.parametrize(("path", "status"), [("/v1/chat/completions", 429), ("/mcp", None)])
def test_a_request_that_names_no_model_needs_tokens_only_at_a_model_api(path, status) -> None:
    harness = FilterHarness()
    exchange = harness.exchange(harness.build(Quota, default={"tokens": 0}), target=path)
    assert status_of(on_body(exchange)) == status


@pytest.mark.parametrize(
    ("path", "reply", "estimate"),
    [
        pytest.param("/v1/completions", json_reply({"choices": [{"text": "word"}]}), PROMPT + 1, id="text"),
        pytest.param("/v1/responses", json_reply({"status": "queued", "output": []}), PROMPT + 700, id="queued"),
        pytest.param("/v1/images/generations", json_reply({"data": ["A" * 9000]}), PROMPT, id="an image"),
        pytest.param("/generate", json_reply({"said": "A" * 3988}), PROMPT + 1000, id="an unknown API"),
        pytest.param("/v1/messages", SSE + sse({"type": "error", "error": {}}), 0, id="an error event"),
    ],
)  # fmt: skip
async def test_a_response_without_usage_is_estimated(tmp_path, path, reply, estimate) -> None:
    async def answer(_, wire):
        await wire.send(reply)
        wire.finish()

    async with (
        backend(answer) as models,
        front(tmp_path, quota_config(models.port, default=MANY, request_usage=False)) as gateway,
    ):
        await gateway.ask(path=path, stream=True, max_tokens=700)
        assert await charged(gateway) == (0, estimate)
    assert b"include_usage" not in models.received[0].body
    assert b"accept-encoding" not in models.received[0].fields


@pytest.mark.parametrize(("cache", "micro_usd"), [({}, 680), ({"cache_read": 1, "cache_write": 12}, 555)])
async def test_cached_tokens_are_priced_and_listed(tmp_path, cache, micro_usd) -> None:
    prices = {"*": {"input": 10, "output": 20, **cache}}
    async with (
        backend(json_reply(Call("messages").body())) as models,
        front(tmp_path, quota_config(models.port, prices=prices)) as gateway,
    ):
        await gateway.ask(path="/v1/messages")
        assert (await gateway.admin("/status")).json()["spend"][0]["micro_usd"] == {"acme": micro_usd}
        (row,) = (await gateway.admin("/usage")).json()["usage"]
    assert row == {
        "tenant": "acme",
        "model": "shared-model",
        "requests": 1,
        "input_tokens": 50,
        "output_tokens": 9,
        "cache_read_tokens": 15,
        "cache_write_tokens": 5,
        "estimated_tokens": 0,
        "paid_tokens": 0,
    }


@pytest.mark.parametrize(
    ("body", "reserved", "asks"),
    [
        (b'{"max_completion_tokens":10,"n":3}', 30, False),
        (b'{"max_tokens":-5,"n":"2","stream":"yes"}', 4 + 256, True),
        (b'{"max_tokens":1' + b"0" * 15 + b"}", 10_000_000, False),
        (b'{"stream":true,"max_tokens":7,"prompt":"\\ud83d"}', 3 + 7, True),
        (b'{"stream":true,"stream_options":[1]}', 256, True),
        (b"[", 1 + 256, False),
        pytest.param(b'{"x":[%b0]}' % (b"0," * 500_001), 1_000_011 + 256, False, id="long"),
        pytest.param(
            b'{"stream":true,"n":2,"x":[%b0]}' % (b"[]," * 100_000), 300_029 + 512, True, id="dense"
        ),
    ],
)
def test_odd_requests_still_reserve_tokens(body, reserved, asks) -> None:
    meter = TokenMeter(exchanges.request(body=body), 1, 256)
    assert (meter.reserved, meter.can_ask) == (reserved, asks)


@given(st.lists(st.integers(0, 300), max_size=6), st.sampled_from([b"\n", b"\r\n"]))
def test_only_the_usage_event_is_removed_however_the_stream_is_split(cuts, newline) -> None:
    before = WORD + sse({"choices": [{"text": USAGE.decode()}], "usage": {"prompt_tokens": 7}})
    stream, remover = (before + USAGE + DONE).replace(b"\n", newline), UsageEventRemover()
    ends = [*sorted(cuts), len(stream)]
    sent = b"".join(remover.rewrite(stream[a:b], last=False) for a, b in zip([0, *ends], ends, strict=False))
    assert sent + remover.rewrite(b"", last=True) == (before + DONE).replace(b"\n", newline)


@pytest.mark.parametrize(
    ("filters", "message"),
    [
        ([{"filter": "quota"}, ROUTER], "needs a limit"),
        ([ROUTER, {"filter": "quota", "default": MANY}], "quota must come before router"),
        ([{"filter": "quota", "default": {"tokens": -1}}, ROUTER], "tokens"),
    ],
)
def test_a_bad_quota_is_refused_at_load(tmp_path, filters, message) -> None:
    with pytest.raises(ConfigRejected) as rejected:
        built(write(tmp_path, gateway_config(filters, {"models": 1}, None)))
    assert message in str(rejected.value.problems[0])
