"""`key create --users-from` at an edge whose paid API is an InferenceProvider at another site."""

import json

import pytest

from edge.main import main
from grid.contract.topology import Topology, Upstream, write_topology
from grid.mesh.state_codec import decode_capacities
from grid.reconcile.decide.topology.clusters import model_prices
from tests.grid.kit.observed_states import NOW
from tests.grid.reconcile.decide.test_declared_prices import FREE, OPENAI, gossip

pytestmark = pytest.mark.slow

BUDGET = {"usd_per_month": 20}
CAP_AT_EDGE = {"cluster": "gateway-east", "model": "gpt-4.1", "spending": {"usd_per_month": 100}}


@pytest.mark.parametrize(
    ("spending", "usage", "is_refused"),
    [
        pytest.param({"unlimited": True}, BUDGET, True, id="no cap"),
        pytest.param({"unlimited": True}, {}, False, id="no budget"),
        pytest.param({"usdPerMonth": 100}, BUDGET, False, id="the provider's cap"),
        pytest.param({"unlimited": True}, BUDGET | {"upstreams": [CAP_AT_EDGE]}, False, id="the edge's cap"),
        pytest.param(FREE, BUDGET, False, id="a free API"),
    ],
)
def test_invented_names_must_meet_a_cap(tmp_path, capfd, spending, usage, is_refused):
    heard = decode_capacities(gossip(OPENAI, spending, ["gpt-4.1"]), "production", "east", 0, NOW)
    hop = Upstream(
        "gateway-east-vendor",
        "east:1",
        "mutual_tls",
        "east",
        provider_hop=True,
        site="east",
        prices=model_prices(heard),
    )
    topology = Topology("topology.grid.praxis.fast/v1alpha1", "production", "edge", (hop,))
    (tmp_path / "topology.json").write_text(write_topology(topology))
    filters = [
        {"filter": "api_key_auth", "file": "keys.json"},
        {"filter": "usage", "file": "usage.db", **usage},
    ]
    config = {
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": filters}],
        "topology": {"files": ["topology.json"]},
    }
    (tmp_path / "edge.yaml").write_text(json.dumps(config))
    code = main(["key", "create", "webui", "--users-from", "X-User", "-c", str(tmp_path / "edge.yaml")])
    advice = "gpt-4.1 at the cluster gateway-east-vendor: set `spending: {usdPerMonth: 100}`"
    assert (code, advice in capfd.readouterr().err) == (int(is_refused), is_refused)
