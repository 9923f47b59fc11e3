"""The static_response filter."""

from edge.chain import Response
from edge.filters.static_response.filter import StaticResponse
from tests.edge.kit.filter_bench import FilterHarness


def test_it_answers() -> None:
    bench = FilterHarness()
    made = bench.build(
        StaticResponse, status=404, headers=[{"name": "Content-Type", "value": "text/plain"}], body="not here"
    )
    assert bench.exchange(made).on_head() == Response(404, b"not here", ((b"content-type", b"text/plain"),))
