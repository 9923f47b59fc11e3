"""An operator that loses every peer at once does not close their providers."""

from dataclasses import replace

import pytest

from grid.mesh.model import Membership, SiteMember
from tests.grid.kit.observed_states import NOW, lab, settle

ALIVE, SUSPECT, DEAD = Membership.ALIVE, Membership.SUSPECT, Membership.DEAD
SITES = ("provider-east", "provider-west")


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([(8, DEAD, SUSPECT, 2), (9, DEAD, DEAD, 2), (24, DEAD, ALIVE, 2)], id="cut off briefly"),
        pytest.param([(8, DEAD, DEAD, 2), (31, DEAD, DEAD, 0)], id="reports still go stale"),
        pytest.param([(8, DEAD, ALIVE, 1), (9, DEAD, SUSPECT, 1)], id="one site really died"),
    ],
)
def test_open_providers(steps):
    world, decision = settle(lab())
    for after_s, *states, expected in steps:
        members = {
            ("production", site): SiteMember(state, NOW + 8)
            for site, state in zip(SITES, states, strict=True)
        }
        world, decision = settle(replace(world, members=members), decision.memory, NOW + after_s)
        candidates = decision.outcomes["production"][0].rendered.overlay.candidates
        assert sum(each.fresh and each.admission == "new_and_existing" for each in candidates) == expected
