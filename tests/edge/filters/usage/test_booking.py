"""What the `usage` filter books for a request, as docs/reference/spending.md states it."""

import pytest

from edge.filters.quota.filter import Quota
from edge.filters.usage.recent_prompts import RecentPrompts, prompt_blocks
from edge.money.storage.usage_file import Amounts, UsageKey
from edge.wire.faults import Cause, RemoteFault
from edge.wire.messages import Reply
from tests.edge.kit.calls import CHAT, SENT, used
from tests.edge.kit.metering import PAID, PROMPT, form
from tests.edge.kit.usage_gateway import FREE, PRICES

DOLLAR = used(200, 40)
STREAM = CHAT | {"stream": True}
BUDGET = {"usd_per_day": 100}
UNKNOWN = {"spending": {}, "upstream": {"billing": "unknown"}}
OWN = {"cluster": "west"}
EXTERNAL = {"cluster": "west", "is_external": True}
WORD = {"choices": [{"delta": {"content": "word"}}]}


def test_a_row_names_who_used_what(gateway):
    gateway.load(**BUDGET)
    answer = used(200, 40, prompt_tokens_details={"cached_tokens": 30, "cache_write_tokens": 20})
    gateway.ask(api_key=bytes(range(32))).receive(answer).end()
    gateway.fail_to_save()
    row = UsageKey("2027-01-01", "alice", "00010203", "chat", is_paid=True)
    assert gateway.books() == {row: Amounts(1, 200, 40, 30, 20, usd=pytest.approx(1))}


PRICED = {
    "its upstream's prices": ({}, False, {}, DOLLAR, (True, 1, 0)),
    "a reported cost comes first": ({}, True, {}, used(200, 40, cost=3), (True, 3, 0)),
    "the upstream's come before a quota's": ({}, True, {}, DOLLAR, (True, 1, 0)),
    "also if they are 0": ({"spending": FREE}, True, {}, DOLLAR, (False, 0, 0)),
    "a quota's where the upstream has none": (UNKNOWN, True, {}, DOLLAR, (False, 2, 0)),
    "no prices at all": (UNKNOWN, False, {}, DOLLAR, (False, 0, 1)),
    "an own server": ({"paid": {"chat": PRICES}}, False, OWN, DOLLAR, (False, 0, 0)),
    "an own server with a quota's prices": ({}, True, OWN, DOLLAR, (False, 2, 0)),
    "an own server that reports a cost": ({}, False, OWN, used(1, 1, cost=3), (True, 3, 0)),
    "an external one": ({"paid": {"chat": PRICES}, "upstreams": []}, False, EXTERNAL, DOLLAR, (True, 1, 0)),
    "an external one with its own prices": ({"paid": {"chat": FREE}}, False, {"is_external": True}, DOLLAR, (True, 1, 0)),
    "an external one with a quota's": ({}, True, EXTERNAL, DOLLAR, (True, 2, 0)),
    "an external one without prices": ({"upstreams": []}, False, EXTERNAL, DOLLAR, (True, 0, 1)),
    "a free external one": ({"free_clusters": ["west"]}, False, EXTERNAL, DOLLAR, (False, 0, 0)),
}  # fmt: skip


@pytest.mark.parametrize(("options", "has_quota", "route", "answer", "booked"), PRICED.values(), ids=PRICED)
def test_a_request_is_priced_once_for_the_file_and_the_grid(
    gateway, options, has_quota, route, answer, booked
):
    quota = gateway.harness.build(Quota, prices={"chat": {"input": 10_000}})
    gateway.load(**options, before=[quota] * has_quota)
    gateway.ask(**route).receive(answer).end()
    ((key, row),) = gateway.books().items()
    assert (key.is_paid, round(row.usd, 6), row.unpriced_requests) == booked
    assert quota.spend.report().micro_usd.get("alice", 0) == round(row.usd * 1e6)


ENDS = {
    "it still runs": (lambda _: None, [(1, 0.1, 0)]),
    "the API refuses it": (lambda call: call.receive(400).end(), []),
    "the API stays silent": (lambda call: call.fail(RemoteFault(Cause.FIRST_BYTE_TIMEOUT, unsent=False)), [(1, 0, 1)]),
    "the client leaves": (lambda call: call.hang_up(), [(1, 0.1, 1)]),
    "its stream has no report": (lambda call: call.receive([WORD] * 5).end(), [(1, 0.2, 0)]),
    "its stream still runs": (lambda call: call.receive([WORD]), [(1, 0.12, 0)]),
}  # fmt: skip


