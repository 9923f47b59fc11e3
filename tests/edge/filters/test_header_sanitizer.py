"""Internal headers are stripped from requests and responses."""

import pytest

from edge.filters.header_sanitizer import HeaderSanitizer
from tests.edge.kit.filter_bench import FilterHarness, run_reply

CLAIMS = [
    "x-ai-routing-candidate",
    "x-ai-provider-unsent",
    "x-grid-peer-selected-candidate",
    "x-region",
    "x-country",
    "x-tenant-id",
    "x-model",
    "x-sim-provider",
    "x-praxis-debug",
    "x-praxis-session-id",
    "x-other",
    "accept",
]


@pytest.mark.parametrize(
    ("for_peers", "left"),
    [
        pytest.param(False, ["x-praxis-session-id", "x-other", "accept"], id="the public"),
        pytest.param(
            True,
            [
                "x-ai-routing-candidate",
                "x-ai-provider-unsent",
                "x-grid-peer-selected-candidate",
                "x-praxis-debug",
                "x-praxis-session-id",
                "x-other",
                "accept",
            ],
            id="a gateway we know",
        ),
    ],
)
def test_requests(for_peers: bool, left: list[str]) -> None:
    exchange = FilterHarness().exchange(HeaderSanitizer(for_peers), fields=dict.fromkeys(CLAIMS, "1"))
    exchange.on_head()
    assert [name.decode() for name in exchange.request.fields] == left


@pytest.mark.parametrize(("for_peers", "count"), [(False, 1), (True, 3)])
def test_responses(for_peers: bool, count: int) -> None:
    exchange = FilterHarness().exchange(HeaderSanitizer(for_peers))
    assert (
        len(run_reply(exchange, fields={"x-sim-provider": "a", "x-ai-provider-unsent": "1", "x": "y"}).fields)
        == count
    )
