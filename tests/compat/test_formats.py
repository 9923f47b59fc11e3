"""The gateways of the last release accept the overlays and topologies that the current operator writes."""

import subprocess
import sys
from dataclasses import replace

import msgspec

from grid.contract.topology import parse_topology, write_topology
from grid.scoring.signals import BackendKind
from tests.grid.kit.gossiped_providers import announce
from tests.grid.kit.observed_states import capacity, lab, settle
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


def test_a_topology_with_a_grid_id():
    topology = msgspec.structs.replace(parse_topology(announce()[0].encode()), grid_id="production")
    assert run(READ_TOPOLOGY, write_topology(topology)) == "['shared-model']"
