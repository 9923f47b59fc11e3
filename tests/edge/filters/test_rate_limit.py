"""Token bucket refill, table limits and state across reloads."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.chain import Reply
from edge.filters.rate_limit.filter import RateLimit, TokenBuckets
from edge.wire.handler import Peer
from tests.edge.kit.filter_bench import FilterHarness, run_end, run_reply, status_of


def ask(
    bench: FilterHarness, limit: RateLimit, address: str = "192.0.2.1", tenant: str | None = None
) -> int | None:
    exchange = bench.exchange(limit, peer=Peer(address))
    exchange.tenant = tenant
    status = status_of(exchange.on_head())
    run_end(exchange)
    return status


def limit(bench: FilterHarness, mode: str, **more: object) -> RateLimit:
    made = bench.build(RateLimit, **{"mode": mode, "rate": 1, "burst": 2, **more})
    assert isinstance(made, RateLimit)
    return made


@pytest.mark.parametrize(
    ("mode", "who", "statuses"),
    [
        pytest.param(
            "global",
            [("192.0.2.1", "a"), ("192.0.2.2", "b"), ("192.0.2.3", "c")],
            [None, None, 429],
            id="all",
        ),
        pytest.param(
            "per_ip",
            [("192.0.2.1", "a"), ("192.0.2.1", "b"), ("192.0.2.1", "c"), ("192.0.2.2", "a")],
            [None, None, 429, None],
            id="by address",
        ),
        pytest.param(
            "per_tenant",
            [("192.0.2.1", "a"), ("192.0.2.2", "a"), ("192.0.2.3", "a"), ("192.0.2.1", "b")],
            [None, None, 429, None],
            id="by tenant",
        ),
        pytest.param(
            "per_ip",
            [("2001:db8::1", "a"), ("2001:db8::2", "a"), ("2001:db8::3", "a"), ("2001:db8:0:1::", "a")],
            [None, None, 429, None],
            id="an IPv6 network is one client",
        ),
    ],
)
def test_bucket_keys(mode: str, who: list[tuple[str, str]], statuses: list[int | None]) -> None:
    bench = FilterHarness()
    made = limit(bench, mode)
    assert [ask(bench, made, address, tenant) for address, tenant in who] == statuses


def test_tokens_refill_over_time() -> None:
    bench = FilterHarness()
    made = limit(bench, "global")
    assert [ask(bench, made) for _ in range(3)] == [None, None, 429]
    bench.clock.at += 1
    assert [ask(bench, made) for _ in range(2)] == [None, 429]
    bench.clock.at += 100
    assert [ask(bench, made) for _ in range(3)] == [None, None, 429]


def test_a_rejection_sets_retry_after() -> None:
    bench = FilterHarness()
    made = limit(bench, "global", rate=0.25, burst=1)
    ask(bench, made)
    exchange = bench.exchange(made)
    response = exchange.on_head()
    assert response is not None
    reply = Reply(response.status, list(response.fields), local=True)
    exchange.on_reply(reply)
    assert reply.get(b"retry-after") == b"4"
    assert reply.get(b"x-ratelimit-remaining") == b"0"


def test_a_response_reports_the_remaining_quota() -> None:
    bench = FilterHarness()
    exchange = bench.exchange(limit(bench, "global"))
    exchange.on_head()
    reply = run_reply(exchange, fields={"x-ratelimit-limit": "the backend's"})
    assert reply.fields == [
        (b"x-ratelimit-limit", b"2"),
        (b"x-ratelimit-remaining", b"1"),
        (b"x-ratelimit-reset", b"1001001"),
    ]


@pytest.mark.parametrize("order", [1, -1], ids=["the small one last", "the small one first"])
def test_the_limit_closest_to_exhaustion_sets_the_headers(order: int) -> None:
    bench = FilterHarness()
    both = (limit(bench, "global", burst=100), limit(bench, "per_ip", burst=1))[::order]
    for status in (200, 429):
        response = (exchange := bench.exchange(*both)).on_head()
        reply = run_reply(exchange, 200 if response is None else response.status)
        assert reply.status == status
        assert (reply.get(b"x-ratelimit-limit"), reply.get(b"x-ratelimit-remaining")) == (b"1", b"0")
        assert len(reply.fields) == 3


def test_a_skipped_limit_sets_no_headers() -> None:
    bench = FilterHarness()
    assert run_reply(bench.exchange(limit(bench, "per_tenant")), 401).fields == []


def test_a_reload_keeps_the_buckets() -> None:
    bench = FilterHarness()
    first = limit(bench, "global")
    assert [ask(bench, first) for _ in range(2)] == [None, None]
    assert ask(bench, limit(bench, "global")) == 429


def test_a_full_table_refuses_newcomers_until_others_have_recovered() -> None:
    bench = FilterHarness()
    made = limit(bench, "per_ip", max_entries=2)
    assert [ask(bench, made, f"192.0.2.{n}") for n in range(3)] == [None, None, 429]
    assert len(made.buckets.rows) == 2
    bench.clock.at += 2
    assert ask(bench, made, "192.0.2.9") is None


@given(st.lists(st.floats(0, 5), max_size=60), st.floats(0.1, 10), st.integers(1, 10))
def test_never_more_than_burst_and_rate(gaps: list[float], rate: float, burst: int) -> None:
    buckets, now, let_through = TokenBuckets(), 0.0, 0
    for gap in gaps:
        now += gap
        let_through += buckets.take("k", rate, burst, 10, now) >= 0
    assert let_through <= burst + now * rate + 1e-6


def test_the_headers_follow_each_tenants_bucket() -> None:
    bench = FilterHarness()
    made = limit(bench, "per_tenant", rate=0.4, burst=5)
    start = bench.clock.wall()
    for tenant, after_s, remaining, full_after_s in [
        ("a", 0, 4, 3),
        ("a", 0, 3, 5),
        ("b", 1, 4, 4),
        ("a", 2, 3, 8),
    ]:
        bench.clock.at += after_s
        exchange = bench.exchange(made)
        exchange.tenant = tenant
        assert exchange.on_head() is None
        reply = run_reply(exchange)
        assert int(reply.get(b"x-ratelimit-remaining")) == remaining
        assert int(reply.get(b"x-ratelimit-reset")) == start + full_after_s


@pytest.mark.parametrize(
    ("options", "address", "wait_s"),
    [({"rate": 0.3}, "2001:db8::8000:0:0:0", b"4"), ({"rate": 1}, "2001:db8::", b"1"), ({"max_entries": 1}, "192.0.2.2", b"1")],
    ids=["rounded up", "exact", "a full table"],
)  # fmt: skip
def test_how_long_a_refused_client_is_told_to_wait(options, address, wait_s) -> None:
    bench = FilterHarness()
    made = limit(bench, "per_ip", burst=1, **options)
    ask(bench, made, "2001:db8::")
    exchange = bench.exchange(made, peer=Peer(address))
    assert dict(exchange.on_head().fields)[b"retry-after"] == wait_s
    assert run_reply(exchange, 429).get(b"x-ratelimit-remaining") == b"0"
