"""The gateways of the last release accept the overlays and topologies that the current operator writes."""

import subprocess
import sys
from dataclasses import replace

import msgspec
import pytest

from grid.contract.listings import listing_of
from grid.contract.topology import Upstream, parse_topology, write_topology
from grid.mesh.state_codec import decode_capacities
from grid.reconcile.decide.topology.clusters import model_prices
from grid.scoring.signals import BackendKind
from tests.grid.kit.gossiped_providers import announce
from tests.grid.kit.observed_states import capacity, lab, settle
from tests.grid.reconcile.decide.test_declared_prices import VERTEX, gossip
from tests.kit import release

READ_OVERLAY = """
import sys
from grid.contract.parse import parse
print(sorted(candidate.site for candidate in parse(sys.argv[1].encode()).candidates))
"""
READ_TOPOLOGY = """
import sys
from grid.contract.topology import parse_topology
print([route.model for route in parse_topology(sys.argv[1].encode()).routes])
"""
READ_MARKUPS = """
import sys
import msgspec
from grid.contract.listings import listing_of
from grid.contract.topology import Upstream
from grid.mesh.state_codec import decode_capacities
from grid.reconcile.decide.topology.clusters import model_prices
record, upstream = sys.argv[1].split(" ", 1)
gossiped = model_prices(decode_capacities(bytes.fromhex(record), "production", "east", 0, 0))
print(*(listing_of(each).markup for each in gossiped + msgspec.json.decode(upstream, type=Upstream).prices))
"""


def run(script, text):
    argv = [sys.executable, "-c", script, text]
    return subprocess.check_output(argv, cwd=release.source(release.NEWEST), text=True).strip()


def test_an_overlay_with_an_external_candidate():
    overlay = announce(backendKind="api_provider")[2].stored[0].text
    assert '"external":true' in overlay
    assert run(READ_OVERLAY, overlay) == "['provider-east']"


def test_an_overlay_with_a_paid_apis_own_cluster():
    api = capacity(
        provider="vendor", cluster="gateway-provider-east-vendor", category=BackendKind.API_PROVIDER
    )
    world, _ = settle(lab(capacity(), replace(api, former_cluster="gateway-provider-east")))
    overlay = world.stored[0].text
    assert '"former_cluster"' in overlay
    assert '"api_clusters"' in overlay
    assert run(READ_OVERLAY, overlay) == "['provider-east', 'provider-east']"


@pytest.mark.long
def test_prices_at_a_regional_host_of_vertex_get_no_markup_there():
    record = gossip(VERTEX, {}, ["gemini-2.5-flash", "gemini-3.5-flash"])
    prices = model_prices(decode_capacities(record, "production", "east", 0, 0))
    assert [str(listing_of(each).markup) for each in prices] == ["1", "1.1"]
    upstream = msgspec.json.encode(Upstream("api", "api:1", "mutual_tls", "api", prices=prices)).decode()
    assert run(READ_MARKUPS, f"{record.hex()} {upstream}") == "1 1 1 1"


def test_a_topology_with_a_grid_id():
    topology = msgspec.structs.replace(parse_topology(announce()[0].encode()), grid_id="production")
    assert run(READ_TOPOLOGY, write_topology(topology)) == "['shared-model']"
