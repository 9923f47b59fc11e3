"""The grid-edge lab passes its scenarios on real KIND and leaves nothing behind.

As with Docker Desktop, the host has no route to the lab network and no Linux-only calls.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from e2e.lab.grid_lab import ADMIN_PORT, EAST, EDGE, GATEWAY_PORT, GridLab
from e2e.lab.kube import CORE
from e2e.runner.scenario import Scenario
from e2e.scenarios import api_fallback, boundary, control_plane_outage, failover, site_join, workload_ingress
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.address_probe import AddressProbe
from forge.host.engine import Engine
from tests.kind.fixtures import left_over, use_test_node
from tests.kit.desktop import block_host_to_bridge, without_linux_calls
from tests.kit.grid_labs import brought_up, copied, run_one, substitute, transcript
from tests.kit.praxis_image import prepared

pytestmark = pytest.mark.kind
SUBNET = "10.63.0.0/22"


@pytest.fixture(scope="module")
def lab(docker: Engine, kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GridLab]:
    folder = tmp_path_factory.mktemp("grid")
    config = copied(folder)
    use_test_node(config, webhook_delay_s=10, announce_delay_s=30)
    substitute(config, r"\n  network:\n", rf"\g<0>    subnet: {SUBNET}\n")
    with pytest.MonkeyPatch.context() as patch, block_host_to_bridge(SUBNET):
        for name, value in kind.env.items():
            patch.setenv(name, value)
        patch.setenv("XDG_STATE_HOME", str(folder / "xdg"))
        patch.setenv("GRID_BASE", prepared(docker, folder))
        patch.setenv("PYTHONPATH", without_linux_calls(folder)["PYTHONPATH"])
        before = left_over(docker)
        with brought_up(config, "docker") as lab:
            yield lab
        assert left_over(docker) == before
        assert not lab.state.exists()


def test_the_host_cannot_reach_the_lab_network(lab: GridLab) -> None:
    with pytest.raises(OSError, match="Network is unreachable"):
        socket.create_connection((lab.addresses[EDGE], ADMIN_PORT), 5)


def test_forge_probes_load_balancers_from_a_node(lab: GridLab, docker) -> None:
    (ingress,) = lab.kube(EAST).get(f"{CORE}/services/provider-gateway")["status"]["loadBalancer"]["ingress"]
    probe = AddressProbe(docker, nodes.find(docker)[f"grid-{EAST}"])
    assert not all(probe.is_pending(ingress["ip"], GATEWAY_PORT) for _ in range(10))
    assert probe.is_pending(ingress["ip"], GATEWAY_PORT + 1)


@pytest.mark.parametrize(
    "scenario",
    [
        *(s.SCENARIO for s in (failover, boundary, control_plane_outage)),
        *(
            pytest.param(s.SCENARIO, marks=pytest.mark.long)
            for s in (site_join, workload_ingress, api_fallback)
        ),
    ],
    ids=lambda s: s.name,
)
def test_scenario_passes(lab: GridLab, scenario: Scenario) -> None:
    record = run_one(lab, scenario)
    assert record.outcome.ok, transcript(record)
    assert len(record.outcome.steps) == len(scenario.steps)
    # The test node's network plug-in enforces no policies; nothing else may be skipped.
    assert all(step.title.startswith("NetworkPolicies") for step in record.outcome.steps if step.skipped)