@pytest.mark.parametrize("limit", [{}, BUDGET])
@pytest.mark.parametrize(("end", "rows"), ENDS.values(), ids=ENDS)
def test_each_estimate_replaces_the_one_before(gateway, limit, end, rows):
    gateway.load(**limit)
    call = gateway.ask(STREAM)
    assert gateway.usd() == 0.1
    end(call)
    books = gateway.books().values()
    assert [(row.requests, round(row.estimated_usd, 6), row.unpriced_requests) for row in books] == rows


@pytest.mark.parametrize(
    ("end", "tokens"),
    [
        (lambda call: call.hang_up(), (100, 0)),
        (lambda call: call.receive({"status": "queued"}).end(), (100, 256)),
    ],
)
def test_an_own_servers_unreported_tokens_are_estimated(gateway, end, tokens):
    gateway.load()
    end(gateway.ask(PROMPT, **OWN))
    assert list(gateway.books().values()) == [Amounts(1, *tokens, estimated_tokens=sum(tokens))]


@pytest.mark.parametrize(("budget", "usd"), [(100, 0.1), (0, 0)])
def test_a_client_that_leaves_during_the_transaction_pays_nothing(gateway, budget, usd):
    gateway.load(usd_per_day=budget)
    leaving, staying = gateway.begin(), gateway.begin()
    gateway.save(meanwhile=leaving.hang_up)
    assert not staying.exchange.is_waiting()
    assert gateway.usd() == usd


@pytest.mark.parametrize("has_quota", [False, True])
def test_priced_only_skips_a_request_that_nothing_prices(gateway, has_quota):
    quota = gateway.harness.build(Quota, prices={"chat": {"input": 10_000}})
    gateway.load(priced_only=True, before=[quota] * has_quota)
    call = gateway.ask(**OWN)
    assert call.exchange.outlives_client == has_quota
    call.receive(DOLLAR).end()
    assert (len(gateway.books()), gateway.usd()) == ((1, 2) if has_quota else (0, 0))


@pytest.mark.parametrize("priced_only", [False, True])
def test_a_failover_to_an_own_server_leaves_nothing_of_the_paid_attempt(gateway, priced_only):
    gateway.load(PRICES | {"read_after_hang_up": True}, priced_only=priced_only, **BUDGET)
    call = gateway.ask(STREAM)
    call.exchange.cluster = "west"
    call.exchange.on_body()
    assert (call.exchange.rewriter, call.exchange.outlives_client) == (None, False)
    call.receive([DOLLAR]).end()
    assert [(key.is_paid, row.usd) for key, row in gateway.books().items()] == [(False, 0)]


@pytest.mark.parametrize(
    ("options", "asked", "is_awaited"),
    [
        ({}, CHAT, True),
        (BUDGET, CHAT | {"max_tokens": 1}, True),
        (BUDGET, STREAM, False),
        ({"spending": FREE | BUDGET}, CHAT, False),
        ({"spending": PRICES | {"read_after_hang_up": True}}, STREAM, True),
    ],
)
def test_which_answer_is_read_after_its_client_has_left(gateway, options, asked, is_awaited):
    gateway.load(**options)
    assert gateway.ask(asked).exchange.outlive_client() == is_awaited


def listed_at(url, model="gpt-4o", **upstream):
    return {"spending": {}, "upstream": {"url": url, "listed_as": [model], **upstream}}


OPENAI = "https://api.openai.com/v1"
AZURE = "https://team.openai.azure.com/openai"
SEARCH = STREAM | {"data_sources": [{"type": "azure_search"}]}


@pytest.mark.parametrize(
    ("options", "asked", "route", "is_asked"),
    [
        ({}, STREAM, {}, True),
        ({}, CHAT, {}, False),
        ({"upstream": {"request_usage": False}, "request_usage": ["*"]}, STREAM, {}, False),
        ({"request_usage": ["east"]}, STREAM, OWN, False),
        ({"request_usage": ["west"], "request_external_usage": False}, STREAM, OWN, True),
        ({"request_usage": ["*"]}, STREAM, EXTERNAL, True),
        ({"request_usage": ["*"], "request_external_usage": False}, STREAM, EXTERNAL, False),
        ({"paid": {"chat": PRICES}, "request_external_usage": False}, STREAM, EXTERNAL, True),
        ({"paid": {"chat": PRICES | {"request_usage": False}}}, STREAM, EXTERNAL, False),
        (listed_at(AZURE), SEARCH, {}, True),
    ],
)
def test_which_stream_is_asked_for_its_usage(gateway, options, asked, route, is_asked):
    gateway.load(**options)
    call = gateway.begin(asked, **route)
    assert (b"include_usage" in call.request.body) == (call.exchange.rewriter is not None) == is_asked


