"""Body limits for declared and chunked lengths."""

import pytest

from edge.filters.body_limit.filter import BodyLimit
from tests.edge.kit.filter_bench import FilterHarness, status_of


@pytest.mark.parametrize(
    ("length", "status"),
    [
        pytest.param(100, None, id="just fits"),
        pytest.param(101, 413, id="one too many"),
        pytest.param(0, None, id="no body"),
        pytest.param(-1, None, id="unknown until it is read"),
    ],
)
def test_declared_lengths(length: int, status: int | None) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(BodyLimit, max_bytes=100), length=length)
    assert status_of(exchange.on_head()) == status
    if status is None:
        assert exchange.body_limit == 100
