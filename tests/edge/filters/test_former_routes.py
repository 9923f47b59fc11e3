"""A provider gateway's routes for a paid API's former ID, with topologies of 0.12.0 and of today."""

import pytest

from edge.filters.hop_headers import FORMER_CANDIDATE
from edge.filters.provider_route.filter import BackendRoute, ProviderRoute
from edge.filters.provider_route.spending import BackendBills
from edge.routing.balancing.load import Load
from tests.edge.kit.filter_bench import FilterHarness

OF_0_12_0 = {"api": "vendor", "site": "vendor", "shared:site": "vendor"}
BOTH = {"api": "vendor", "site": "own"}


def routes(backends):
    return {name: {None: {"m": BackendRoute(frozenset(), to, None)}} for name, to in backends.items()}


@pytest.mark.parametrize(
    ("generated", "written", "asked", "backend"),
    [
        pytest.param(OF_0_12_0, {}, "site", None, id="a deleted server's ID does not lead to the API"),
        pytest.param(OF_0_12_0 | BOTH, {}, "site", "own", id="a drained server keeps its ID"),
        pytest.param(OF_0_12_0, {}, "api", "vendor", id="the API has its own"),
        pytest.param(OF_0_12_0, {"site": "proxy"}, "api", "proxy", id="a written route overrides it"),
        pytest.param({"api": "vendor"}, {"site": "proxy"}, "api", "proxy", id="also with today's topology"),
        pytest.param({}, {"site": "proxy"}, "api", "proxy", id="and with none"),
        pytest.param(BOTH, {"site": "proxy"}, "api", "vendor", id="unless it is the own server's"),
        pytest.param(OF_0_12_0, {"site": "proxy", "api": "new"}, "api", "new", id="or the API has one"),
    ],
)
def test_which_backend_gets_the_request(generated, written, asked, backend):
    table = routes(generated | written)
    bills = BackendBills(FilterHarness().setup())
    router = ProviderRoute(b"east", table, False, Load(), {}, routes(generated), bills)
    route_id = router._route_id(asked, b"", {FORMER_CANDIDATE: b"site"} if asked == "api" else {})
    assert (table[route_id][None]["m"].cluster if route_id else None) == backend
