"""Request ID validation, generation and echo."""

import pytest

from edge.filters.request_id.filter import RequestId
from tests.edge.kit.filter_bench import FilterHarness, field_of, run_reply


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        pytest.param("abc-123", "abc-123", id="a sane one is kept"),
        pytest.param(None, "id-1", id="a missing one is made"),
        pytest.param("a b", "id-1", id="one with a space is replaced"),
        pytest.param("x" * 129, "id-1", id="a long one is replaced"),
        pytest.param('{"a":1}', "id-1", id="one that means something elsewhere is replaced"),
    ],
)
def test_the_id(given: str | None, kept: str) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(RequestId), fields={} if given is None else {"X-Request-ID": given})
    assert exchange.on_head() is None
    assert (exchange.request_id, field_of(exchange, "x-request-id")) == (kept, kept)
    assert run_reply(exchange, fields={"X-Request-ID": "the backend's"}).fields == [
        (b"x-request-id", kept.encode())
    ]


def test_a_client_request_id_can_be_ignored() -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(RequestId, trust_client=False), fields={"X-Request-ID": "abc"})
    exchange.on_head()
    assert exchange.request_id == "id-1"