@pytest.mark.parametrize(
    ("options", "path", "is_asked"),
    [
        (listed_at(OPENAI, "whisper-1"), "transcriptions", True),
        (listed_at(OPENAI, "whisper-1"), "translations", False),
        (listed_at(OPENAI, "whisper-1", request_usage=False), "transcriptions", False),
        ({}, "transcriptions", False),
        ({"upstreams": []}, "transcriptions", False),
    ],
)
def test_only_openai_is_asked_for_a_transcript_with_usage(gateway, options, path, is_asked):
    gateway.load(**options)
    fields = {b"content-type": b"multipart/form-data; boundary=x"}
    call = gateway.begin(form(response_format=b"text"), path=f"audio/{path}", fields=fields)
    assert (call.outcome, b"json" in call.request.body) == (SENT, is_asked)


def test_a_client_reads_only_its_own_spend(gateway):
    gateway.load(spend_path="/v1/spend", usd_per_month={"default": 7, "alice": 9})
    gateway.ask().hang_up()
    gateway.clock.at += 86_400
    gateway.ask().receive(used(1, 1, cost=0.1234567)).end()
    gateway.ask(tenant="bob").receive(DOLLAR).end()
    answer = gateway.ask(method=b"GET", path="spend")
    assert answer.outcome == "200 OK"
    assert answer.json == {
        "tenant": "alice",
        "day": {"usd": 0.123457, "estimated_usd": 0, "unpriced_requests": 0, "budget_usd": None, "resets_at": "2027-01-03T00:00:00Z"},
        "month": {"usd": 0.223457, "estimated_usd": 0.1, "unpriced_requests": 1, "budget_usd": 9, "resets_at": "2027-02-01T00:00:00Z"},
    }  # fmt: skip
    for method, path in [(b"GET", "models"), (b"GET", "videos"), (b"DELETE", "spend"), (b"POST", "spend")]:
        assert gateway.begin(method=method, path=path, **OWN).outcome == SENT
    unread = gateway.begin(method=b"GET", path="spend")
    gateway.fail_to_save()
    assert (unread.outcome, unread.headers["retry-after"]) == ("503 upstream_spending_unsaved", "1")


LONG = "word" * 4000
ONLY_UNCACHED_INPUT = {"input_price": 1000, "cache_read_price": 0, "output_price": 0}
HAS_CACHE = {"prompt_tokens_details": {"cached_tokens": 0}}


@pytest.mark.parametrize(
    ("report", "tenant", "prompt", "after_s", "cached"),
    [
        pytest.param(HAS_CACHE, "alice", LONG, 300, 4000, id="the same prompt"),
        pytest.param(HAS_CACHE, "alice", LONG[:-1] + "!", 0, 3000, id="another ending"),
        pytest.param(HAS_CACHE, "alice", "!" + LONG[1:], 0, 0, id="another opening"),
        pytest.param(HAS_CACHE, "alice", LONG, 301, 0, id="after five minutes"),
        pytest.param(HAS_CACHE, "alice", LONG, -1, 0, id="sent before the first answer"),
        pytest.param(HAS_CACHE, "bob", LONG, 0, 0, id="another tenant"),
        pytest.param({}, "alice", LONG, 0, 0, id="an API without a cache"),
    ],
)
def test_a_stopped_streams_prompt_is_cached_where_it_repeats_one(
    gateway, report, tenant, prompt, after_s, cached
):
    gateway.load(ONLY_UNCACHED_INPUT)
    gateway.ask({"input": LONG}).receive(used(4000, 1, **report)).end()
    gateway.clock.at += after_s
    gateway.ask(STREAM | {"input": prompt}, tenant=tenant).receive([WORD]).hang_up()
    assert gateway.usd() == (8000 - cached) / 1000


def test_a_stopped_stream_keeps_its_prompt_in_the_cache(gateway):
    gateway.load(ONLY_UNCACHED_INPUT)
    gateway.ask({"input": LONG}).receive(used(4000, 1, **HAS_CACHE)).end()
    for _ in range(2):
        gateway.clock.at += 200
        gateway.ask(STREAM | {"input": LONG}).receive([WORD]).hang_up()
    assert gateway.usd() == 4


@pytest.mark.parametrize(
    ("text", "body_bytes", "is_kept"),
    [
        ("a", 4095, False),
        ("a", 4096, True),
        ("a", 2**23, True),
        ("a", 2**23 + 1, False),
        ("\ud83d", 4096, False),
    ],
)
def test_which_prompts_are_remembered(text, body_bytes, is_kept):
    assert bool(prompt_blocks({"input": text}, body_bytes)) == is_kept


