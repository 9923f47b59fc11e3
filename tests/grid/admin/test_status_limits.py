"""Which findings about limits fail `grid-admin status`, and which are only shown."""

import pytest

from grid.admin.status.diagnosis import diagnose
from grid.admin.status.snapshot import Snapshot
from grid.contract.status import Coverage, GatewayStatus, LimitReport
from grid.crd.gateway_conditions import gateway_conditions
from grid.crd.network import read_network
from tests.grid.kit.resources import gateway, network, provider

TYPED = {"inputPrice": 3, "outputPrice": 12, "usdPerMonth": 300}


@pytest.mark.parametrize(
    ("spending", "renamed", "fails"),
    [(TYPED, "", True), (TYPED | {"cacheReadPrice": 1}, "", False), (TYPED, "gpt-4.1", False)],
    ids=["no cache price", "a typed one", "a listed one under the name that is sent"],
)
def test_a_cap_needs_a_cache_price(spending, renamed, fails):
    snapshot = Snapshot("east", renames={("backend-api", "new"): renamed} if renamed else {})
    api = {"backendKind": "api_provider", "endpoint": "https://api.openai.com/v1", "spending": spending}
    snapshot.add("inferenceproviders", provider("api", "new", **api))
    assert any("cacheReadPrice" in each for each in diagnose(snapshot).problems) == fails


@pytest.mark.parametrize(("finding", "holds"), [("problems", False), ("differences", True)])
def test_an_abandoned_limit_fails_and_differing_files_do_not(finding, holds):
    status = GatewayStatus(
        network="production", gateway="edge", site="east", ready=True, not_ready=(), draining=False,
        accepted=None, serving=None, age_s=None, rejections=0, last_rejection=None,
        coverage=Coverage(routes=0, open=0, missing=0), limits=LimitReport(**{finding: ("the finding",)}),
    )  # fmt: skip
    document = network("production", gateway("edge"))
    (update,) = gateway_conditions(read_network(document), {("grid-system", "edge"): status})
    assert (update.holds, update.message) == (holds, "at the gateway edge, the finding")
    condition = {
        "type": "LimitsApplied",
        "status": str(holds),
        "reason": update.reason,
        "message": update.message,
    }
    snapshot = Snapshot("east")
    snapshot.add(
        "gridnetworks",
        document | {"status": {"conditions": [condition | {"lastTransitionTime": "2027-01-01T00:00:00Z"}]}},
    )
    assert snapshot.differing_limits() == [update.message] * holds
    assert diagnose(snapshot).is_sound == holds
