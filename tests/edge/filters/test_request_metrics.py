"""Every request is counted once, by its outcome."""

import pytest

from edge.chain import Exchange, refuse
from edge.filters.request_metrics import RequestMetrics
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.pool import Cluster, Endpoint
from tests.edge.kit.filter_bench import FilterHarness, run_end, run_reply


def observed(bench: FilterHarness) -> Exchange:
    bench.metrics.listener.admit(["main"])
    bench.metrics.cluster.admit(["east"])
    exchange = bench.exchange(RequestMetrics("main", bench.metrics))
    bench.metrics.active["main",].value += 1  # normally incremented when the request starts
    return exchange


def test_an_answer() -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    exchange.cluster, exchange.upstream = "east", Cluster("east", [Endpoint("h", 1)])
    assert bench.metrics.active["main",].value == 1
    run_reply(exchange, 200)
    run_end(exchange)
    assert bench.metrics.active["main",].value == 0
    assert bench.metrics.requests.value("POST", "2xx", "main", "east") == 1
    assert bench.metrics.upstream.value("east", "2xx") == 1


def test_a_refusal() -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    run_reply(exchange, refuse(exchange, 429, "rate_limit_exceeded").status)
    run_end(exchange)
    assert bench.metrics.refusals.value("rate_limit_exceeded") == 1
    assert bench.metrics.errors.value("filter_reject") == 1
    assert bench.metrics.requests.value("POST", "4xx", "main", "none") == 1


@pytest.mark.parametrize(
    ("fault", "family"),
    [
        pytest.param(RemoteFault(Cause.REFUSED, unsent=True), "upstream_unavailable", id="refused"),
        pytest.param(RemoteFault(Cause.FIRST_BYTE_TIMEOUT, unsent=False), "timeout", id="too slow"),
        pytest.param(RemoteFault(Cause.PROTOCOL, unsent=False), "upstream_protocol", id="not HTTP"),
        pytest.param(RemoteFault(Cause.FULL, unsent=True), "upstream_unavailable", id="full"),
    ],
)
def test_faults(fault: RemoteFault, family: str) -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    exchange.cluster, exchange.upstream = "east", Cluster("east", [Endpoint("h", 1)])
    exchange.on_failed(fault)
    run_reply(exchange, fault.status)
    run_end(exchange)
    assert bench.metrics.errors.value(family) == 1
    assert bench.metrics.connect_failures.value("east", str(fault.cause)) == fault.unsent


def test_a_client_that_left_before_its_answer() -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    run_end(exchange, End.CLIENT_GONE)
    assert bench.metrics.errors.value("downstream") == 1
    assert bench.metrics.requests.value("POST", "none", "main", "none") == 1


def test_a_failover_is_not_counted_against_the_serving_cluster() -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    bench.metrics.cluster.admit(["west"])
    east, west = (Cluster(name, [Endpoint("h", 1)]) for name in ("east", "west"))
    exchange.cluster, exchange.upstream = "east", east

    def other(_: RemoteFault) -> Cluster:
        exchange.cluster = "west"
        return west

    exchange.next_upstream = other
    assert exchange.on_unsent(RemoteFault(Cause.TLS, unsent=True)) is west
    run_reply(exchange, 200)
    run_end(exchange)
    assert bench.metrics.connect_failures.value("east", "tls_failed") == 1
    assert bench.metrics.trust_failures.value("upstream") == 1
    assert bench.metrics.upstream.value("west", "2xx") == 1
    assert bench.metrics.upstream.value("west", "none") == 0


def test_a_peer_that_is_not_trusted() -> None:
    bench = FilterHarness()
    exchange = observed(bench)
    run_reply(exchange, refuse(exchange, 403, "peer_not_trusted").status)
    run_end(exchange)
    assert bench.metrics.trust_failures.value("peer") == 1