@pytest.mark.parametrize(("prompts", "tenants", "share"), [(7, 127, 0.5), (8, 0, 0), (0, 128, 0)])
def test_newer_prompts_and_tenants_displace_the_oldest(prompts, tenants, share):
    recent = RecentPrompts()
    recent.remember("alice", PAID.payee, (1,), 0)
    for tenant in ["alice"] * prompts + list(map(str, range(tenants))):
        recent.remember(tenant, PAID.payee, (9,), 0)
    assert recent.cached_share("alice", PAID.payee, (1, 2), 0) == share


def test_a_full_journal_forgets_names_and_no_money(gateway, monkeypatch):
    monkeypatch.setattr("edge.filters.usage.journal._MAX_UNSAVED_ROWS", 1)
    gateway.load()
    for tenant, cluster in [("alice", "east"), ("bob", "east"), ("carol", "west"), ("alice", "east")]:
        gateway.ask(tenant=tenant, cluster=cluster).receive(DOLLAR).end()
    books = {(key.tenant, key.model): row.usd for key, row in gateway.books().items()}
    assert books == {("alice", "chat"): 2, ("*", "chat"): 1, ("*", "*"): 0}


@pytest.mark.parametrize(
    ("reason", "route", "reads_on"), [("stop", {}, True), (None, {}, False), ("stop", OWN, False)]
)
def test_a_paid_stream_is_read_on_once_only_its_report_is_missing(gateway, reason, route, reads_on):
    gateway.load()
    call = gateway.ask(STREAM, **route).receive([WORD, {"choices": [{"finish_reason": reason}]}])
    assert call.exchange.outlive_client() is reads_on


GROQ = {"url": "https://api.groq.com/openai/v1"}


@pytest.mark.parametrize(
    ("upstream", "stated", "is_read_on"),
    [
        (GROQ, None, True),
        (GROQ, False, False),
        ({"url": "https://api.openai.com/v1"}, None, False),
        ({"url": "https://openrouter.ai/api/v1"}, None, False),
        ({"url": "https://api.groq.com.example/v1"}, None, False),
    ],
)
def test_a_stream_is_read_on_only_where_it_is_billed_whole(gateway, upstream, stated, is_read_on):
    gateway.load(PRICES | {"read_after_hang_up": stated}, upstream)
    call = gateway.ask(STREAM)
    assert (call.exchange.outlive_client(), call.exchange.usage.is_billed_whole) == (is_read_on, False)


@pytest.mark.parametrize("says_so", [False, True])
def test_an_edge_reads_on_if_the_provider_gateway_says_so(gateway, says_so):
    gateway.load()
    first = gateway.ask(STREAM, trusts_unsent=True).exchange
    first.on_reply(Reply(200, [(b"x-ai-provider-bills-whole", b"1")] if says_so else []))
    before_its_headers = gateway.ask(STREAM, trusts_unsent=True).exchange
    assert first.outlive_client() == before_its_headers.outlive_client() == says_so


@pytest.mark.parametrize(("upstream", "is_kept"), [({}, False), ({"url": "https://api.openai.com/v1"}, True)])
def test_only_a_paid_api_keeps_an_abandoned_requests_reservation(gateway, upstream, is_kept):
    gateway.load(PRICES | {"cache_read_price": 1}, upstream, usd_per_day=0.5)
    abandoned = gateway.ask().exchange
    assert abandoned.outlive_client()
    assert abandoned.write_off()
    assert gateway.ask().exchange.is_waiting() == is_kept


@pytest.mark.parametrize(
    ("model", "spending", "limit", "is_served"),
    [
        ("rerank-v3.5", PRICES, BUDGET, False),
        ("rerank-v3.5", PRICES, {}, True),
        ("rerank-v3.5", FREE, BUDGET, True),
        ("rerank-v5.0-pro", {}, BUDGET, True),
    ],
)
def test_a_limit_refuses_reranking_that_it_cannot_count(gateway, model, spending, limit, is_served):
    gateway.load(spending, {"url": "https://api.cohere.com/v2", "listed_as": [model]}, **limit)
    assert gateway.ask({"query": "q"}, path="rerank").exchange.is_forwarded == is_served


@pytest.mark.parametrize(
    ("tenant", "options", "is_served"),
    [("alice", {}, False), ("ci", {}, True), ("alice", {"free_clusters": ["west"]}, True)],
)
def test_a_tenant_with_a_budget_skips_a_paid_api_without_a_price(gateway, tenant, options, is_served):
    gateway.load(usd_per_day={"default": 5, "ci": None}, **options)
    assert gateway.ask(tenant=tenant, cluster="west", is_external=True).exchange.is_forwarded == is_served
