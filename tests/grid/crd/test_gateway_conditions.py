"""`StoresReachable` judges the gateways that report a store, and no others."""

import pytest
from msgspec import UNSET

from grid.contract.status import Coverage, GatewayStatus, StoreStatus
from grid.crd.gateway_conditions import gateway_conditions
from grid.crd.network import read_network
from tests.grid.kit.resources import gateway, network


def status_with(store):
    return GatewayStatus(
        network="production",
        gateway="edge",
        site="east",
        ready=True,
        not_ready=(),
        draining=False,
        accepted=None,
        serving=None,
        age_s=None,
        rejections=0,
        last_rejection=None,
        coverage=Coverage(routes=0, open=0, missing=0),
        store=store,
    )


UP = status_with(StoreStatus(up=True, failures=3, last_failure="timeout"))
DOWN = status_with(StoreStatus(up=False, failures=1, last_failure="timeout"))


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(status_with(UNSET), None, [], id="no store is known"),
        pytest.param(UP, status_with(UNSET), [(True, "AllReachable")], id="past failures do not count"),
        pytest.param(UP, DOWN, [(False, "StoreDown")], id="one gateway is cut off"),
        pytest.param(None, DOWN, [(False, "StoreDown")], id="a silent gateway hides nothing"),
    ],
)
def test_stores_reachable(first, second, expected):
    grid = read_network(network("production", gateway("first"), gateway("second")))
    keys = [(ref.namespace, ref.name) for ref in grid.spec.gateway_refs]
    found = list(gateway_conditions(grid, dict(zip(keys, (first, second), strict=True))))
    assert [(each.holds, each.reason) for each in found] == expected
    for each in found:
        assert ("first" in each.message, "second" in each.message) == (False, not each.holds)
