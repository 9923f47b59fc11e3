"""Cluster lookup and per-request timeouts."""

import pytest

from edge.filters.load_balancer.filter import LoadBalancer
from edge.filters.timeout.filter import Timeout
from edge.wire.pool import Cluster
from tests.edge.kit.filter_bench import FilterHarness, on_body, status_of


def test_the_cluster_is_the_one_the_routing_named() -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(LoadBalancer))
    exchange.cluster = "west"
    assert on_body(exchange) is None
    assert exchange.upstream is not None
    assert exchange.upstream.name == "west"


@pytest.mark.parametrize(
    ("cluster", "refusal"),
    [
        pytest.param(None, (404, "no_route"), id="no router's condition held"),
        pytest.param("north", (503, "no_cluster"), id="one that is not configured"),
    ],
)
def test_without_a_cluster_nothing_is_sent(cluster: str | None, refusal: tuple[int, str]) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(LoadBalancer))
    exchange.cluster = cluster
    assert (status_of(exchange.on_body()), exchange.refusal) == refusal


def test_a_per_request_timeout_shares_the_connection_pool() -> None:
    bench = FilterHarness()
    balancer = bench.build(LoadBalancer)

    def upstream(*timeouts: int) -> Cluster:
        exchange = bench.exchange(*(bench.build(Timeout, timeout_ms=ms) for ms in timeouts), balancer)
        exchange.on_head()
        exchange.cluster = "west"
        found = exchange.on_body()
        assert isinstance(found, Cluster)
        return found

    plain, hasty = upstream(), upstream(2000, 500, 1000)
    assert hasty.timeouts.first_byte_s == 0.5
    assert plain.timeouts.first_byte_s > 2
    assert hasty.endpoints is plain.endpoints
    assert upstream(500) is hasty
