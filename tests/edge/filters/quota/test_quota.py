"""Quotas in one gateway: limits, headers, windows and the ways to use tokens without reporting them."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.chain import Reply
from edge.config.problems import ConfigRejected
from edge.filters.quota.filter import Quota
from edge.filters.quota.meter import TokenMeter
from edge.telemetry.token_usage import parse_usage
from edge.wire.faults import End
from tests.kit import exchanges, simulators
from tests.kit.backends import backend
from tests.kit.edges import built, write
from tests.kit.eventually import eventually
from tests.kit.filter_bench import FilterHarness, on_body, run_reply, status_of
from tests.kit.stores import LONG_WINDOW_S, USES_100, chat, front, gateway_config, json_reply, quota_config

SSE = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n"
WORD = b'data: {"choices":[{"delta":{"content":"word"}}]}\n\n'
USAGE = b'data: {"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":9}}\n\n'
DONE = b"data: [DONE]\n\n"
ROUTER = {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "models"}]}
MANY = {"tokens": 100_000}


async def charged(gateway) -> tuple[float, float]:
    """Return the reported and estimated tokens once no request is running."""
    metrics = gateway.edge.process.metrics
    await eventually(lambda: not metrics.active["main",].value, "requests have ended")
    return metrics.quota_tokens.value("reported"), metrics.quota_tokens.value("estimated")


def prompt_estimate(**more) -> int:
    return -(-len(json.dumps(chat(**more))) // 4)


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
        assert await charged(gateway) == (0, prompt_estimate(stream=True) + 200)
        assert await gateway.statuses(1) == [429]


async def test_a_running_request_holds_its_tokens_and_pays_them_if_it_hangs_up(tmp_path) -> None:
    async with (
        backend(lambda _, wire: wire.until_closed()) as models,
        front(tmp_path, quota_config(models.port, default={"tokens": 1000})) as gateway,
    ):
        _, writer = await gateway.send(max_tokens=500, n=2)
        await eventually(lambda: len(models.received) == 1, "the provider has it")
        assert await gateway.statuses(1) == [429]
        writer.close()
        assert await charged(gateway) == (0, prompt_estimate(max_tokens=500, n=2) + 1000)


async def test_an_error_costs_no_tokens(tmp_path) -> None:
    async with (
        backend(json_reply({}, 500)) as models,
        front(tmp_path, quota_config(models.port, default={"tokens": 1})) as gateway,
    ):
        assert await gateway.statuses(3) == [500] * 3


async def test_a_response_without_usage_is_charged_its_reservation(tmp_path) -> None:
    async with (
        backend(json_reply({})) as models,
        front(tmp_path, quota_config(models.port, default=MANY, request_usage=False)) as gateway,
    ):
        await gateway.ask(stream=True, max_tokens=700)
        assert (await charged(gateway))[1] > 700
    assert b"include_usage" not in models.received[0].body
    assert b"accept-encoding" not in models.received[0].fields


@pytest.mark.parametrize(
    ("body", "output", "asks"),
    [
        (b'{"max_completion_tokens":10,"n":3}', 30, False),
        (b'{"max_tokens":-5,"n":"2","stream":"yes"}', 256, False),
        (b'{"max_tokens":1' + b"0" * 15 + b"}", 10_000_000, False),
        (b'{"stream":true,"max_tokens":7,"prompt":"\\ud83d"}', 7, True),
        (b'{"stream":true,"stream_options":[1]}', 256, True),
        (b"[", 256, False),
    ],
)
def test_odd_requests_still_reserve_tokens(body, output, asks) -> None:
    request = exchanges.request(body=body)
    assert TokenMeter(request, 1, 256, ask=True).reserved == len(body) + output
    assert (b'"include_usage":true' in request.body) is asks


def test_echoed_metadata_cannot_hide_the_usage() -> None:
    tail = b'{"usage":{"input_tokens":7,"output_tokens":9},"metadata":{"usage":"x","a":"usage"}}'
    assert parse_usage(tail) == (7, 9)


STREAMS = {
    "chat": (WORD * 3 + USAGE + DONE, WORD * 3 + DONE, ((7, 9), True)),
    "chat with CRLF": ((WORD + USAGE + DONE).replace(b"\n", b"\r\n"), None, ((7, 9), True)),
    "no usage": (WORD * 3 + DONE, WORD * 3 + DONE, ((4, 3), False)),
    "usage in generated text": (
        b'data: {"choices":[{"delta":{"content":"\\"usage\\":{}"}}]}\n\n',
        None,
        ((4, 3), False),
    ),
    "responses": (
        b'data: {"response":{"usage":{"input_tokens":7,"output_tokens":9},"metadata":{"usage":"1"}}}\n\n',
        None,
        ((7, 9), True),
    ),
    "messages cut short": (
        b'data: {"message":{"usage":{"input_tokens":7,"output_tokens":1}}}\n\ndata: {"delta":{"text":"12345678"}}\n\n',
        None,
        ((7, 3), False),
    ),
}


@pytest.mark.parametrize("name", STREAMS)
@given(cuts=st.lists(st.integers(0, 300), max_size=6))
def test_the_meter_reads_a_stream_however_it_is_split(name, cuts) -> None:
    stream, shown, result = STREAMS[name]
    request = exchanges.request(body=b'{"stream":true}')
    meter, exchange = TokenMeter(request, 4, 256, ask=shown is not None), exchanges.exchange(request)
    assert meter.begin(Reply(200, [(b"content-type", b"text/event-stream")]))
    ends = [*sorted(cuts), len(stream)]
    sent = b"".join(meter.rewrite(stream[a:b], last=False) for a, b in zip([0, *ends], ends, strict=False))
    assert sent + meter.rewrite(b"", last=True) == (shown or stream)
    exchange.status, exchange.upstream, exchange.end = (
        200,
        FilterHarness().setup().clusters["east"],
        End.COMPLETE,
    )
    assert meter.result(exchange) == result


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
