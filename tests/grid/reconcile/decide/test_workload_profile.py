"""A workload gateway fails open on missing data only, also for a provider that is new to the operator."""

from dataclasses import replace

import pytest

from grid.contract.overlay import Admission
from grid.crd.network import read_network
from grid.mesh.model import Drain
from grid.scoring.health import ProviderPhase
from tests.grid.kit.observed_states import capacity, lab, settle
from tests.grid.kit.resources import gateway, network


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        ({"reading": None}, Admission.NEW_AND_EXISTING),
        ({"phase": ProviderPhase.PENDING}, Admission.NEW_AND_EXISTING),
        ({"drain": Drain.EXISTING_ONLY}, Admission.EXISTING_ONLY),
        ({"phase": ProviderPhase.DEGRADED}, Admission.EXISTING_ONLY),
    ],
    ids=["no sample", "pending", "draining", "degraded"],
)
def test_admission_of_a_new_provider(report, expected):
    workload = read_network(network("production", gateway("edge-us-east", profile="workload")))
    world, _ = settle(replace(lab(capacity("provider-east", **report)), networks=(workload,)))
    assert [each.admission for each in world.stored[0].overlay.candidates] == [expected]
